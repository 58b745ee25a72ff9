package fsm

import "github.com/syscollective/saltpeter"

// Knowledge is the former name of [Capabilities].
//
// Deprecated: Use [Capabilities].
type Knowledge = Capabilities

// Settled is the former name of [View.DecidedGrant].
//
// Deprecated: Use [View.DecidedGrant].
func (v *View) Settled(
	ref saltpeter.TargetRef, wrapper *saltpeter.WrapperInfo, nonce saltpeter.Nonce,
) (result GrantResult, decided bool) {
	return v.DecidedGrant(ref, wrapper, nonce)
}

// Known is the former name of [LocalCapabilities].
//
// Deprecated: Use [LocalCapabilities].
func Known() Capabilities {
	return LocalCapabilities()
}

// Covers is the former name of [Capabilities.Supports].
//
// Deprecated: Use [Capabilities.Supports].
func (c Capabilities) Covers(code Code) bool {
	return c.Supports(code)
}

// Knowledge is the former name of [NodeRecord.Capabilities].
//
// Deprecated: Use [NodeRecord.Capabilities].
func (n *NodeRecord) Knowledge() Capabilities {
	return n.Capabilities()
}

// MostStored is the former name of [MaxStoredOutput].
//
// Deprecated: Use [MaxStoredOutput].
func MostStored(job *saltpeter.Job) uint64 {
	return MaxStoredOutput(job)
}

// ToPack is the former name of [View.RunsToPack].
//
// Deprecated: Use [View.RunsToPack].
func (v *View) ToPack(from, before uint64, limit int) (nums []uint64, next uint64) {
	return v.RunsToPack(from, before, limit)
}

// TargetAsked is the former name of [GrantResult].
//
// Deprecated: Use [GrantResult].
type TargetAsked = GrantResult

// KillTaken is the former name of [KillResult].
//
// Deprecated: Use [KillResult].
type KillTaken = KillResult

// WindowTaken is the former name of [SetWindowResult].
//
// Deprecated: Use [SetWindowResult].
type WindowTaken = SetWindowResult

// WindowsTaken is the former name of [SetWindowsResult].
//
// Deprecated: Use [SetWindowsResult].
type WindowsTaken = SetWindowsResult

// TokenTaken is the former name of [TokenResult].
//
// Deprecated: Use [TokenResult].
type TokenTaken = TokenResult

// Lifted is the former name of [LiftWindowResult].
//
// Deprecated: Use [LiftWindowResult].
type Lifted = LiftWindowResult

// PartTaken is the former name of [RestorePartResult].
//
// Deprecated: Use [RestorePartResult].
type PartTaken = RestorePartResult

// HasStart is the former name of [View.HasIdempotencyKey].
//
// Deprecated: Use [View.HasIdempotencyKey].
func (v *View) HasStart(key string) bool {
	return v.HasIdempotencyKey(key)
}

// NextLoss is the former name of [View.NextLossRound].
//
// Deprecated: Use [View.NextLossRound].
func (v *View) NextLoss() uint64 {
	return v.NextLossRound()
}

// Late is the former name of [View.LateRuns].
//
// Deprecated: Use [View.LateRuns].
func (v *View) Late(millis int64, limit int) (runs []uint64) {
	return v.LateRuns(millis, limit)
}

// Used is the former name of [View.HighestUsedCode].
//
// Deprecated: Use [View.HighestUsedCode].
func (v *View) Used() Code {
	return v.HighestUsedCode()
}

// RulesOf is the former name of [RulesCommandForFeature].
//
// Deprecated: Use [RulesCommandForFeature].
func RulesOf(code Code) Command {
	return RulesCommandForFeature(code)
}

// Follows is the former name of [View.RulesActive].
//
// Deprecated: Use [View.RulesActive].
func (v *View) Follows(rules Code) bool {
	return v.RulesActive(rules)
}

// PackParts is the former name of [Store.BuildOutputPackParts].
//
// Deprecated: Use [Store.BuildOutputPackParts].
func (st *Store) PackParts(num uint64) (parts []OutputPackPart, wait bool, err error) {
	return st.BuildOutputPackParts(num)
}

// KnowsFiles is the former name of [View.HasAppliedConfigDigest].
//
// Deprecated: Use [View.HasAppliedConfigDigest].
func (v *View) KnowsFiles(digest string) bool {
	return v.HasAppliedConfigDigest(digest)
}

// NextRetain is the former name of [View.NextRetentionNumber].
//
// Deprecated: Use [View.NextRetentionNumber].
func (v *View) NextRetain() uint64 {
	return v.NextRetentionNumber()
}

// FeedNext is the former name of [View.NextEventSeq].
//
// Deprecated: Use [View.NextEventSeq].
func (v *View) FeedNext() uint64 {
	return v.NextEventSeq()
}

// OutputByDisk is the former name of [View.OutputLimitFollowsDiskSize].
//
// Deprecated: Use [View.OutputLimitFollowsDiskSize].
func (v *View) OutputByDisk() bool {
	return v.OutputLimitFollowsDiskSize()
}

// RetainDue is the former name of [View.RetentionDue].
//
// Deprecated: Use [View.RetentionDue].
func (v *View) RetainDue(nowMillis int64, proposal *Retain) bool {
	return v.RetentionDue(nowMillis, proposal)
}

// Claimed is the former name of [ClaimRunsResult].
//
// Deprecated: Use [ClaimRunsResult].
type Claimed = ClaimRunsResult

// Retried is the former name of [RetryRunsResult].
//
// Deprecated: Use [RetryRunsResult].
type Retried = RetryRunsResult

// Reported is the former name of [ReportResult].
//
// Deprecated: Use [ReportResult].
type Reported = ReportResult

// PackPart is the former name of [OutputPackPart].
//
// Deprecated: Use [OutputPackPart].
type PackPart = OutputPackPart

// NextRun is the former name of [View.NextRunNumber].
//
// Deprecated: Use [View.NextRunNumber].
func (v *View) NextRun() uint64 {
	return v.NextRunNumber()
}

// LaunchedOn is the former name of [View.TargetsOfLaunchOnMachine].
//
// Deprecated: Use [View.TargetsOfLaunchOnMachine].
func (v *View) LaunchedOn(id saltpeter.LaunchID, machine string) []saltpeter.Target {
	return v.TargetsOfLaunchOnMachine(id, machine)
}

// KeysInUse is the former name of [View.RunsByLaunchKey].
//
// Deprecated: Use [View.RunsByLaunchKey].
func (v *View) KeysInUse(nowMillis int64) map[string][]*saltpeter.Run {
	return v.RunsByLaunchKey(nowMillis)
}
