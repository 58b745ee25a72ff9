package fsm

// oldAndNewWording holds two wordings of a message that is stored in the replicated state. All nodes must store the
// same text, even while some still run an older version. Use state.wordingForClusterVersion to pick one.
type oldAndNewWording struct{ old, current string }

var (
	missedThenOverlapFormat = oldAndNewWording{
		"nobody led in time, and %s was in progress afterwards",
		"there was no leader at the scheduled time, and then %s was still running",
	}
	machineBusyFormat = oldAndNewWording{"%s still goes on here", "%s is still running on this machine"}
	runActiveFormat   = oldAndNewWording{"%s goes on", "%s is still running"}
	retryLimitFormat  = oldAndNewWording{"its job is tried again %s at most", "the retry limit is reached (%s)"}

	noRetriesLeftText    = oldAndNewWording{"the job is not tried again any more", "no retries are left"}
	noMachineToRetryText = oldAndNewWording{
		"no machine is left on which it certainly ended",
		"it has no failed machine that can be retried",
	}
	tooManyNamedMachinesText = oldAndNewWording{
		"too many machines are named by runs that have none yet (history_targets)",
		"too many machines are waiting in unresolved runs (history_targets)",
	}
	noneMatchedOwnDataText = oldAndNewWording{
		"no machine matched by its own data",
		"no machine's own grains or pillar match the targets",
	}
	jobRemovedText  = oldAndNewWording{"the job is no longer there", "the job was removed"}
	lateSuccessText = oldAndNewWording{"it is ok after all", "a late result made the run succeed"}
	nodeRemovedText = oldAndNewWording{"no member any more", "removed from the cluster"}
)

// wordingForClusterVersion chooses between the old and the current wording of a stored message. It uses the old wording
// until the whole cluster is upgraded, so that all nodes store the same text.
func (s *state) wordingForClusterVersion(text oldAndNewWording) string {
	// Clusters that haven't activated Rules5 may have members that know only the old wording.
	if s.rulesActive(usesRevisedWording) {
		return text.current
	}
	return text.old
}
