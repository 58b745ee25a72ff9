package summary

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// View is an immutable snapshot of the replicated state, with the methods that the API needs to read it.
//
// A target is one machine in one run, with its own state and result. Methods whose yield function returns a bool stop
// when it returns false.
type View interface {
	// Index returns the index of the last Raft log entry that the view includes.
	Index() uint64
	ClusterID() string
	// Epoch returns a counter that starts at 1, and increases each time the cluster is restored or recovered.
	Epoch() uint64
	Settings() *model.Settings
	// Revision returns the active revision of the configuration.
	Revision() *model.Revision
	// Revisions returns the most recent revisions of the configuration, newest last.
	Revisions() []model.RevisionSummary

	Job(name string) (model.JobStatus, bool)
	// Jobs calls yield for each active job whose name sorts after the given name, in order of name.
	Jobs(after string, yield func(model.JobStatus) bool)
	JobCount() int
	// InactiveJobs calls yield, in name order, for each job that has runs but is not in the active configuration.
	InactiveJobs(yield func(name, group string))
	// OpenFailures returns all machines on which the job is failing, sorted by name.
	OpenFailures(job string) []model.OpenFailure
	// Definition returns the job definition with digest d. A run's definition stays available even if the job has
	// changed since.
	Definition(d model.Digest) (*model.Job, bool)

	Run(num uint64) (*model.Run, bool)
	RunByID(id string) (*model.Run, bool)
	// Runs calls yield for each run, newest first. A nonzero before argument selects only the runs with lower numbers.
	Runs(before uint64, yield func(*model.Run) bool)
	RunsOfJob(job string, before uint64, yield func(*model.Run) bool)
	// FindRuns calls yield for each run that matches f, newest first. If f names a machine, yield also gets that
	// machine's state in the run.
	FindRuns(f model.RunFilter, yield func(*model.Run, *model.Target) bool)
	// TargetStates calls yield with the position, name and state of each machine in a run. It is much faster than
	// TargetsOf, which decodes all details.
	TargetStates(run uint64, yield func(target uint32, machine string, state model.TargetState) bool)
	// FindMachinesByState calls yield with the name of each machine in the given run whose state passes the wanted
	// filter.
	FindMachinesByState(run uint64, wanted func(model.TargetState) bool, yield func(machine string))
	// HistoryStartMillis returns when the job's stored history begins, in Unix milliseconds, or 0 if no runs are
	// stored. If job is empty, the result is for all jobs.
	HistoryStartMillis(job string) int64
	// HasDeletedRuns reports whether any run has ever left the history.
	HasDeletedRuns() bool
	// UnfinishedRuns calls yield for each unfinished run, oldest first.
	UnfinishedRuns(yield func(*model.Run) bool)
	FindTarget(run uint64, machine string) (model.Target, bool)
	// TargetsOf calls yield with the details of each machine in a run. The from argument is the position of the first
	// machine to visit.
	TargetsOf(run uint64, from uint32, yield func(model.Target) bool)

	// Skips returns the job's skipped starts, oldest first. Each record is a series of consecutive skipped starts.
	Skips(job string) []model.Skip
	// LastSkips returns the job's recently skipped starts, oldest first. It returns all records since the time
	// sinceUnix. If there are fewer than minCount, it adds older ones.
	//
	// It is much cheaper than Skips, which may return a month of records.
	LastSkips(job string, sinceUnix int64, minCount int) []model.Skip
	// Resources returns each shared resource, along with the runs that hold its slots or are waiting for one.
	Resources() []model.ResourceUse
	// WaitReason describes what prevents the machines of a run from starting. It returns an empty string if nothing
	// does.
	WaitReason(run uint64) string
	// BlockingRun returns the earlier run that the given run is waiting for, or nil if it is not waiting.
	BlockingRun(run uint64) *model.Run
	// DueRetries returns the numbers of up to limit runs that are due for a retry at nowMillis, earliest first. next is
	// when the earliest remaining retry is due, or 0 if there is none.
	DueRetries(nowMillis int64, limit int) (due []uint64, next int64)
	// PlannedStart looks up a start that a user has planned for a later time. It returns false once that start has
	// become a run.
	PlannedStart(id string) (model.PlannedStart, bool)
	// PlannedStarts returns a job's pending one-time starts, earliest first. An empty job name selects all jobs, even
	// removed ones. The caller may modify the slice.
	PlannedStarts(job string) []model.PlannedStart
	// ScanPlannedStarts calls yield for the pending starts of all jobs, sorted by time and ID. It begins after the
	// given time and ID.
	ScanPlannedStarts(afterMillis int64, afterID string, yield func(model.PlannedStart) bool)
	// HasIdempotencyKey reports whether an earlier request to start a job used the given key.
	HasIdempotencyKey(key string) bool
	// CatchUpMachines returns the machines that missed the given scheduled run and may still run the job late.
	// untilMillis is the deadline for doing so, in Unix milliseconds, or 0 if no late run is possible.
	CatchUpMachines(run *model.Run, nowMillis int64) (machines []string, untilMillis int64)
	// CatchUpEndText returns the reason why a job is no longer waiting for unreachable machines. A job can wait for
	// machines that missed the given run, so that they can run it late. The result is "" if the job is still waiting or
	// never waited.
	CatchUpEndText(run *model.Run, nowMillis int64) string
	// Windows returns the maintenance windows and pauses, including those that ended recently.
	Windows() []model.Window

	// FeedReaders returns the progress of each destination that the cluster's events are delivered to, such as a
	// notification channel.
	FeedReaders() []model.FeedReader
	// Alerts calls yield for each open alert: first those about the cluster, then those about jobs.
	Alerts(yield func(model.JobAlert) bool)
	// RecentAlertEvents returns the recent events that users are notified about, such as the start or end of an alert.
	// The newest event is last. Some of the notifications may not have been delivered yet.
	RecentAlertEvents() []model.Event
	// RunsDeletedEarly returns how many runs were deleted early, to keep the history within the size limits
	// history_targets and output_total.
	RunsDeletedEarly() uint64

	// Token returns the token whose secret has the given hash, even if it is revoked or expired.
	Token(hash model.Digest) (model.Token, bool)
	Tokens() []model.Token
}

