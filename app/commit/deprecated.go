package commit

import (
	"context"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/scheduler"
)

// Note is the former name of [StateChangeNotifier.Record].
//
// Deprecated: Use [StateChangeNotifier.Record].
func (c *StateChangeNotifier) Note(change fsm.Change) {
	c.Record(change)
}

// Term is the former name of [TermProposer].
//
// Deprecated: Use [TermProposer].
type Term = TermProposer

// Program is the former name of [VersionInfo].
//
// Deprecated: Use [VersionInfo].
type Program = VersionInfo

// OwnProgram is the former name of [LocalVersionInfo].
//
// Deprecated: Use [LocalVersionInfo].
func OwnProgram() VersionInfo {
	return LocalVersionInfo()
}

// EncodeProgram is the former name of [EncodeVersionInfo].
//
// Deprecated: Use [EncodeVersionInfo].
func EncodeProgram() []byte {
	return EncodeVersionInfo()
}

// DecodeProgram is the former name of [DecodeVersionInfo].
//
// Deprecated: Use [DecodeVersionInfo].
func DecodeProgram(b []byte) (p VersionInfo) {
	return DecodeVersionInfo(b)
}

// Vet is the former name of [Committer.CheckVersion].
//
// Deprecated: Use [Committer.CheckVersion].
func (c *Committer) Vet(p VersionInfo) (reason string) {
	return c.CheckVersion(p)
}

// ProposeTo is the former name of [Committer.ProposeWithMembers].
//
// Deprecated: Use [Committer.ProposeWithMembers].
func (c *Committer) ProposeTo(
	ctx context.Context, members []cluster.Member, prio cluster.Priority, env fsm.Envelope, cmd fsm.Command,
) (any, error) {
	return c.ProposeWithMembers(ctx, members, prio, env, cmd)
}

// Lagging is the former name of [CheckMembersSupport].
//
// Deprecated: Use [CheckMembersSupport].
func Lagging(members []cluster.Member, records []fsm.NodeRecord, self string, code fsm.Code, feature string) error {
	return CheckMembersSupport(members, records, self, code, feature)
}

// LastPart is the former name of [FinishPushRequest].
//
// Deprecated: Use [FinishPushRequest].
type LastPart = FinishPushRequest

// AtLeader is the former name of [ProposeViaLeader].
//
// Deprecated: Use [ProposeViaLeader].
func AtLeader[Result any](
	ctx context.Context, c *peer.Client, actor saltpeter.Actor, cmd fsm.Command,
) (res Result, err error) {
	return ProposeViaLeader[Result](ctx, c, actor, cmd)
}

// AtLeaderAgain is the former name of [ProposeViaLeaderWithRetryFlag].
//
// Deprecated: Use [ProposeViaLeaderWithRetryFlag].
func AtLeaderAgain[Result any](
	ctx context.Context, c *peer.Client, actor saltpeter.Actor, cmd fsm.Command,
) (res Result, retried bool, err error) {
	return ProposeViaLeaderWithRetryFlag[Result](ctx, c, actor, cmd)
}

// Answer is the former name of [Committer.HandleRequest].
//
// Deprecated: Use [Committer.HandleRequest].
func (c *Committer) Answer(ctx context.Context, req ProposeRequest) (any, error) {
	return c.HandleRequest(ctx, req)
}

// About is the former name of [NodeDirectory.Lookup].
//
// Deprecated: Use [NodeDirectory.Lookup].
func (r NodeDirectory) About(id string) fsm.NodeRecord {
	return r.Lookup(id)
}

// LeaderEnv is the former name of [Committer.LeaderEnvelope].
//
// Deprecated: Use [Committer.LeaderEnvelope].
func (c *Committer) LeaderEnv(term uint64) fsm.Envelope {
	return c.LeaderEnvelope(term)
}

// WrapperEnv is the former name of [Committer.WrapperEnvelope].
//
// Deprecated: Use [Committer.WrapperEnvelope].
func (c *Committer) WrapperEnv() fsm.Envelope {
	return c.WrapperEnvelope()
}

// FinishPush is the former name of [NewFinishPushHandler].
//
// Deprecated: Use [NewFinishPushHandler].
func FinishPush(s *scheduler.Scheduler) func(context.Context, FinishPushRequest) (fsm.Done, error) {
	return NewFinishPushHandler(s)
}

// BeginRulesOf is the former name of [Leadership.UpgradeRulesForConfig].
//
// Deprecated: Use [Leadership.UpgradeRulesForConfig].
func (l *Leadership) BeginRulesOf(ctx context.Context, files *config.Result) error {
	return l.UpgradeRulesForConfig(ctx, files)
}

// BeginNewestRules is the former name of [Leadership.UpgradeToNewestRules].
//
// Deprecated: Use [Leadership.UpgradeToNewestRules].
func (l *Leadership) BeginNewestRules(ctx context.Context) error {
	return l.UpgradeToNewestRules(ctx)
}

// Roster is the former name of [NodeDirectory].
//
// Deprecated: Use [NodeDirectory].
type Roster = NodeDirectory

// Changes is the former name of [StateChangeNotifier].
//
// Deprecated: Use [StateChangeNotifier].
type Changes = StateChangeNotifier

// NewChanges is the former name of [NewStateChangeNotifier].
//
// Deprecated: Use [NewStateChangeNotifier].
func NewChanges() *StateChangeNotifier {
	return NewStateChangeNotifier()
}

// Request is the former name of [ProposeRequest].
//
// Deprecated: Use [ProposeRequest].
type Request = ProposeRequest

// Env is the former name of [Leadership.Envelope].
//
// Deprecated: Use [Leadership.Envelope].
func (l *Leadership) Env() fsm.Envelope {
	return l.Envelope()
}

// Record is the former name of [VersionInfo.ToNodeRecord].
//
// Deprecated: Use [VersionInfo.ToNodeRecord].
func (p VersionInfo) Record(id, name string) fsm.NodeRecord {
	return p.ToNodeRecord(id, name)
}
