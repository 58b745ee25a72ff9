package summary

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/grep"
)

// View is what the API reads of the replicated record: one immutable state of it.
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
	// Definition gives what a run executes, also where the job has changed since.
	Definition(d saltpeter.Digest) (*saltpeter.Job, bool)
	Run(num uint64) (*saltpeter.Run, bool)
	RunByID(id string) (*saltpeter.Run, bool)
	Runs(before uint64, yield func(*saltpeter.Run) bool)
	RunsOfJob(job string, before uint64, yield func(*saltpeter.Run) bool)
	// FindRuns gives the runs that pass a filter, newest first; if the filter names a machine, each with that machine's target.
	FindRuns(f saltpeter.RunFilter, yield func(*saltpeter.Run, *saltpeter.Target) bool)
	// Outcomes gives the position, machine and state of each target of a run, much faster than TargetsOf.
	Outcomes(run uint64, yield func(target uint32, machine string, state saltpeter.TargetState) bool)
	// FindOutcomes gives the machines of a run that are in a wanted state.
	FindOutcomes(run uint64, wanted func(saltpeter.TargetState) bool, take func(machine string))
	// HistoryFrom gives when the history of a job begins, or for the empty name the whole history, in ms; 0 if no run is kept.
	HistoryFrom(job string) int64
	Unfinished(yield func(*saltpeter.Run) bool)
	FindTarget(run uint64, machine string) (saltpeter.Target, bool)
	TargetsOf(run uint64, from uint32, yield func(saltpeter.Target) bool)
	Skips(job string) []saltpeter.Skip
	// LastSkips gives those that ended at a tick or later, and at least the last few. It is much cheaper than a month of them.
	LastSkips(job string, since int64, few int) []saltpeter.Skip
	// Resources tells who holds places of the resources and who waits for them; WaitsFor what keeps machines of a run from starting, empty for nothing.
	Resources() []saltpeter.ResourceUse
	WaitsFor(run uint64) string
	Windows() []saltpeter.Window
	// Readers tells how far the events were brought to other places.
	Readers() []saltpeter.Reader
	// Alerts gives what people were told of and what is not over, first about the cluster, then about jobs; Told what they were or are to be
	// told last, the newest last.
	Alerts(yield func(saltpeter.JobAlert) bool)
	Told() []saltpeter.Event
	// DroppedEarly counts the runs that were dropped early, because history_targets or output_total was exceeded.
	DroppedEarly() uint64
	// Token finds a token by the hash of its secret, also one that was revoked or has expired; Tokens gives them all.
	Token(hash saltpeter.Digest) (saltpeter.Token, bool)
	Tokens() []saltpeter.Token
}

// Node is what is read of the node.
type Node interface {
	// Read gives the replicated state: after a barrier, so that it holds every write acknowledged before the call, or, when stale
	// is asked for, as it is on this node. Only the former fails, with CodeNoLeader after LeaderWait at the latest.
	Read(ctx context.Context, stale bool) (View, error)
	// Output opens the stored output of a target.
	Output(ctx context.Context, ref saltpeter.TargetRef) (Output, error)
	// Scan searches all output that this node stores, and counts the files of it that are damaged.
	Scan(ctx context.Context, s *grep.Scan) (unreadable int, err error)
	// Events gives the change feed.
	Events() Feed
	// Contact tells who answers and who leads, as this node knows at once. Nothing may be decided on it.
	Contact() Contact
	// Status tells how the node is. It does not wait for anything.
	Status(ctx context.Context) NodeStatus
	// Source tells where a job stands in this node's own files, "file.yaml:12"; empty if they don't have that definition.
	Source(job string, definition saltpeter.Digest) string
}

// Contact is what a node knows of its leader.
type Contact struct {
	Name, Leader string        // names of the node and of the leader; empty if none is known
	Age          time.Duration // of the last contact with a leader
	Known        bool          // there was one
	Working      bool          // the node is a working member of its cluster: see Forming of NodeStatus
}

// Feed is the change feed as it is on one node.
type Feed interface {
	// Events gives the events from number from on, in order, as they are at the time of the call, until yield returns
	// false. It begins with the oldest that is there.
	Events(from uint64, yield func(saltpeter.Event) bool) error
	// Bounds gives the number of the oldest event that is there, and the number that the next one will have.
	Bounds() (first, next uint64)
	// Moved gives a channel that is closed when there may be more than at the time of the call.
	Moved() <-chan struct{}
}

// Output is the stored output of one target, growing until it is final.
type Output interface {
	// ReadAt reads as io.ReaderAt does; io.EOF is the end of what is stored by now.
	ReadAt(p []byte, off int64) (int, error)
	// Size gives the bytes that are stored by now.
	Size() int64
	// Gaps lists where bytes were left out, in order.
	Gaps() []saltpeter.Gap
	// Final reports whether nothing more will come: the target has its outcome, and its winner is not back.
	Final() bool
	// More gives a channel that is closed when more is stored or the output has become final. It may be closed for
	// other reasons too.
	More() <-chan struct{}
}

// NodeStatus is how a node sees itself and its cluster.
type NodeStatus struct {
	Name    string
	ID      string
	Version string
	Role    string // "leader", "follower", "candidate"
	Leader  string // name of the leader, empty if none is known
	Term    uint64
	Commit  uint64 // newest index known to be committed
	Applied uint64
	Started time.Time
	Members []api.Member
	// Problems are those of the configuration files on this node; with an error among them the last good configuration stays
	// active.
	Problems []saltpeter.Problem
	// Faults say what is broken in this process: a store that fails, a loop that stands still. With any, it is unhealthy.
	Faults []string
	// ClusterFaults say what is wrong with its cluster, or its place there, and is no fault of this process.
	ClusterFaults []string
	// Retention warns of history that is, or will be, deleted early.
	Retention []string
	// Unready say why this node should not be sent requests yet, beside what the API sees by itself.
	Unready []string
	// Forming says why this node is no working member of a cluster: it waits, or was removed. Empty is well.
	Forming string
	// Launcher says how the launcher is: empty is well.
	Launcher string
	Feed     api.FeedInfo
}
