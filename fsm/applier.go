package fsm

import (
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// effects is everything that applying a command writes outside the state: the output store and the change feed. Both
// ignore data that they already have (see outlog.Store and outlog.Feed). An error from either one halts the Store.
type effects interface {
	appendOutput(key outlog.Key, f outlog.Frame)
	dropOutput(run uint64)
	dropKey(key outlog.Key)
	compact(from, to uint64)
	// markSegmentsLost declares segments of the output store, or of the change feed if feed is true, as lost.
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
	effects effects
	// seqGaps holds the targets for which the current Report skipped a sequence number. Their later numbered updates
	// are ignored. Otherwise, applying the same command again would accept updates that it rejected the first time.
	seqGaps map[saltpeter.TargetRef]bool
	// catchingUp holds the jobs for which the current ClaimRuns catches up on missed ticks. It is tracked per job,
	// because the last ticks of such a gap may be recent enough to be claimed as on time.
	catchingUp map[string]bool
	// changingEpoch is true while runs are ended because a new epoch begins. Those runs trigger no alerts, retries or
	// dependent jobs.
	changingEpoch bool
	// usageChanged is true if a resource slot was acquired, released or queued for. See wakeFleetQueues.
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

// checkTerm rejects a command that a leader planned in one term but that was committed in another. This keeps a former
// leader from starting anything (G7 in docs/promises.md).
func (a *applier) checkTerm() *Refusal {
	if a.env.Term != 0 && a.env.Term != a.term {
		return &Refusal{
			Code:    saltpeter.CodeNoLeader,
			Message: fmt.Sprintf("planned in term %d, committed in term %d", a.env.Term, a.term),
		}
	}
	return nil
}

// markChanged adds a run to the entry's Change, so that subscribers such as the leader check it again.
func (a *applier) markChanged(run uint64) {
	if n := len(a.changed.Runs); n == 0 || a.changed.Runs[n-1] != run {
		a.changed.Runs = append(a.changed.Runs, run)
	}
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
	b, err := encMode.Marshal(e)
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

func reject(code saltpeter.ErrorCode, format string, args ...any) *Refusal {
	return &Refusal{Code: code, Message: fmt.Sprintf(format, args...)}
}

func (r *Refusal) withHint(format string, args ...any) *Refusal {
	r.Hint = fmt.Sprintf(format, args...)
	return r
}
