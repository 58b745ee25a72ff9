package fsm

import (
	"github.com/syscollective/saltpeter/internal/model"
)

// Readers work on immutable copies of the state, called views. Making a copy takes O(1), because the state's maps are
// B-trees that share their nodes. Jobs, runs and pages of targets are shared too. Each records the generation in which
// it was created, and every view starts a new generation. An object from an older generation must be copied before it
// is modified (see mutableJob and mutableRun).
//
// Snapshots store the exported fields of the types in this file (see snapshot_records.go). Unexported fields are stored
// as separate records, or derived when a snapshot is loaded.
//
// The state changes by applying commands from the raft log (see command.go). Retain is the command that deletes old
// history. Rules1, Rules2 and so on each activate a newer version of the state machine's behavior (see rules.go). A
// target is one machine in one run. Names such as history_runs are settings.

// state is the data that raft replicates to all nodes: the configuration, the jobs, their runs, and indexes over them.
//
// Readers share it with the writer through copy-on-write (see immutableCopy).
type state struct {
	// gen is the current copy-on-write generation. It is incremented for every view.
	gen uint64
	clusterMetadata

	revision     *model.Revision                    // the active configuration; immutable
	settingsJSON []byte                             // revision.Settings, as committed in the log
	limits       HistoryLimits                      // the limits on runs, derived from activeLimits
	configDraft  *partialConfigUpload               // the configuration that is being uploaded, or nil
	definitions  orderedMap[string, *jobDefinition] // keyed by digest
	jobs         orderedMap[string, *job]           // keyed by name
	dependents   dependentJobIndex                  // the jobs that depend on each job; never modified in place

	runs            runHistory
	unfinished      orderedMap[uint64, struct{}]       // the numbers of the unfinished runs
	reconnectedRuns orderedMap[uint64, struct{}]       // runs with a lost machine that came back
	lostHolderRuns  orderedMap[uint64, struct{}]       // runs with a lost machine that holds resource slots
	activeRuns      orderedSet[jobRunKey]              // unfinished and reconnected runs, by job
	assumedRuns     orderedSet[timeKey[uint64]]        // finished runs with an assumed result, by end time
	retriesByTime   orderedSet[timeKey[uint64]]        // runs that await a retry, by due time
	retriesByJob    orderedSet[jobRunKey]              // runs that await a retry, by job
	openFailures    orderedSet[openFailure]            // machines on which a job is failing, before Rules6
	unreportedJobs  orderedMap[string, struct{}]       // jobs that may need a report (problems_report.go)
	awaited         orderedSet[machineAwaitingCatchUp] // unreachable machines to run on later (catch_up.go)
	planned         plannedStartSet                    // manual starts that were requested for a later time
	overfullJobs    orderedMap[string, struct{}]       // jobs with more runs than history_runs
	removedJobs     orderedMap[string, struct{}]       // inactive jobs that have no runs
	usage           resourceUsage                      // resource slots in use, and the runs that wait for one
	// startKeys and startKeysByTime hold the idempotency keys of manual runs.
	startKeys       orderedMap[string, idempotencyRecord]
	startKeysByTime orderedSet[timeKey[string]]
	targetCount     int // number of targets in all runs
	emptyRuns       int // number of finished runs without targets; history_targets counts each as one
	namedMachines   int // number of machines requested by runs that have no targets
	// outputBytes is the output size of all runs. The output store knows its size too, but that differs on a node that
	// lacks some of the files.
	outputBytes uint64

	restoreDraft *partialRestoreUpload // the backup that is being uploaded, or nil; replaced on every change
	lastRestore  lastRestoreResult

	// activeLimits holds the history limits in effect. They can exceed the settings for a while after a limit is
	// lowered (see retain_delay.go).
	activeLimits retentionLimits

	windows windowSet                       // maintenance windows and pauses
	nodes   orderedMap[string, NodeRecord]  // keyed by node ID
	tokens  orderedMap[string, model.Token] // keyed by hash
}

