package fsm

import (
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/outlog"
	"github.com/syscollective/saltpeter/internal/plain"
)

// outputAndFeedSink lets commands write to two places outside the replicated state: the output store (outlog.Store) and
// the change feed (outlog.Feed). Writes are idempotent. A failed write halts the state machine.
type outputAndFeedSink interface {
	appendOutput(key outlog.Key, f outlog.Frame)
	dropOutput(run uint64)
	dropKey(key outlog.Key)
	compactOutput(from, to uint64)
	// markSegmentsLost declares storage segments as lost. They belong to the change feed if the feed argument is true,
	// and otherwise to the output store.
	markSegmentsLost(feed bool, lost []outlog.SegmentInfo)
	appendEvent(seq uint64, encoded []byte, limit int64)
	trimFeed(limit int64)
	// halt halts the Store on an entry that only a newer version can apply.
	halt(err error)
	// reportProgress signals that a slow command is still making progress.
	reportProgress()
}

// applier applies the commands of one log entry. Only raft's goroutine uses it.
type applier struct {
	s       *state
	env     *Envelope
	term    uint64 // raft term of the entry
	effects outputAndFeedSink
	// seqGaps holds the targets whose updates in the current Report command skipped a sequence number. All later
	// numbered updates for those targets are ignored, so that repeating the command can't accept updates that were
	// rejected the first time.
	seqGaps map[saltpeter.TargetRef]bool
	// catchingUp holds the jobs whose missed ticks the current ClaimRuns command is catching up on. This is tracked per
	// job rather than per claim, because the last ticks of a backlog may be recent enough to be claimed as on time.
	catchingUp map[string]bool
	// changingEpoch is true while unfinished runs are being ended after a restore or recovery. Those runs trigger no
	// alerts, retries or dependent jobs.
	changingEpoch bool
	// usageChanged is true if a resource slot was acquired, released or queued for. See wakeFleetResourceQueues.
	usageChanged bool
	// changed collects what the entry changed. It is passed to Options.Changed after the entry is applied.
	changed Change
}

// Change describes what one log entry changed.
type Change struct {
	Index uint64
	Runs  []uint64              // runs that were created, or whose state or targets changed; may contain duplicates
	Plan  bool                  // jobs, settings or high-water marks changed, other than through claims
	Kills []saltpeter.TargetRef // granted or started targets that must be killed
	Words []saltpeter.TargetRef // targets with new output; may contain duplicates
	Epoch bool                  // a new epoch began, so anything known about targets outside the state is obsolete
	Empty bool                  // the entry was a barrier with no commands, and changed nothing
	Whole bool                  // a snapshot replaced the whole state, so any run may have changed
}

// checkLeaderTerm rejects a command that was proposed in one raft term but committed in another. This keeps a former
// leader from starting anything (guarantee G7 in docs/promises.md).
func (a *applier) checkLeaderTerm() *Refusal {
	if a.env.Term != 0 && a.env.Term != a.term {
		return &Refusal{
			Code:    saltpeter.CodeNoLeader,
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
	a.changed.Runs = append(runs, run)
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
func (a *applier) emitEvent(e saltpeter.Event) saltpeter.Event {
	e.Request = a.env.Request
	for _, text := range []*string{&e.Text, &e.Machine, &e.Actor, &e.Job, &e.Group, &e.Run, &e.Request} {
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

func (a *applier) emitRunEvent(r *run, e saltpeter.Event) {
	e.Job = r.Job
	e.Group = r.Group
	e.Run = r.ID
	e.Ref.Run = r.Num
	a.emitEvent(e)
}

func (a *applier) emitTargetEvent(r *run, i uint32, e saltpeter.Event) {
	e.Ref.Target = i
	e.Machine = r.targetAt(i).machine.Value()
	a.emitRunEvent(r, e)
}

func newRefusal(code saltpeter.ErrorCode, format string, args ...any) *Refusal {
	return &Refusal{Code: code, Message: fmt.Sprintf(format, args...)}
}

func (r *Refusal) withHint(format string, args ...any) *Refusal {
	r.Hint = fmt.Sprintf(format, args...)
	return r
}

// formatCommandHint returns the command line "spctl <command> <name>", to suggest to the user when a request is
// refused.
func (s *state) formatCommandHint(command, name string) string {
	if !s.rulesActive(CodeRules5) {
		return "spctl " + command + " " + name
	}
	return plain.SpctlCommand(command, name)
}
