package fsm

import (
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// An end reason is a code that says why a run or a target ended, for example because it was too late to start. Programs
// use the code, while users read a text that is stored next to it.

// These are the texts of targets that ended with ReasonRestored and ReasonNotMatched. They must not change: older
// targets have no stored end reason, so the reason is inferred from the text.
const (
	restoredText   = "restored"
	notMatchedText = "not matched by the job's targets"
)

// endReasonShift is the bit offset of the EndReason in a target's flags. The EndReason occupies the high byte.
const endReasonShift = 8

// setTargetEndReason records why t ended, and replaces any earlier reason.
func (s *state) setTargetEndReason(t *target, reason model.EndReason) {
	// Clusters that haven't activated Rules5 record no reason.
	if !s.rulesActive(recordsEndReasons) {
		return
	}
	const lowByte = 1<<endReasonShift - 1
	t.Flags &= lowByte // clear the earlier reason
	t.Flags |= targetFlags(reason) << endReasonShift
}

// setRunEndReason records why the run r is ending before it has any targets. The text argument explains the reason to
// users.
func (s *state) setRunEndReason(r *run, reason model.EndReason, text string) {
	r.Text = text
	// Clusters that haven't activated Rules5 store only the text.
	if s.rulesActive(recordsEndReasons) {
		r.EndReason = reason
	}
}

// endReason returns why the target ended, or 0 if no reason is known.
func (t *target) endReason() model.EndReason {
	if reason := model.EndReason(t.Flags >> endReasonShift); reason != 0 {
		return reason
	}
	return t.inferLegacyEndReason()
}

// inferLegacyEndReason infers why a target ended, using the target's text and state. It is needed because older
// versions did not store the reason.
func (t *target) inferLegacyEndReason() model.EndReason {
	switch {
	case t.Text == restoredText:
		return model.ReasonRestored
	case t.Text == notMatchedText:
		return model.ReasonNotMatched
	case t.State != model.NotStarted:
		return 0
	case t.hasFlag(flagDone): // the wrapper itself reported that it did not start the command
		return model.ReasonDeclined
	case strings.HasSuffix(t.Text, "(start_within)"):
		return model.ReasonTooLate
	default:
		return 0
	}
}