// clusterMetadata holds the state's cluster-wide counters and lists. Snapshots store it in their first record. Its
// slices are never modified in place.
type clusterMetadata struct {
	ClusterID  string         `cbor:"1,keyasint,omitempty"`
	Epoch      uint64         `cbor:"2,keyasint,omitempty"` // increases with every restore or recovery
	Index      uint64         `cbor:"3,keyasint,omitempty"` // log index of the last applied entry
	LastRun    uint64         `cbor:"4,keyasint,omitempty"` // number of the newest run
	LastLaunch model.LaunchID `cbor:"5,keyasint,omitempty"`
	// FeedNext is the sequence number of the next event in the change feed.
	FeedNext uint64 `cbor:"7,keyasint,omitempty"`
	// FilesDigests lists the digests of the configuration files of recent revisions, newest last.
	FilesDigests []string `cbor:"16,keyasint,omitempty"`
	// LastRetain records the last Retain command, so that a repeat of it gets the same result.
	LastRetain lastRetentionResult `cbor:"17,keyasint,omitzero"`
	// RetainCursor names the job at which the next Retain command continues to enforce history_runs.
	RetainCursor string `cbor:"18,keyasint,omitempty"`
	// DroppedEarly counts the runs that were deleted early because history_targets or output_total was exceeded.
	DroppedEarly uint64 `cbor:"19,keyasint,omitempty"`
	// HighestCode is the highest command code that was ever applied, or 0 if none was above BaseCode.
	HighestCode Code `cbor:"20,keyasint,omitempty"`
	// LaunchKeys records which cluster key each launch uses. It is sorted by the first launch that uses each key.
	LaunchKeys []model.LaunchKey `cbor:"22,keyasint,omitempty"`
	// LastOutputKey is the counter from which restored output gets its keys in the output store.
	LastOutputKey uint64 `cbor:"23,keyasint,omitempty"`
	// LastLossRound is the sequence number of the last LoseSegments command, which discards files that every node has
	// lost. It serves to detect a repeated command.
	LastLossRound uint64 `cbor:"25,keyasint,omitempty"`
	// PastRevisions lists the recent configuration revisions, newest last.
	PastRevisions []model.RevisionSummary `cbor:"27,keyasint,omitempty"`
	// RetentionClock is the time against which the age of runs is measured, in Unix milliseconds. It follows the wall
	// clock in limited steps, and is 0 before the first Retain command.
	RetentionClock int64 `cbor:"28,keyasint,omitempty"`
	// Readers lists the change feed readers, sorted by name.
	Readers []model.FeedReader `cbor:"29,keyasint,omitempty"`
	// AlertEvents lists the recent alert events, newest last. Views share it, so existing elements must not be
	// modified.
	AlertEvents   []model.Event           `cbor:"30,keyasint,omitempty"`
	ClusterAlerts []model.Alert           `cbor:"31,keyasint,omitempty"` // open alerts that belong to no job
	PackDraft     partialOutputPack       `cbor:"32,keyasint,omitzero"`  // compacted output that is being uploaded
	DelayedLimits previousRetentionLimits `cbor:"33,keyasint,omitzero"`  // the limits before one was lowered
	DiskLimit     DiskLimit               `cbor:"34,keyasint,omitzero"`  // how much output fits on the nodes' disks
	Reminders     []reminder              `cbor:"35,keyasint,omitempty"` // when channels were last reminded
	Commands      []rememberedCommand     `cbor:"36,keyasint,omitempty"` // users' recent commands, oldest first
	// UnreachedGateways holds the last report of each machine that reaches too few nodes.
	UnreachedGateways []SetUnreachedGateways `cbor:"37,keyasint,omitempty"`
	// Downtimes lists the recent reboots, sorted by machine.
	Downtimes []*downtime `cbor:"38,keyasint,omitempty"`
	// LastLossMillis is the time of the last LoseSegments command.
	LastLossMillis int64 `cbor:"39,keyasint,omitempty"`
	// RestoredRevision is the number of the revision that the last restore made active, or 0.
	RestoredRevision uint64 `cbor:"40,keyasint,omitempty"`
	// Origin and HistoryID are described at [View.Lineage]. They are zero until a restore or recovery under Rules9.
	Origin    string `cbor:"41,keyasint,omitempty"`
	HistoryID uint16 `cbor:"42,keyasint,omitempty"`
	// Rules10Millis is when the cluster activated Rules10, or 0.
	Rules10Millis int64 `cbor:"46,keyasint,omitempty"`
	// Voters and ShrunkMillis are described at [View.VoterCount].
	Voters       int   `cbor:"43,keyasint,omitempty"`
	ShrunkMillis int64 `cbor:"44,keyasint,omitempty"`
}

