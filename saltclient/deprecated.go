package saltclient

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter"
)

// Sight is the former name of [MinionMatch].
//
// Deprecated: Use [MinionMatch].
type Sight = MinionMatch

// Standing is the former name of [KeyStatus].
//
// Deprecated: Use [KeyStatus].
type Standing = KeyStatus

// Marks is the former name of [KeyFingerprints].
//
// Deprecated: Use [KeyFingerprints].
type Marks = KeyFingerprints

// ErrDoubtful is the former name of [ErrOutcomeUnknown].
//
// Deprecated: Use [ErrOutcomeUnknown].
var ErrDoubtful = ErrOutcomeUnknown

// Checkup is the former name of [WrapperCheck].
//
// Deprecated: Use [WrapperCheck].
type Checkup = WrapperCheck

// StateOption is the former name of [StateDirOption].
//
// Deprecated: Use [StateDirOption].
const StateOption = StateDirOption

// IsDirectory is the former name of [MsgIsDirectory].
//
// Deprecated: Use [MsgIsDirectory].
const IsDirectory = MsgIsDirectory

// NoProgram is the former name of [MsgNotExecutable].
//
// Deprecated: Use [MsgNotExecutable].
const NoProgram = MsgNotExecutable

// Listen is the former name of [Masters.ProbeMinions].
//
// Deprecated: Use [Masters.ProbeMinions].
func (m *Masters) Listen(ctx context.Context) []MasterState {
	return m.ProbeMinions(ctx)
}

// Look is the former name of [Masters.MatchMinions].
//
// Deprecated: Use [Masters.MatchMinions].
func (m *Masters) Look(ctx context.Context, e TargetExpression) (matches []MinionMatch, masterErrs []error, err error) {
	return m.MatchMinions(ctx, e)
}

// Examine is the former name of [Masters.DiagnoseMasters].
//
// Deprecated: Use [Masters.DiagnoseMasters].
func (m *Masters) Examine(ctx context.Context, checkKeys bool) []MasterState {
	return m.DiagnoseMasters(ctx, checkKeys)
}

// Accepted is the former name of [Masters.AcceptedKeys].
//
// Deprecated: Use [Masters.AcceptedKeys].
func (m *Masters) Accepted(
	ctx context.Context, machines []string,
) (keys map[string]map[string][]byte, masterErrs []error) {
	return m.AcceptedKeys(ctx, machines)
}

// Ask is the former name of [Masters.QueryMinions].
//
// Deprecated: Use [Masters.QueryMinions].
func (m *Masters) Ask(ctx context.Context, p Publication, machines []string) (map[string]Reply, error) {
	return m.QueryMinions(ctx, p, machines)
}

// KeyMark is the former name of [Masters.KeyFingerprint].
//
// Deprecated: Use [Masters.KeyFingerprint].
func (m *Masters) KeyMark(machine string) string {
	return m.KeyFingerprint(machine)
}

// SameKey is the former name of [Masters.MachinesWithSameKey].
//
// Deprecated: Use [Masters.MachinesWithSameKey].
func (m *Masters) SameKey(machine string) (others []string) {
	return m.MachinesWithSameKey(machine)
}

// Matched is the former name of [MatchResult].
//
// Deprecated: Use [MatchResult].
type Matched = MatchResult

// Some is the former name of [Masters.HasMasters].
//
// Deprecated: Use [Masters.HasMasters].
func (m *Masters) Some() bool {
	return m.HasMasters()
}

// WrapperCame is the former name of [Masters.WrapperConnected].
//
// Deprecated: Use [Masters.WrapperConnected].
func (m *Masters) WrapperCame(id saltpeter.LaunchID, machine string) {
	m.WrapperConnected(id, machine)
}

// Serve is the former name of [ServeRemote].
//
// Deprecated: Use [ServeRemote].
func Serve(ctx context.Context, master Master, newestTerm uint64, payload []byte) ([]byte, error) {
	return ServeRemote(ctx, master, newestTerm, payload)
}

// Standings is the former name of [Masters.KeyStatuses].
//
// Deprecated: Use [Masters.KeyStatuses].
func (m *Masters) Standings(ctx context.Context, machines []string) map[string]map[string]KeyStatus {
	return m.KeyStatuses(ctx, machines)
}

// Waiting is the former name of [PublicationBuilder.StandbyPublication].
//
// Deprecated: Use [PublicationBuilder.StandbyPublication].
func (s *PublicationBuilder) Waiting(job *saltpeter.Job, spread time.Duration) (*Publication, error) {
	return s.StandbyPublication(job, spread)
}

// Starter is the former name of [PublicationBuilder].
//
// Deprecated: Use [PublicationBuilder].
type Starter = PublicationBuilder

// Remote is the former name of [RemoteMaster].
//
// Deprecated: Use [RemoteMaster].
type Remote = RemoteMaster

// Expression is the former name of [TargetExpression].
//
// Deprecated: Use [TargetExpression].
type Expression = TargetExpression

// MayHold returns false, because no machine is held any more.
//
// Deprecated: Don't call it.
func (m *Masters) MayHold(*saltpeter.Job) bool { return false }
