package fsm

import (
	"strings"

	"github.com/syscollective/saltpeter"
)

// The texts of targets that ended with ReasonRestored and ReasonNotMatched. They must not change, because records from
// before the Rules5 upgrade are recognized by them.
const (
	restoredText   = "restored"
	notMatchedText = "not matched by the job's targets"
)

// endReasonShift is the position of the end reason in a target's flags. The reason takes the high byte.
const endReasonShift = 8

// setTargetEndReason records why t ended, and replaces any earlier reason.
func (s *state) setTargetEndReason(t *target, reason saltpeter.EndReason) {
	// Clusters that haven't activated Rules5 record no reason.
	if !s.rulesActive(CodeRules5) {
		return
	}
	const lowByte = 1<<endReasonShift - 1
	t.Flags &= lowByte // clear the earlier reason
	t.Flags |= targetFlags(reason) << endReasonShift
}

// setRunEndReason records why r ends before it has any targets. It stores both the reason code and the text for users.
// Until the cluster has upgraded to Rules5, it stores only the text.
func (s *state) setRunEndReason(r *run, reason saltpeter.EndReason, text string) {
	r.Text = text
	if s.rulesActive(CodeRules5) {
		r.EndReason = reason
	}
}

// endReason returns why the target ended, or 0 if no reason is known.
func (t *target) endReason() saltpeter.EndReason {
	if reason := saltpeter.EndReason(t.Flags >> endReasonShift); reason != 0 {
		return reason
	}
	return t.endReasonBeforeRules5()
}

// endReasonBeforeRules5 infers the end reason of a target that ended before reasons were recorded.
func (t *target) endReasonBeforeRules5() saltpeter.EndReason {
	switch {
	case t.Text == restoredText:
		return saltpeter.ReasonRestored
	case t.Text == notMatchedText:
		return saltpeter.ReasonNotMatched
	case t.State != saltpeter.NotStarted:
		return 0
	case t.hasFlag(flagDone):
		return saltpeter.ReasonDeclined
	case strings.HasSuffix(t.Text, "(start_within)"):
		return saltpeter.ReasonTooLate
	default:
		return 0
	}
}
