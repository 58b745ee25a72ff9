package fsm

// versionedText holds both wordings of a message that the Rules5 upgrade reworded. The message is written into the
// replicated state, so nodes must keep using the old wording until the whole cluster has upgraded.
type versionedText struct{ old, current string }

var (
	missedThenOverlapFormat = versionedText{
		"nobody led in time, and %s was in progress afterwards",
		"there was no leader at the scheduled time, and then %s was still running",
	}
	machineBusyFormat = versionedText{"%s still goes on here", "%s is still running on this machine"}
	retryLimitFormat  = versionedText{"its job is tried again %s at most", "the retry limit is reached (%s)"}

	noRetriesLeftText    = versionedText{"the job is not tried again any more", "no retries are left"}
	noMachineToRetryText = versionedText{
		"no machine is left on which it certainly ended",
		"it has no failed machine that can be retried",
	}
	tooManyUnresolvedText = versionedText{
		"too many machines are named by runs that have none yet (history_targets)",
		"too many machines are waiting in unresolved runs (history_targets)",
	}
	noneMatchedOwnDataText = versionedText{
		"no machine matched by its own data",
		"no machine's own grains or pillar match the targets",
	}
	lateSuccessText = versionedText{"it is ok after all", "a late result made the run succeed"}
	nodeRemovedText = versionedText{"no member any more", "removed from the cluster"}
)

// activeWording returns the old or the current wording of text, depending on whether the cluster has had the Rules5
// upgrade.
func (s *state) activeWording(text versionedText) string {
	if s.rulesActive(CodeRules5) {
		return text.current
	}
	return text.old
}