// jobDefinition is one version of a job's definition, identified by its digest.
type jobDefinition struct {
	digest           model.Digest
	job              *model.Job
	encoded          []byte
	usesWithEveryJob []string // job.Uses plus the resource model.AllJobsResource; nil for a one-off job
	// refs is the number of active jobs and retained runs that refer to the definition. It is modified in place, so
	// views must not read it.
	refs int
}

// job is the state of one job. When the job is removed from the configuration, this state remains, with Active false.
type job struct {
	gen    uint64
	Name   string       `cbor:"1,keyasint"`
	Group  string       `cbor:"2,keyasint,omitempty"`
	Active bool         `cbor:"3,keyasint,omitempty"`
	Digest model.Digest `cbor:"4,keyasint"`
	// Revision is the revision that introduced the current definition.
	Revision uint64 `cbor:"5,keyasint,omitempty"`
	// HighWaterMark is the newest scheduled time that has led to a run or a skip, in Unix seconds.
	HighWaterMark int64 `cbor:"6,keyasint,omitempty"`
	// ActiveRuns counts the runs that are unfinished, or in which a lost machine has come back.
	ActiveRuns int `cbor:"8,keyasint,omitempty"`
	// Runs lists the numbers of the job's stored runs, oldest first.
	Runs []uint64 `cbor:"9,keyasint,omitempty"`
	// LastOK and LastFail are the numbers of the newest run that succeeded and the newest that did not, or 0.
	LastOK   uint64 `cbor:"10,keyasint,omitempty"`
	LastFail uint64 `cbor:"11,keyasint,omitempty"`
	// StatusRun is the number of the finished run that is shown as the job's status. While the job is failing, that is
	// its newest failed run. In clusters that haven't activated Rules3, it is always the run that finished last.
	StatusRun uint64 `cbor:"12,keyasint,omitempty"`
	// SkipSeriesOpen is true if further skips may be added to lastSkip, because no run was created after it.
	// SkippedTicks counts all skipped scheduled times (ticks).
	SkipSeriesOpen bool   `cbor:"14,keyasint,omitempty"`
	SkippedTicks   uint64 `cbor:"15,keyasint,omitempty"`
	// KnownFailure is set if a user has marked the job's failure as known. The value is immutable.
	KnownFailure *model.KnownFailure `cbor:"16,keyasint,omitempty"`
	// Alert is the job's open alert, or nil. The value is immutable.
	Alert *model.Alert `cbor:"17,keyasint,omitempty"`
	// FailureStreak counts consecutive failed runs and missed starts.
	FailureStreak int `cbor:"18,keyasint,omitempty"`
	// LastSuccessMillis and LastDurationMillis are described in [model.JobStatus]. They are 0 before Rules5.
	LastSuccessMillis  int64 `cbor:"24,keyasint,omitempty"`
	LastDurationMillis int64 `cbor:"25,keyasint,omitempty"`
	// SucceededDeps lists the jobs that this job depends on (AfterAll) and that have succeeded since it last started.
	// The slice is never modified in place.
	SucceededDeps []string `cbor:"20,keyasint,omitempty"`
	// CatchUp tracks the job's wait for machines that were unreachable in a scheduled run (the catch_up setting), or is
	// nil. It can remain after that setting is removed, to tell users why the wait ended.
	CatchUp *catchUpState `cbor:"22,keyasint,omitempty"`

	// Starts holds the starts from which something may still follow, oldest first (see start.go).
	Starts []start `cbor:"27,keyasint,omitempty"`
	// NewerResults holds the results that are newer than one of those starts, sorted by machine (see start_order.go).
	// The slice is never modified in place, and neither is Blockers.
	NewerResults []newerResult `cbor:"28,keyasint,omitempty"`
	// Problems holds the open problems, and those whose end has yet to be reported (see problems.go).
	Problems []problem `cbor:"29,keyasint,omitempty"`
	Blockers []blocker `cbor:"30,keyasint,omitempty"`
	Reports  reportLog `cbor:"31,keyasint,omitzero"`
	// SuccessDurationMillis is the duration of the last successful run on all machines before Rules7, or 0.
	SuccessDurationMillis int64 `cbor:"32,keyasint,omitempty"`
	// SkippedRuns counts the runs that were skipped on all machines.
	SkippedRuns uint64           `cbor:"33,keyasint,omitempty"`
	LastChange  *model.JobChange `cbor:"34,keyasint,omitempty"`

	// NewestQueuedRun is the number of the newest run that was allowed to wait for earlier runs, or 0.
	NewestQueuedRun uint64 `cbor:"35,keyasint,omitempty"`
	// Suspended holds the failures of machines under maintenance, sorted by machine. It is never modified in place.
	Suspended []problem   `cbor:"36,keyasint,omitempty"`
	Durations durationLog `cbor:"37,keyasint,omitzero"`
	// UnfinishedReboots is a sorted list of machines (see reboot_unfinished.go). It is never modified in place.
	UnfinishedReboots []string `cbor:"38,keyasint,omitempty"`

	// startsGen and problemsGen are the generations in which Starts and Problems were last copied.
	startsGen, problemsGen uint64
	// runsGen is the generation in which Runs was last copied. Only that generation may modify its elements.
	runsGen uint64
	// skips holds the older series of skipped runs. A series covers consecutive scheduled times.
	skips []model.Skip
	// lastSkip is the newest series of skipped runs, or has Count 0 if there is none. It is extended in place, so it
	// can't be part of skips, which views share.
	lastSkip    model.Skip
	outputBytes uint64 // output size of all of the job's runs
	// trimCursor and untrimmed let retention find runs with output without scanning all runs. A run numbered below
	// trimCursor has no output, unless it is in the untrimmed list.
	trimCursor uint64
	untrimmed  []uint64 // sorted; never modified in place
	// futureTicks lists, in order, the scheduled times that already had a run when HighWaterMark was moved back before
	// them. The PullMarks command does that after a clock was set too far ahead. HighWaterMark may have passed some of
	// them since. The slice is never modified in place.
	futureTicks []scheduledRunRef
}

