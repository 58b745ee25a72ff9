package summary

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/grep"
)

// View is an immutable snapshot of the replicated state, with the methods that the API needs to read it.
type View interface {
	Index() uint64
	ClusterID() string
	Epoch() uint64
	Settings() *saltpeter.Settings
	Revision() *saltpeter.Revision
	History() []saltpeter.PastRevision // newest last
	Job(name string) (saltpeter.JobStatus, bool)
	Jobs(after string, yield func(saltpeter.JobStatus) bool)
	JobCount() int
	// Definition returns the job definition with digest d. A run's definition stays available even if the job has
	// changed since.
	Definition(d saltpeter.Digest) (*saltpeter.Job, bool)
	Run(num uint64) (*saltpeter.Run, bool)
	RunByID(id string) (*saltpeter.Run, bool)
	Runs(before uint64, yield func(*saltpeter.Run) bool)
	RunsOfJob(job string, before uint64, yield func(*saltpeter.Run) bool)
	// FindRuns calls yield for each run that matches f, newest first. If f names a machine, it also passes that
	// machine's target.
	FindRuns(f saltpeter.RunFilter, yield func(*saltpeter.Run, *saltpeter.Target) bool)
	// Outcomes calls yield with the position, machine and state of each target of a run. It is much faster than
	// TargetsOf.
	Outcomes(run uint64, yield func(target uint32, machine string, state saltpeter.TargetState) bool)
	// FindOutcomes calls yield for each machine of a run whose state satisfies wanted.
	FindOutcomes(run uint64, wanted func(saltpeter.TargetState) bool, yield func(machine string))
	// HistoryFrom returns when the history of job begins, in Unix milliseconds. An empty job means the whole history.
	// It returns 0 if no runs are stored.
	HistoryFrom(job string) int64
	Unfinished(yield func(*saltpeter.Run) bool)
	FindTarget(run uint64, machine string) (saltpeter.Target, bool)
	TargetsOf(run uint64, from uint32, yield func(saltpeter.Target) bool)
	Skips(job string) []saltpeter.Skip
	// LastSkips returns the job's recent skip records, oldest first. Each record is a series of consecutive skipped
	// starts. The result has the records that end at or after sinceUnix, and always the last minCount records.
	// LastSkips is much cheaper than Skips, which may return a month of records.
	LastSkips(job string, sinceUnix int64, minCount int) []saltpeter.Skip
	// Resources returns each resource with the runs that hold its slots and the runs that wait for them.
	Resources() []saltpeter.ResourceUse
	// WaitsFor describes what prevents the machines of a run from starting. It returns an empty string if nothing does.
	WaitsFor(run uint64) string
	// PlannedStart returns the planned start with the given ID, unless it has become a run.
	PlannedStart(id string) (saltpeter.PlannedStart, bool)
	// PlannedStarts returns the job's pending starts, earliest first. An empty job means all jobs, including removed
	// ones. The caller may modify the slice.
	PlannedStarts(job string) []saltpeter.PlannedStart
	// HasIdempotencyKey reports whether an earlier start request used key.
	HasIdempotencyKey(key string) bool
	// AwaitedMachines returns the machines that may still catch up on a scheduled run, and until when, in Unix
	// milliseconds. That time is 0 unless the run is the one that its job catches up on.
	AwaitedMachines(run *saltpeter.Run, nowMillis int64) (machines []string, untilMillis int64)
	// CatchUpEndText says why no more machines catch up on a scheduled run. It is empty if some may, or none ever did.
	CatchUpEndText(run *saltpeter.Run, nowMillis int64) string
	Windows() []saltpeter.Window
	// Readers returns the delivery progress of each destination of the change feed.
	Readers() []saltpeter.FeedReader
	// Alerts calls yield for each open alert: first those about the cluster, then those about jobs.
	Alerts(yield func(saltpeter.JobAlert) bool)
	// Told returns the latest events that raised or ended an alert, newest last. Their delivery may still be pending.
	Told() []saltpeter.Event
	// DroppedEarly returns the number of runs that were deleted early, because history_targets or output_total was
	// exceeded.
	DroppedEarly() uint64
	// Token returns the token whose secret has the given hash, even if it is revoked or expired.
	Token(hash saltpeter.Digest) (saltpeter.Token, bool)
	Tokens() []saltpeter.Token
}

// These arguments make the methods of [View] iterate from the beginning.
const (
	fromFirstJob    = ""
	fromNewestRun   = 0
	fromFirstTarget = 0
)

// queuedRunsView is an optional extension of [View] for runs that are queued behind other runs.
type queuedRunsView interface {
	// Held returns the earlier run that the given run is waiting for, or nil if it is not waiting.
	Held(run uint64) *saltpeter.Run
}