// These arguments make the methods of [View] iterate from the beginning.
const (
	fromFirstJob    = ""
	fromNewestRun   = 0
	fromFirstTarget = 0
)

// Node provides read access to the local node.
type Node interface {
	// Read returns the replicated state. If stale is true, it returns the node's local copy and never fails.
	//
	// Otherwise it first waits until that copy includes every write that was acknowledged before the call. If there is
	// no leader, it fails with CodeNoLeader after at most [api.LeaderWait].
	Read(ctx context.Context, stale bool) (View, error)
	// Output opens the stored output of one machine in a run.
	Output(ctx context.Context, ref model.TargetRef) (Output, error)
	// ScanOutput searches all command output that this node stores. It returns how many output files were too damaged
	// to read.
	ScanOutput(ctx context.Context, s *grep.ScanRequest) (unreadable int, err error)
	// Events returns the change feed, the cluster's ordered stream of events.
	Events() Feed
	// LastLeaderContact returns this node's name and what it knows about the leader, without blocking. The result is
	// only for display, and must not be used to make decisions.
	LastLeaderContact() LeaderContact
	// Status returns the node's status without blocking.
	Status(ctx context.Context) NodeStatus
	// JobSource returns where a job is defined in this node's configuration files, such as "file.yaml:12". It returns
	// "" if those files don't contain the definition with the given digest.
	JobSource(job string, definition model.Digest) string
}

// LeaderContact describes a node's last contact with a leader.
type LeaderContact struct {
	NodeName, Leader string        // names of the node and the leader; Leader is empty if unknown
	Age              time.Duration // time since the last contact with a leader
	HadContact       bool          // true if there has been any contact with a leader
	IsMember         bool          // true if the node is a working cluster member; see NodeStatus.NotMemberReason
}

