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
