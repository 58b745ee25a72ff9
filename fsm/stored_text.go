package fsm

// storedText is a message that was reworded in Rules5. Applying a command writes it into the replicated state, so nodes
// must keep writing the old wording until all of them follow the new rules.
type storedText struct{ old, current string }

var (
	missedThenOverlapFormat = storedText{
		"nobody led in time, and %s was in progress afterwards",
		"there was no leader at the scheduled time, and then %s was still running",
	}
	machineBusyFormat = storedText{"%s still goes on here", "%s is still running on this machine"}
	retryLimitFormat  = storedText{"its job is tried again %s at most", "the retry limit is reached (%s)"}

	noRetriesLeftText    = storedText{"the job is not tried again any more", "no retries are left"}
	noMachineToRetryText = storedText{
		"no machine is left on which it certainly ended",
		"it has no failed machine that can be retried",
	}
	tooManyUnresolvedText = storedText{
		"too many machines are named by runs that have none yet (history_targets)",
		"too many machines are waiting in unresolved runs (history_targets)",
	}
	noneMatchedOwnDataText = storedText{
		"no machine matched by its own data",
		"no machine's own grains or pillar match the targets",
	}
	lateSuccessText = storedText{"it is ok after all", "a late result made the run succeed"}
	nodeRemovedText = storedText{"no member any more", "removed from the cluster"}
)

// wording returns the version of text that the active rules require.
func (s *state) wording(text storedText) string {
	if s.follows(CodeRules5) {
		return text.current
	}
	return text.old
}
