package fsm

import (
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// effects is the one thing outside the state that apply writes: the store of output and the change feed. Both ignore
// what they have already (outlog.Store, outlog.Feed). An error of theirs halts the store.
type effects interface {
	appendOutput(key outlog.Key, f outlog.Frame)
	dropOutput(run uint64)
	dropKey(key outlog.Key)
	compact(from, to uint64)
	lose(feed bool, lost []outlog.SegmentInfo)
	appendEvent(seq uint64, encoded []byte, limit int64)
	trimFeed(limit int64)
	// halt halts the store at what this program can't apply and a newer one can.
	halt(err error)
	// working says that a command that takes long goes on.
	working()
}

// applier applies the commands of one entry. It is used by raft's goroutine alone.
type applier struct {
	s    *state
	env  *Envelope
	term uint64 // of the entry
	out  effects
	// gaps holds the targets for which this Report skipped a number. Their later numbered words are ignored: otherwise the same
	// command, applied again, would take words that it refused the first time.
	gaps map[saltpeter.TargetRef]bool
	// late has the jobs of which this ClaimRuns claims ticks of a gap: those at its end may be young enough to count as in time.
	late map[string]bool
	// restored says that runs end because another epoch begins: nothing follows from that.
	restored bool
	// usageChanged says that a resource was taken, returned or queued for; see wakeFleetLines.
	usageChanged bool
	// changed says what a reader may want to look at again; given to the Store's subscriber after the entry.
	changed Change
}

// Change says what an entry changed.
type Change struct {
	Index uint64
	Runs  []uint64              // runs that were created, or whose state or targets changed; may repeat
	Plan  bool                  // jobs, settings or marks changed otherwise than by claims
	Kills []saltpeter.TargetRef // granted or started targets that are to be killed
	Words []saltpeter.TargetRef // targets with new output or words; may repeat
	Epoch bool                  // a new epoch began: what was known of targets by others than the replicated state means nothing now
	Empty bool                  // the entry held no command: it was a barrier, and nothing is different
	Whole bool                  // a snapshot has taken the place of the whole state: any run may be another one
}

// stale reports whether the command was planned by a leadership other than the one that committed it (G7).
func (a *applier) stale() *Refusal {
	if a.env.Term != 0 && a.env.Term != a.term {
		return &Refusal{Code: saltpeter.CodeNoLeader, Message: fmt.Sprintf("planned in term %d, committed in term %d", a.env.Term, a.term)}
	}
	return nil
}

func (a *applier) touch(run uint64) {
	if n := len(a.changed.Runs); n == 0 || a.changed.Runs[n-1] != run {
		a.changed.Runs = append(a.changed.Runs, run)
	}
}

// maxEventText bounds the texts of an event, in bytes.
const maxEventText = 8 << 10

// eventText makes a text fit for an event: readers of the feed are promised UTF-8 of a bounded length.
func eventText(s string) string {
	if len(s) > maxEventText {
		s = s[:maxEventText]
	}
	return strings.ToValidUTF8(s, "\uFFFD")
}

// event appends to the change feed, and gives the event as it is there.
func (a *applier) event(e saltpeter.Event) saltpeter.Event {
	e.Request = a.env.Request
	for _, text := range []*string{&e.Text, &e.Machine, &e.Actor, &e.Job, &e.Group, &e.Run, &e.Request} {
		*text = eventText(*text)
	}
	e.Seq = a.s.FeedNext
	e.Millis = a.env.Millis
	b, err := encMode.Marshal(e)
	if err != nil { // an Event holds nothing that CBOR can't encode
		return e
	}
	a.out.appendEvent(e.Seq, b, a.s.activeLimits.Feed)
	a.s.FeedNext++
	return e
}

func (a *applier) runEvent(r *run, e saltpeter.Event) {
	e.Job, e.Group, e.Run = r.Job, r.Group, r.ID
	e.Ref.Run = r.Num
	a.event(e)
}

func (a *applier) targetEvent(r *run, i uint32, e saltpeter.Event) {
	e.Ref.Target = i
	e.Machine = r.at(i).machine.Value()
	a.runEvent(r, e)
}

func refuse(code saltpeter.ErrorCode, format string, args ...any) *Refusal {
	return &Refusal{Code: code, Message: fmt.Sprintf(format, args...)}
}

func (r *Refusal) hint(format string, args ...any) *Refusal {
	r.Hint = fmt.Sprintf(format, args...)
	return r
}
