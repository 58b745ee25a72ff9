package fsm

// These constants name the changes of behavior in Rules1 to Rules6, for use with state.rulesActive. Each equals the
// code of the rules that introduced the change. The rules are released, so never move a name to another version.

// The changes in [Rules1].
const (
	// A job's unfinished runs are limited, and so are manual runs.
	limitsActiveRuns = CodeRules1
	// The number of maintenance windows and pauses is limited.
	limitsWindows
	// Names in the files' maintenance windows may have wildcards.
	allowsWindowPatterns
	// An overlap that a late scheduler caused is a missed start.
	blamesOverlapsOnBacklog
	// Skips with different details get separate entries.
	splitsSkipsByDetail
	// Each search server has a feed reader.
	tracksSearchReaders
)

// The changes in [Rules2].
const (
	// Missed starts raise alerts, and each channel has a feed reader.
	raisesAlerts = CodeRules2
	// A group's jobs can be left to another scheduler.
	allowsShadowMode
	// A target stores a limited number of chunks.
	limitsOutputChunks
	// The size of a run's output includes its frames' overhead.
	countsOutputOverhead
	// A launched machine can end as unmatched.
	letsMachinesDecline
	// A run counts the machines that were unreachable when it began.
	recordsDownAtStart
)

// The changes in [Rules3].
const (
	// The state knows on which machines each job is failing.
	tracksFailuresByMachine = CodeRules3
	// A run on named machines blocks only those, and other runs skip them.
	checksOverlapByMachine
	// The detail of an overlap holds more than the ID of the blocking run.
	describesOverlaps
	// Claims may have the reason SkipChanged.
	recordsSkipsOfChanges
	// Retain can carry limits on events and output.
	fitsHistoryToDisks
	// A job's status need not be its last finished run, and retention spares it.
	choosesStatusRun
	// A retry of a job with number_of_targets picks new machines.
	retriesOnOtherMachines
	// A job can have several retries scheduled. Only a full run supersedes them.
	keepsRetriesPerRun
	// A failed run records why it isn't retried.
	recordsNoRetryReason
	// A machine's reboot proves that its command has ended.
	endsCommandsAtReboot
)

// The changes in [Rules4].
const (
	// Snapshots store finished runs as rows.
	packsRunsInSnapshots = CodeRules4
	// The default limits rise, and runs and targets in memory get limits of their own.
	keepsMonthOfHistory
	// Output can be deleted without its run.
	dropsOutputApartFromRuns
)

// The changes in [Rules5].
const (
	// Runs and targets record why they ended.
	recordsEndReasons = CodeRules5
	// An overlap names the blocking run in a field.
	recordsBlockingRun
	// An event about a maintenance window carries the window.
	recordsWindowInEvent
	// The state records how the leader derived the output limit.
	recordsDiskLimit
	// A restored run records that its output is missing.
	marksUnrestoredOutput
	// Stored messages are reworded or more specific, and hints quote names.
	usesRevisedWording
	// A request can name a later time.
	allowsPlannedStarts
	// Jobs can have catch-up runs.
	allowsCatchUp
	// The key notify_output takes effect.
	sendsOutputToChannels
	// SetTargets can also launch the first batch.
	launchesWithTargets
	// A command without a wrapper starts when it is sent, not at its first report.
	datesWrapperlessStarts
	// A waiting run or target that may no longer start is skipped instead of failed.
	rechecksWaitingRuns
	// A run's parameters are checked again after its job was edited.
	rechecksParameters
	// A queued run takes start_within from the job's current definition.
	usesCurrentStartWithin
	// A launched machine can't start after its deadline.
	refusesLateGrants
	// A dependency's success lasts until it fails or the dependent job really starts.
	keepsDependencySuccesses
	// A retry or rerun has the trigger of its original run.
	inheritsTrigger
	// Skipped machines don't help a run to be a full run, or to supersede retries.
	findsFullRunsByTargets
	// A rerun on number_of_targets machines overlaps with runs on any machine.
	blocksFullRerunsEverywhere
	// With number_of_targets, only as many machines fail as are lacking.
	countsOnlyShortfall
	// A retry picks no machine whose result is final, and no more machines than the job needs.
	limitsRetryPicks
	// A retry yields its machines to a newer run, and doesn't wait for them.
	prefersNewerRunsToRetries
	// A requested machine that the job doesn't match is no failure to retry.
	ignoresUnmatchedInRetries
	// A retry that skips a failed machine doesn't clear the failure.
	failsSkippedRetries
	// A retry notices that its job was edited after the previous attempt.
	detectsEditsBeforeRetry
	// A run replaces earlier runs only on the machines that it shares with them.
	replacesByMachine
	// A run also uses the resources that its job gains. It ends if both its job and a resource are removed.
	followsResourceChanges
	// A run with both per-machine and fleet-wide resources can't always reserve a slot.
	restrictsReservations
	// Runs that hold equally many slots take turns.
	rotatesResourceQueues
	// The leader waits out the splay of a job that uses resources.
	splaysBeforeLaunch
	// After a lowered limit or a restore, deletion waits for history_delay.
	delaysDeletion
	// retentionRound.enforceOutputLimit replaces the plain trimming of each job to its share.
	protectsNewestOutput
)

// The changes in [Rules6].
const (
	// A run that ended during an outage doesn't turn missed starts into overlaps.
	excusesOverlapsInOutages = CodeRules6
	// The job of a refused spctl exec is marked for pruning.
	prunesRefusedExecJobs
	// Each caller has its own idempotency keys.
	separatesCallersKeys
	// A repeated command gets its first result.
	appliesCommandsOnce
	// A failing channel is reported on the others.
	reportsFailingChannels
	// The key notify_output also covers failed machines.
	sendsOutputOfFailures
	// A planned start identifies the token that planned it.
	recordsPlanningToken
	// The limits on planned starts apply to each group separately.
	limitsPlansByGroup
)
