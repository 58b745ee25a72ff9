package commit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/buildinfo"
)

// ErrTooOld is under the error of a command that some member's program does not know yet. Who has an older way to do the
// same takes that; for the rest it can wait.
var ErrTooOld = errors.New("a member's program is too old")

// Program is what a node's program says of itself.
type Program struct {
	Version string           `cbor:"1,keyasint,omitempty"`
	Knows   fsm.Capabilities `cbor:"2,keyasint,omitzero"`
}

// OwnProgram is that of this node.
func OwnProgram() Program {
	return Program{Version: buildinfo.Version(), Knows: fsm.Known()}
}

// EncodeProgram gives OwnProgram as an applicant sends it.
func EncodeProgram() []byte {
	b, _ := cbor.Marshal(OwnProgram()) // three numbers and a text: that always works
	return b
}

// DecodeProgram reads what an applicant sent. One that can't be read is that of a program which knows the least.
func DecodeProgram(b []byte) (p Program) {
	if cbor.Unmarshal(b, &p) != nil {
		return Program{}
	}
	return p
}

// Record is a node's record with what its program says.
func (p Program) Record(id, name string) fsm.NodeRecord {
	return fsm.NodeRecord{ID: id, Name: name, Version: p.Version, Commands: p.Knows.Commands, Envelope: p.Knows.Envelope, Snapshot: p.Knows.Snapshot}
}

// Vet says why a program can't be that of a member: it would halt on the log.
func (c *Committer) Vet(p Program) (reason string) {
	if used := c.view().Used(); !p.Knows.Covers(used) {
		return fmt.Sprintf("its program (version %s) is older than what this cluster uses: it knows commands up to %d, and %d was used; give it version %s or newer",
			cmp.Or(p.Version, "version unknown"), max(p.Knows.Commands, int(fsm.BaseCode)), used, buildinfo.Version())
	}
	return ""
}

// proposeFirst commits a command which this cluster has not used yet, if every member knows it. No member comes in meanwhile;
// afterwards Vet lets in none that does not know it. Those without a vote count too, since they apply the same log.
func (c *Committer) proposeFirst(ctx context.Context, prio cluster.Priority, env fsm.Envelope, cmd fsm.Command) (got any, err error) {
	if !fsm.Known().Covers(cmd.Code()) { // a build that lacks commands of its own source
		return nil, tooOld(c.Roster.Name, buildinfo.Version(), CommandName(cmd.Code()))
	}
	err = c.Members.HoldMembers(ctx, func(members []cluster.Member) error {
		got, err = c.ProposeTo(ctx, members, prio, env, cmd)
		return err
	})
	return got, err
}

// ProposeTo is Propose for who holds the members still.
func (c *Committer) ProposeTo(ctx context.Context, members []cluster.Member, prio cluster.Priority, env fsm.Envelope, cmd fsm.Command) (any, error) {
	if cmd.Code() > c.view().Used() {
		if err := Lagging(members, c.view().Nodes(), c.Roster.ID, cmd.Code(), CommandName(cmd.Code())); err != nil {
			return nil, err
		}
	}
	return c.commit(ctx, prio, env, cmd)
}

// Lagging refuses what some member does not know, by the command that it came with and what the members have said of themselves. Who has
// said nothing knows fsm.BaseCode.
func Lagging(members []cluster.Member, records []fsm.NodeRecord, self string, code fsm.Code, what string) error {
	for _, m := range members {
		rec := fsm.NodeRecord{Name: m.ID}
		if i := slices.IndexFunc(records, func(n fsm.NodeRecord) bool { return n.ID == m.ID }); i >= 0 {
			rec = records[i]
		}
		if m.ID != self && !rec.Knowledge().Covers(code) {
			return tooOld(rec.Name, rec.Version, what)
		}
	}
	return nil
}

// tooOld is the error about a node that doesn't know a command, a key or another thing that is new.
func tooOld(node, version, what string) error {
	e := saltpeter.Errorf(saltpeter.CodeConflict, "node %s (%s) doesn't know %s yet: upgrade it first", node, cmp.Or(version, "version unknown"), what).
		WithHint("spctl cluster status shows the versions; remove a node that is gone for good with: spctl cluster remove %s", node)
	e.Err = ErrTooOld
	return e
}

// CommandName is a command's name as the golden table has it, or its number.
func CommandName(code fsm.Code) string {
	c, err := fsm.DecodeBody(code, []byte{0xa0})
	if err != nil {
		return fmt.Sprintf("command %d", code)
	}
	return strings.TrimPrefix(reflect.TypeOf(c).String(), "*fsm.")
}
