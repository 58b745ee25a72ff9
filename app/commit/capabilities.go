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
	"github.com/syscollective/saltpeter/internal/plain"
)

// ErrTooOld is wrapped by the error for a command that some member's version does not support yet. Callers can fall
// back to an older command if there is one, or try again after the upgrade.
var ErrTooOld = errors.New("a member's version is too old")

// VersionInfo describes the version and capabilities of a node's binary.
type VersionInfo struct {
	Version string           `cbor:"1,keyasint,omitempty"`
	Knows   fsm.Capabilities `cbor:"2,keyasint,omitzero"`
}

// LocalVersionInfo returns the version and capabilities of this node's binary.
func LocalVersionInfo() VersionInfo {
	return VersionInfo{Version: buildinfo.Version(), Knows: fsm.LocalCapabilities()}
}

// EncodeVersionInfo returns LocalVersionInfo in the encoding that a joining node sends.
func EncodeVersionInfo() []byte {
	b, _ := cbor.Marshal(LocalVersionInfo()) // encoding three numbers and a string can't fail
	return b
}

// DecodeVersionInfo decodes the version information that a joining node sent. If b is invalid, it returns the zero
// value, which claims only the capabilities that every version has.
func DecodeVersionInfo(b []byte) (p VersionInfo) {
	if cbor.Unmarshal(b, &p) != nil {
		return VersionInfo{}
	}
	return p
}

// ToNodeRecord returns a node record for this version and its capabilities, with the given node ID and name.
func (p VersionInfo) ToNodeRecord(id, name string) fsm.NodeRecord {
	return fsm.NodeRecord{
		ID:       id,
		Name:     name,
		Version:  p.Version,
		Commands: p.Knows.Commands,
		Envelope: p.Knows.Envelope,
		Snapshot: p.Knows.Snapshot,
	}
}

// CheckVersion returns the reason why a node with the given version can't become a member, or "" if it can.
func (c *Committer) CheckVersion(p VersionInfo) (reason string) {
	// The node would halt at the first command in the Raft log that it does not support.
	highestUsed := c.view().HighestUsedCode()
	if p.Knows.Supports(highestUsed) {
		return ""
	}
	highestSupported := max(p.Knows.Commands, int(fsm.BaseCode))
	return fmt.Sprintf(
		"its program (version %s) is older than what this cluster uses: it supports command codes up to %d, "+
			"but the log contains code %d; upgrade it to version %s or newer",
		cmp.Or(p.Version, "unknown"), highestSupported, highestUsed, buildinfo.Version())
}

// proposeIfAllMembersSupport commits a command of a type that this cluster has never used. It fails unless all members
// support that type, including non-voters.
//
// No node can join during the call. Afterwards, CheckVersion keeps out nodes that don't support the type.
func (c *Committer) proposeIfAllMembersSupport(
	ctx context.Context, prio cluster.Priority, env fsm.Envelope, cmd fsm.Command,
) (result any, err error) {
	// A build can be restricted to fewer commands than its source defines.
	if !fsm.LocalCapabilities().Supports(cmd.Code()) {
		return nil, newTooOldError(c.Roster.Name, buildinfo.Version(), CommandName(cmd.Code()))
	}
	err = c.Members.HoldMembers(ctx, func(members []cluster.Member) error {
		result, err = c.ProposeWithMembers(ctx, members, prio, env, cmd)
		return err
	})
	return result, err
}

// ProposeWithMembers commits cmd from inside a HoldMembers callback, where membership changes are already blocked. Pass
// the callback's member list. Elsewhere, use [Committer.Propose].
func (c *Committer) ProposeWithMembers(
	ctx context.Context, members []cluster.Member, prio cluster.Priority, env fsm.Envelope, cmd fsm.Command,
) (any, error) {
	isFirstUse := cmd.Code() > c.view().HighestUsedCode()
	if isFirstUse {
		err := CheckMembersSupport(members, c.view().Nodes(), c.Roster.ID, cmd.Code(), CommandName(cmd.Code()))
		if err != nil {
			return nil, err
		}
	}
	return c.proposeWithRetry(ctx, prio, env, cmd)
}

// CheckMembersSupport returns an error wrapping ErrTooOld if another member does not support the given command code.
// The error names the feature as featureName. A member that has not published its version is assumed to support only
// codes up to fsm.BaseCode.
func CheckMembersSupport(
	members []cluster.Member, records []fsm.NodeRecord, ownID string, code fsm.Code, featureName string,
) error {
	for _, m := range members {
		record := fsm.NodeRecord{Name: m.ID}
		if i := slices.IndexFunc(records, func(n fsm.NodeRecord) bool { return n.ID == m.ID }); i >= 0 {
			record = records[i]
		}
		if m.ID != ownID && !record.Capabilities().Supports(code) {
			return newTooOldError(record.Name, record.Version, featureName)
		}
	}
	return nil
}

// newTooOldError returns the error for a node whose version does not support a command, configuration key or other new
// feature.
func newTooOldError(node, version, feature string) error {
	e := saltpeter.Errorf(saltpeter.CodeConflict, "node %s (%s) doesn't know %s yet: upgrade it first",
		node, cmp.Or(version, "version unknown"), feature).
		WithHint("spctl cluster status shows the versions; remove a node that is gone for good with: %s",
			plain.SpctlCommand("cluster remove", node))
	e.Err = ErrTooOld
	return e
}

// CommandName returns the name of the command type with the given code, as listed in fsm's codes.golden. For an unknown
// code it returns "command" and the number.
func CommandName(code fsm.Code) string {
	// Decode a command without any fields, only to learn its Go type.
	const emptyCBORMap = 0xa0
	c, err := fsm.DecodeBody(code, []byte{emptyCBORMap})
	if err != nil {
		return fmt.Sprintf("command %d", code)
	}
	return strings.TrimPrefix(reflect.TypeOf(c).String(), "*fsm.")
}
