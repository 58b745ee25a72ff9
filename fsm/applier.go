package fsm

import (
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// outputAndFeedSink lets commands write to two places outside the replicated state: the output store (outlog.Store) and
// the change feed (outlog.Feed). Writes are idempotent. A failed write halts the state machine.
type outputAndFeedSink interface {
	// appendOutput stores one frame of a command's output.
	appendOutput(key outlog.Key, f outlog.Frame)
	// dropOutput deletes all output of a run.
	dropOutput(run uint64)
	// dropKey deletes the output that is stored under one key.
	dropKey(key outlog.Key)
	// compactOutput merges the output store's segment files in the given range into one file.
	compactOutput(from, to uint64)
	// markSegmentsLost records that the given segment files are gone from every node. The feed argument is true for
	// files of the change feed, and false for files of the output store.
	markSegmentsLost(feed bool, lost []outlog.SegmentInfo)
	// appendEvent adds an event to the change feed, and trims the feed to limit bytes.
	appendEvent(seq uint64, encoded []byte, limit int64)
	// trimFeed deletes the oldest events until the change feed fits in limit bytes.
	trimFeed(limit int64)
	// halt stops the state machine with the given error. It is used when applying a command requires a newer version of
	// Saltpeter.
	halt(err error)
	// reportProgress signals that a slow command is still making progress.
	reportProgress()
}

// applier applies the commands of one log entry. Only raft's goroutine uses it.
type applier struct {
	s   *state
	env *Envelope // the current command's metadata, such as its time and actor
	// term is the raft term of the log entry.
	term    uint64
	effects outputAndFeedSink
	// seqGaps holds the targets for which the current Report command is missing an update. The command ignores their
	// later numbered updates. Otherwise a repeat of the command could accept an update that was rejected the first
	// time.
	seqGaps map[model.TargetRef]bool
	// jobsWithBacklog holds the jobs for which the current ClaimRuns command has claimed an overdue scheduled time. The
	// whole job is marked, because the last claims of a backlog may be recent enough to look punctual.
	jobsWithBacklog map[string]bool
	// changingEpoch is true while unfinished runs are being ended after a restore or recovery. Those runs trigger no
	// alerts, retries or dependent jobs.
	changingEpoch bool
	// usageChanged is true if a run has acquired, released or queued for a slot of a shared resource. See
	// wakeFleetResourceQueues.
	usageChanged bool
	// isCheckpoint is true if the entry has a Checkpoint command.
	isCheckpoint bool
	// changedJobs lists the jobs to settle after the current command.
	changedJobs []changedJob
	// changed collects what the entry changed. It is passed to Options.OnChange after the entry is applied.
	changed Change
}

// Change describes what one log entry changed.
type Change struct {
	// Index is the position of the entry in the log.
	Index uint64
	// Runs lists the runs that were created, or whose state or targets changed. It may contain duplicates.
	Runs []uint64
	// NeedsReplan is true if the leader must plan its schedule again. The jobs or settings have changed, or a command
	// other than ClaimRuns has moved a job's position in its schedule.
	NeedsReplan bool
	// Kills lists the targets whose commands may be running and must be killed.
	Kills []model.TargetRef
	// NewOutput lists the targets that have new output. It may contain duplicates.
	NewOutput []model.TargetRef
	// NewEpoch is true if the cluster was restored or recovered. Subscribers must then forget what they know about
	// targets.
	NewEpoch bool
	// IsBarrier is true if the entry had no commands (a barrier), and so changed nothing.
	IsBarrier bool
	// StateReplaced is true if a snapshot replaced the whole state, so any run may have changed.
	StateReplaced bool
	// Checkpoint is the state after the entry if that has a [Checkpoint] command, and otherwise nil.
	Checkpoint *View
}

// checkLeaderTerm rejects a leader's decision that was proposed in one raft term but committed in another. This keeps a
// former leader from starting anything (guarantee G7 in docs/promises.md).
func (a *applier) checkLeaderTerm(cmd Command) *Refusal {
	// Term is 0 in commands that the leader did not plan, such as a user's request.
	if a.env.Term == 0 || a.env.Term == a.term {
		return nil
	}
	switch cmd.(type) {
	case *ApplyConfig, *CatchUp, *ClaimRuns, *EndRun, *EndTargets, *ExecuteBatch, *ForgetNode, *LaunchBatch,
		*LoseSegments, *MaintainFiles, *MarkLate, *MoveReader, *PackOutput, *PullMarks, *ReportProblems,
		*RetryRuns, *SetAlerts, *SetLaunchKey, *SetTargets, *SetVoters, *StartPlanned:
		return &Refusal{
			Code:    model.CodeNoLeader,
			Message: fmt.Sprintf("planned in term %d, committed in term %d", a.env.Term, a.term),
		}
	}
	return nil
}

// markRunChanged records that the current log entry changed a run. Subscribers, such as the leader's scheduler, then
// check the run again.
func (a *applier) markRunChanged(run uint64) {
	runs := a.changed.Runs
	if len(runs) > 0 && runs[len(runs)-1] == run {
		return // the run was just marked
	}
	a.changed.Runs = append(a.changed.Runs, run)
}

// maxEventTextBytes is the maximum length of each text field of an event.
const maxEventTextBytes = 8 << 10

// sanitizeEventText truncates s and makes it valid UTF-8. Readers of the change feed rely on both.
func sanitizeEventText(s string) string {
	if len(s) > maxEventTextBytes {
		s = s[:maxEventTextBytes]
	}
	return strings.ToValidUTF8(s, "\uFFFD")
}

// emitEvent appends e to the change feed and returns the event as it was stored.
func (a *applier) emitEvent(e model.Event) model.Event {
	e.RequestID = a.env.RequestID
	for _, text := range []*string{&e.Text, &e.Machine, &e.Actor, &e.Job, &e.Group, &e.Run, &e.RequestID} {
		*text = sanitizeEventText(*text)
	}
	e.Seq = a.s.FeedNext
	e.Millis = a.env.Millis

	b, err := cborEncoder.Marshal(e)
	if err != nil { // cannot happen: CBOR can encode every field of an Event
		return e
	}
	a.effects.appendEvent(e.Seq, b, a.s.activeLimits.Feed)
	a.s.FeedNext++
	return e
}

func (a *applier) emitRunEvent(r *run, e model.Event) {
	e.Job = r.Job
	e.Group = r.Group
	e.Run = r.ID
	e.Ref.Run = r.Num
	a.emitEvent(e)
}

func (a *applier) emitTargetEvent(r *run, i uint32, e model.Event) {
	e.Ref.Target = i
	e.Machine = r.targetAt(i).machineName()
	a.emitRunEvent(r, e)
}

func newRefusal(code model.ErrorCode, format string, args ...any) *Refusal {
	return &Refusal{Code: code, Message: fmt.Sprintf(format, args...)}
}

func (r *Refusal) withHint(format string, args ...any) *Refusal {
	r.Hint = fmt.Sprintf(format, args...)
	return r
}

// formatCommandHint returns the command line "spctl <command> <name>", to suggest to the user when a request is
// refused.
func (s *state) formatCommandHint(command, name string) string {
	// Clusters that haven't activated Rules5 use the name exactly as it is.
	if !s.rulesActive(usesRevisedWording) {
		return "spctl " + command + " " + name
	}
	return plain.SpctlCommand(command, name)
}
