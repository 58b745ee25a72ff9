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

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// During a rolling upgrade, the members run different versions, and a member halts if it must apply a command that it
// does not know. So the cluster uses a new type of command only once all members support it, and from then on admits no
// node that doesn't. Each type of command has a code. Newer types have higher codes.

// ErrTooOld means that a command can't be used yet, because some member runs a version that does not support it. Test
// for it with errors.Is. Callers can fall back to an older command, or try again after the upgrade.
var ErrTooOld = errors.New("a member's version is too old")

// VersionInfo describes the version and capabilities of a node's binary.
type VersionInfo struct {
	Version      string           `cbor:"1,keyasint,omitempty"`
	Capabilities fsm.Capabilities `cbor:"2,keyasint,omitzero"` // the commands and formats that it supports
}

// LocalVersionInfo returns the version and capabilities of this node's binary.
func LocalVersionInfo() VersionInfo {
	return VersionInfo{Version: buildinfo.Version(), Capabilities: fsm.LocalCapabilities()}
}

// EncodeVersionInfo returns the encoded [LocalVersionInfo], which a node sends when it asks to join a cluster.
func EncodeVersionInfo() []byte {
	b, _ := cbor.Marshal(LocalVersionInfo()) // encoding three numbers and a string can't fail
	return b
}

// DecodeVersionInfo decodes the version information that a joining node sent. If b is invalid, it returns the zero
// value, which stands for the oldest version.
func DecodeVersionInfo(b []byte) (info VersionInfo) {
	if cbor.Unmarshal(b, &info) != nil {
		return VersionInfo{}
	}
	return info
}

// ToNodeRecord returns a node record for this version and its capabilities, with the given node ID and name.
func (info VersionInfo) ToNodeRecord(id, name string) fsm.NodeRecord {
	return fsm.NodeRecord{
		ID:                 id,
		Name:               name,
		Version:            info.Version,
		MaxCommandCode:     info.Capabilities.MaxCommandCode,
		MaxEnvelopeVersion: info.Capabilities.MaxEnvelopeVersion,
		MaxSnapshotVersion: info.Capabilities.MaxSnapshotVersion,
	}
}

// requiredCode returns the highest command code that every member must support already.
func (c *Committer) requiredCode() fsm.Code { return max(c.view().HighestUsedCode(), fsm.MinimumCode) }

// CheckVersion returns the reason why a node with the given version can't become a member, or "" if it can.
func (c *Committer) CheckVersion(info VersionInfo) (reason string) {
	// The node would halt at the first command in the Raft log that it does not support.
	required := c.requiredCode()
	if info.Capabilities.Supports(required) {
		return ""
	}
	highestSupported := max(info.Capabilities.MaxCommandCode, int(fsm.BaseCode)) // every version supports BaseCode
	return fmt.Sprintf(
		"its program (version %s) is older than what this cluster uses: it supports command codes up to %d, "+
			"but the cluster needs code %d; upgrade it to version %s or newer",
		cmp.Or(info.Version, "unknown"), highestSupported, required, buildinfo.Version())
}

// proposeIfAllMembersSupport commits a command of a type that this cluster has never used. It fails unless all members
// support that type, including non-voters.
//
// No node can join during the call. Afterwards, CheckVersion keeps out nodes that don't support the type.
func (c *Committer) proposeIfAllMembersSupport(
	ctx context.Context, prio cluster.Priority, env fsm.Envelope, cmd fsm.Command,
) (result any, err error) {
	// HoldMembers keeps the list of members from changing until the callback returns.
	err = c.Members.HoldMembers(ctx, func(members []cluster.Member) error {
		err := CheckMembersSupport(members, c.view().Nodes(), c.Roster.ID, cmd.Code(), CommandName(cmd.Code()))
		if err != nil {
			return err
		}
		result, err = c.proposeWithRetry(ctx, prio, env, cmd)
		return err
	})
	return result, err
}

// CheckMembersSupport checks that all other cluster members support the given command code. It looks up their versions
// in the node records. If a member lacks support, the error wraps ErrTooOld and mentions featureName.
func CheckMembersSupport(
	members []cluster.Member, records []fsm.NodeRecord, ownID string, code fsm.Code, featureName string,
) error {
	if code <= fsm.MinimumCode {
		return nil // a member with an older record is down, and must be upgraded before it returns
	}
	for _, m := range members {
		// A member without a record has not published its version. Assume that it runs the oldest one.
		record := fsm.NodeRecord{Name: m.ID}
		if i := slices.IndexFunc(records, func(n fsm.NodeRecord) bool { return n.ID == m.ID }); i >= 0 {
			record = records[i]
		}
		if m.ID != ownID && !record.Capabilities().Supports(code) {
			return newNodeTooOldError(record.Name, record.Version, featureName)
		}
	}
	return nil
}

// newNodeTooOldError returns the error for a node whose version does not support a command, configuration key or other
// new feature.
func newNodeTooOldError(node, version, feature string) error {
	e := model.Errorf(model.CodeConflict, "node %s (%s) doesn't know %s yet: upgrade it first",
		node, cmp.Or(version, "version unknown"), feature).
		WithHint("spctl cluster status shows the versions; remove a node that is gone for good with: %s",
			plain.SpctlCommand("cluster remove", node))
	e.Err = ErrTooOld
	return e
}

// CommandName returns the name of the command type with the given code, such as "StartRun". For an unknown code, it
// returns a text such as "command 99".
func CommandName(code fsm.Code) string {
	// Decode a command without any fields, only to learn its Go type.
	const emptyCBORMap = 0xa0
	c, err := fsm.DecodeBody(code, []byte{emptyCBORMap})
	if err != nil {
		return fmt.Sprintf("command %d", code)
	}
	return strings.TrimPrefix(reflect.TypeOf(c).String(), "*fsm.")
}