// Feed is one node's copy of the change feed, the cluster's ordered stream of events.
type Feed interface {
	// Events calls yield for each event from number firstSeq on, until yield returns false. It skips events that are no
	// longer stored, and doesn't wait for new ones.
	Events(firstSeq uint64, yield func(model.Event) bool) error
	// Bounds returns the number of the oldest stored event, and the number that the next event will get.
	Bounds() (first, next uint64)
	// Changed returns a channel for waiting on new events. The channel is closed the next time that events may have
	// been added.
	Changed() <-chan struct{}
}

// Output is the stored output of one machine in a run. It can grow until its Final method returns true.
type Output interface {
	// ReadAt implements [io.ReaderAt]. It returns io.EOF at the end of the output stored so far.
	ReadAt(p []byte, off int64) (int, error)
	// Size returns the number of bytes stored so far.
	Size() int64
	// Gaps returns the positions at which bytes are missing, in order.
	Gaps() []model.OutputGap
	// Final reports whether the output is complete, which it normally is once the machine has a result. A machine that
	// was only assumed to be lost is the exception, because it may reconnect and send more output.
	Final() bool
	// Changed returns a channel that is closed when more output is stored or the output becomes final. The channel may
	// also be closed for other reasons.
	Changed() <-chan struct{}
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
	// Diagnostics lists the problems in this node's configuration files. If any of them is an error, the last valid
	// configuration stays active.
	Diagnostics []model.Diagnostic `json:"Problems"`
	// UnmergedDiagnostics is like Diagnostics, but repeats a warning for each job that it applies to. It is empty while
	// a configuration that was pushed through the API overrides the files. It must not be modified.
	UnmergedDiagnostics []model.Diagnostic `json:"UnmergedProblems"`
	// Faults lists what is broken in this process, such as a failing store or a stalled loop. Any fault makes the node
	// unhealthy.
	Faults []string
	// ClusterFaults lists what is wrong outside this process: with the cluster, or with this node's membership in it.
	ClusterFaults []string
	// FailedChecks is described in [api.Status].
	FailedChecks []api.Check
	// RetentionWarnings has warnings about history that is being deleted early, or will be.
	RetentionWarnings []string `json:"Retention"`
	// Overload is a warning that the nodes have too much work, or empty.
	Overload string
	// UnreadyReasons lists reasons why this node should not receive requests yet, in addition to those that the API
	// detects itself.
	UnreadyReasons []string `json:"Unready"`
	// NotMemberReason explains why this node is not a working member of a cluster: it is waiting to join one, or it was
	// removed. It is empty for a working member.
	NotMemberReason string `json:"Forming"`
	// LauncherFault describes what is wrong with the launcher, which starts commands through Salt. It is empty if the
	// launcher works.
	LauncherFault string `json:"Launcher"`
	Feed          api.FeedInfo
	// UploadedBackupParts is as in [api.Status].
	UploadedBackupParts int `json:"RestoredParts"`
}

// findTargetsInState filters a run's machines by state, using the wanted function. It calls yield for each match, until
// yield returns false. It decodes only the matches, so it is much faster than [View.TargetsOf] when few machines match.
func findTargetsInState(
	v View, run uint64, wanted func(model.TargetState) bool, yield func(model.Target) bool,
) {
	var positions []uint32
	v.TargetStates(run, func(position uint32, _ string, state model.TargetState) bool {
		if wanted(state) {
			positions = append(positions, position)
		}
		return true
	})

	// Call TargetsOf once for each range of consecutive positions. The callback removes each position that it visits,
	// and stops TargetsOf at a gap.
	more := true
	for more && len(positions) > 0 {
		v.TargetsOf(run, positions[0], func(t model.Target) bool {
			positions = positions[1:]
			more = yield(t)
			nextIsAdjacent := len(positions) > 0 && positions[0] == t.Ref.Target+1
			return more && nextIsAdjacent
		})
	}
}