// scheduledRunRef pairs a scheduled time (tick) with the number of the run that was created for it.
type scheduledRunRef struct {
	tick int64
	run  uint64
}

// idempotencyRecord remembers which run was created for a request's idempotency key. If the request to start the job is
// repeated, it gets the same run.
type idempotencyRecord struct {
	_             struct{} `cbor:",toarray"`
	Key           string
	Run           uint64
	RunID         string
	RequestDigest model.Digest
	Millis        int64
}

func (s *state) addIdempotencyRecord(k idempotencyRecord) {
	s.startKeys.Set(k.Key, k)
	s.startKeysByTime.Set(timeKey[string]{k.Millis, k.Key})
}

// lastRetentionResult holds the sequence number and the result of the most recent Retain command.
type lastRetentionResult struct {
	_     struct{} `cbor:",toarray"`
	Round uint64
	Retained
}

// partialRestoreUpload holds the parts of a backup that have been uploaded so far. Its chunks are immutable.
type partialRestoreUpload struct {
	id             string
	nextPart       int
	lastPartMillis int64
	stateChunks    [][]byte
	outputKeys     orderedMap[uint64, uint64] // maps a run number in the backup to its new output key
}

// lastRestoreResult holds the ID and the result of the most recent completed restore.
type lastRestoreResult struct {
	ID string
	Restored
}

// partialConfigUpload collects a configuration that arrives in several ApplyConfig commands.
type partialConfigUpload struct {
	ID          string                `cbor:"9,keyasint,omitempty"`
	NextPart    int                   `cbor:"10,keyasint,omitempty"`
	Jobs        []model.JobDigest     `cbor:"11,keyasint,omitempty"`
	Maintenance model.FileMaintenance `cbor:"26,keyasint,omitzero"`
	Files       []string              `cbor:"45,keyasint,omitempty"`
}

// partialMachineList collects the machines that match a run's job. A long list arrives in several SetTargets commands.
type partialMachineList struct {
	Attempt  string   `cbor:"28,keyasint,omitempty"`
	NextPart int      `cbor:"29,keyasint,omitempty"`
	Machines []string `cbor:"30,keyasint,omitempty"`
	Down     []bool   `cbor:"31,keyasint,omitempty"` // Down[i] is true if Machines[i] is unreachable
}