// Node provides read access to the local node.
type Node interface {
	// Read returns the replicated state. If stale is true, it returns the node's local state and never fails. Otherwise
	// it first waits until the state includes every write that was acknowledged before the call (a barrier). That wait
	// can fail with CodeNoLeader, after at most [api.LeaderWait].
	Read(ctx context.Context, stale bool) (View, error)
	// Output opens the stored output of a target.
	Output(ctx context.Context, ref saltpeter.TargetRef) (Output, error)
	// Scan searches all output that this node stores. It returns the number of damaged output files.
	Scan(ctx context.Context, s *grep.ScanRequest) (unreadable int, err error)
	// Events returns the change feed.
	Events() Feed
	// Contact returns this node's name and what it knows about the leader, without blocking. The result is only
	// informational, and must not be used to make decisions.
	Contact() LeaderContact
	// Status returns the node's status without blocking.
	Status(ctx context.Context) NodeStatus
	// Source returns a job's location in this node's own files, such as "file.yaml:12". It returns an empty string if
	// those files don't contain the given definition.
	Source(job string, definition saltpeter.Digest) string
}

// LeaderContact describes a node's last contact with a leader.
type LeaderContact struct {
	Name, Leader string        // names of the node and the leader; Leader is empty if unknown
	Age          time.Duration // time since the last contact with a leader
	Known        bool          // true if there has been any contact with a leader
	Working      bool          // true if the node is a working cluster member; see NodeStatus.Forming
}

// Feed is one node's copy of the change feed, the cluster's ordered stream of events.
type Feed interface {
	// Events calls yield for each event in order, starting at number firstSeq, until yield returns false. It covers the
	// events that exist at the time of the call. If the first event is no longer stored, it starts at the oldest stored
	// one.
	Events(firstSeq uint64, yield func(saltpeter.Event) bool) error
	// Bounds returns the number of the oldest stored event, and the number that the next event will get.
	Bounds() (first, next uint64)
	// Moved returns a channel that is closed when events may have been added since the call.
	Moved() <-chan struct{}
}

// Output is the stored output of one machine in a run. It can grow until its Final method returns true.
type Output interface {
	// ReadAt implements [io.ReaderAt]. It returns io.EOF at the end of the output stored so far.
	ReadAt(p []byte, off int64) (int, error)
	// Size returns the number of bytes stored so far.
	Size() int64
	// Gaps returns the positions at which bytes are missing, in order.
	Gaps() []saltpeter.OutputGap
	// Final reports whether the output is complete. That requires the target to have a result. The output is still
	// incomplete if the wrapper that got permission to start has reconnected with the command running.
	Final() bool
	// More returns a channel that is closed when more output is stored or the output becomes final. The channel may
	// also be closed for other reasons.
	More() <-chan struct{}
}

// NodeStatus is a node's view of itself and its cluster.
type NodeStatus struct {
	Name    string
	ID      string
	Version string
	Role    string // "leader", "follower" or "candidate"
	Leader  string // the leader's name, or empty if no leader is known
	Term    uint64
	Commit  uint64 // highest log index known to be committed
	Applied uint64
	Started time.Time
	Members []api.Member
	// Problems lists the problems in this node's configuration files. If any of them is an error, the last valid
	// configuration stays active.
	Problems []saltpeter.Problem
	// UnmergedProblems lists the problems in the files one by one, whereas Problems merges equal warnings about several
	// jobs. It is empty while a pushed configuration overrides the files. It must not be modified.
	UnmergedProblems []saltpeter.Problem
	// Faults lists what is broken in this process, such as a failing store or a stalled loop. Any fault makes the node
	// unhealthy.
	Faults []string
	// ClusterFaults lists problems with the cluster or with this node's membership that are not faults of this process.
	ClusterFaults []string
	// Retention has warnings about history that is being deleted early, or will be.
	Retention []string
	// Unready lists reasons why this node should not receive requests yet, in addition to those that the API detects
	// itself.
	Unready []string
	// Forming explains why this node is not a working member of a cluster: it is waiting to join one, or it was
	// removed. It is empty for a working member.
	Forming string
	// Launcher describes the launcher's problem. It is empty if the launcher works.
	Launcher string
	Feed     api.FeedInfo
}

// findTargetsInState calls yield for each target of a run whose state satisfies wanted, until yield returns false. It
// decodes only those targets, which is much faster than TargetsOf if they are few.
func findTargetsInState(
	v View, run uint64, wanted func(saltpeter.TargetState) bool, yield func(saltpeter.Target) bool,
) {
	var positions []uint32
	v.Outcomes(run, func(position uint32, _ string, state saltpeter.TargetState) bool {
		if wanted(state) {
			positions = append(positions, position)
		}
		return true
	})
	// Call TargetsOf once for each range of consecutive positions.
	more := true
	for more && len(positions) > 0 {
		v.TargetsOf(run, positions[0], func(t saltpeter.Target) bool {
			positions = positions[1:]
			more = yield(t)
			nextIsAdjacent := len(positions) > 0 && positions[0] == t.Ref.Target+1
			return more && nextIsAdjacent
		})
	}
}