func newState(p runPackingConfig) *state {
	s := &state{
		gen:             1,
		revision:        &model.Revision{Settings: model.DefaultSettings()},
		definitions:     newOrderedMap[string, *jobDefinition](),
		jobs:            newOrderedMap[string, *job](),
		runs:            newRunHistory(p),
		unfinished:      newOrderedMap[uint64, struct{}](),
		reconnectedRuns: newOrderedMap[uint64, struct{}](),
		lostHolderRuns:  newOrderedMap[uint64, struct{}](),
		assumedRuns:     newTimeIndex[uint64](),
		retriesByTime:   newTimeIndex[uint64](),
		retriesByJob:    newJobRunIndex(),
		activeRuns:      newJobRunIndex(),
		openFailures:    newOpenFailures(),
		unreportedJobs:  newOrderedMap[string, struct{}](),
		awaited:         newCatchUpMachineIndex(),
		planned:         newPlannedStartSet(),
		overfullJobs:    newOrderedMap[string, struct{}](),
		removedJobs:     newOrderedMap[string, struct{}](),
		usage:           newResourceUsage(),
		startKeys:       newOrderedMap[string, idempotencyRecord](),
		startKeysByTime: newTimeIndex[string](),
		nodes:           newOrderedMap[string, NodeRecord](),
		tokens:          newOrderedMap[string, model.Token](),
		FeedNext:        1,
		windows:         newWindowSet(nil),
	}
	s.updateHistoryLimits()
	return s
}

// immutableCopy returns an immutable copy of the state in O(1). It starts a new copy-on-write generation, so that later
// changes don't affect the copy.
func (s *state) immutableCopy() *state {
	c := *s
	c.definitions = copyMap(s.definitions)
	c.jobs = copyMap(s.jobs)
	c.runs = s.runs.clone()
	c.unfinished = copyMap(s.unfinished)
	c.overfullJobs = copyMap(s.overfullJobs)
	c.reconnectedRuns = copyMap(s.reconnectedRuns)
	c.lostHolderRuns = copyMap(s.lostHolderRuns)
	c.retriesByTime = copySet(s.retriesByTime)
	c.activeRuns = copySet(s.activeRuns)
	c.retriesByJob = copySet(s.retriesByJob)
	c.openFailures = copySet(s.openFailures)
	c.unreportedJobs = copyMap(s.unreportedJobs)
	c.awaited = copySet(s.awaited)
	c.planned = s.planned.clone()
	c.assumedRuns = copySet(s.assumedRuns)
	c.removedJobs = copyMap(s.removedJobs)
	c.startKeys = copyMap(s.startKeys)
	c.nodes = copyMap(s.nodes)
	c.usage = s.usage.clone()
	c.tokens = copyMap(s.tokens)
	c.windows.byScope = copySet(s.windows.byScope)
	c.startKeysByTime = copySet(s.startKeysByTime)
	if s.restoreDraft != nil {
		draft := *s.restoreDraft
		draft.outputKeys = copyMap(s.restoreDraft.outputKeys)
		c.restoreDraft = &draft
	}
	s.gen++
	return &c
}

// mutableJob returns the named job for modification, or nil if it doesn't exist.
func (s *state) mutableJob(name string) *job {
	j, ok := s.jobs.Get(name)
	if !ok {
		return nil
	}
	if j.gen != s.gen {
		c := *j
		c.gen = s.gen
		// Runs and skips stay shared with views. Appending and reslicing are safe, because each view has its own
		// length, but modifying elements is not.
		j = &c
		s.jobs.Set(name, j)
	}
	return j
}

// mutableRun returns the run with the given number for modification, or nil if it doesn't exist.
func (s *state) mutableRun(num uint64) *run { return s.runs.getMutableRun(num, s.gen) }

// unfinishedRunNumbers returns the numbers of all unfinished runs in a new slice, oldest first.
func (s *state) unfinishedRunNumbers() []uint64 { return s.unfinished.Keys() }

// definitionOfRun returns the version of the job that r uses.
func (s *state) definitionOfRun(r *run) *model.Job { return s.definitionByDigest(r.Digest).job }

// definitionByDigest returns the job definition with the given digest, or nil.
func (s *state) definitionByDigest(d model.Digest) *jobDefinition {
	def, _ := treeOfMap(s.definitions).Get(string(d[:]))
	return def
}

// addDefinitionRef changes the reference count of a job definition by delta. It never deletes the definition.
func (s *state) addDefinitionRef(d model.Digest, delta int) {
	def := s.definitionByDigest(d)
	if def == nil {
		return
	}

	// A definition with a count of 0 is kept until the next configuration is activated. Uploads omit the definitions
	// that the cluster already has, so an upload in progress may rely on this one.
	def.refs += delta
}
