package fsm

import (
	"math"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// Reasons of refusals of reports.
const (
	reportUnknown  = "unknown run"
	reportStranger = "not the winner"
)

func (c *Report) apply(a *applier) any {
	a.gaps = nil
	for i := range c.Reports {
		a.report(&c.Reports[i])
	}
	// Answers tell of the state after the whole command, so that they are the same when it comes again.
	out := Reported{Answers: make([]saltpeter.ReportResponse, len(c.Reports))}
	for i := range c.Reports {
		out.Answers[i] = a.answer(&c.Reports[i])
	}
	return out
}

func (a *applier) report(rep *saltpeter.Report) {
	if a.refuses(rep) != "" {
		return
	}
	r, i := a.s.mutRun(rep.Ref.Run), rep.Ref.Target
	for k := range rep.Updates {
		if r.at(i).has(flagDone) {
			break
		}
		a.word(r, i, &rep.Updates[k])
	}
	a.finishIfDone(r)
}

// refuses says why a report is not taken, empty if it is. With the final word the winner's nonce is forgotten: whoever
// reports then is told that all is in the replicated state.
func (a *applier) refuses(rep *saltpeter.Report) string {
	r, ok := a.s.runs.Get(rep.Ref.Run)
	if !ok || rep.Ref.Target >= r.size() {
		return reportUnknown
	}
	if t := r.at(rep.Ref.Target); !t.has(flagDone) && (t.nonce == nil || *t.nonce != rep.Nonce) {
		return reportStranger
	}
	return ""
}

func (a *applier) answer(rep *saltpeter.Report) saltpeter.ReportResponse {
	ans := saltpeter.ReportResponse{Ref: rep.Ref, Refused: a.refuses(rep)}
	if ans.Refused != "" {
		return ans
	}
	r, _ := a.s.runs.Get(rep.Ref.Run)
	t := r.at(rep.Ref.Target)
	ans.Next = t.NextSeq
	ans.Done = t.has(flagDone)
	ans.Started = t.Started != 0
	ans.Kill = t.has(flagKilling)
	return ans
}

// word takes one word of the winner. What comes out of order is passed over: the answer names the number expected.
func (a *applier) word(r *run, i uint32, w *saltpeter.Update) {
	switch w.Kind {
	case saltpeter.UpdateStarted:
		a.started(r, i)
	case saltpeter.UpdateOutput, saltpeter.UpdateSkip:
		if a.inOrder(r, i, w) && takeable(w) {
			a.started(r, i)
			a.output(r, i, w)
		}
	case saltpeter.UpdateResult:
		if a.inOrder(r, i, w) {
			a.started(r, i)
			r.mutAt(i).NextSeq++
			a.confirmed(r, i, resultEnding(w))
		}
	case saltpeter.UpdateDeclined:
		a.declined(r, i, w)
	case saltpeter.UpdateRemark:
		r.mutAt(i).Text = w.Text
		a.touch(r.Num)
	case saltpeter.UpdateSoftTimeout: // wrappers repeat it after a break
		if r.at(i).has(flagSoft) {
			return
		}
		r.mutAt(i).Flags |= flagSoft
		a.targetEvent(r, i, saltpeter.Event{Type: saltpeter.EventSoftTimeout, Text: w.Text})
	}
}

// inOrder reports whether a numbered word is the next one.
func (a *applier) inOrder(r *run, i uint32, w *saltpeter.Update) bool {
	ref := saltpeter.TargetRef{Run: r.Num, Target: i}
	next := r.at(i).NextSeq
	if w.Seq > next {
		if a.gaps == nil {
			a.gaps = make(map[saltpeter.TargetRef]bool)
		}
		a.gaps[ref] = true
	}
	return w.Seq == next && !a.gaps[ref]
}

// started takes the word that the command runs. After an assumed outcome it means that the winner is back.
func (a *applier) started(r *run, i uint32) {
	t := r.at(i)
	switch {
	case t.State == saltpeter.Granted:
		t = a.move(r, i, saltpeter.Started)
		t.Started = a.env.Millis
	case t.State.Final() && t.has(flagAssumed) && !t.has(flagBack):
		t = r.mutAt(i)
		if t.Started == 0 {
			t.Started = a.env.Millis
		}
		a.setBack(r, t, true)
	}
}

// takeable reports whether a numbered piece of output is one that the store can hold.
func takeable(w *saltpeter.Update) bool {
	return w.Seq < saltpeter.MaxSeq && w.Covers <= saltpeter.MaxCovers && w.Skipped <= saltpeter.MaxSkipped && len(w.Data) <= outlog.MaxData
}

// output stores a numbered piece of output. Beyond bounds that an honest wrapper never reaches, its bytes are only counted.
func (a *applier) output(r *run, i uint32, w *saltpeter.Update) {
	t, job := r.mutAt(i), a.s.definition(r.Digest).job
	f := outlog.Frame{Seq: w.Seq, Kind: outlog.Data, AtMillis: w.AtMillis, Data: w.Data}
	few := !a.s.follows(CodeRules2) || w.Seq <= mostPieces(job)
	switch {
	case w.Kind == saltpeter.UpdateSkip:
		// It stands for Covers numbers and is stored under the last of them.
		f = outlog.Frame{Seq: w.Seq + max(w.Covers, 1) - 1, Kind: outlog.Skip, AtMillis: w.AtMillis, Skipped: w.Skipped}
	case !few || t.Stored+uint64(len(w.Data)) > MostStored(job):
		f = outlog.Frame{Seq: w.Seq, Kind: outlog.Skip, AtMillis: w.AtMillis, Skipped: uint64(len(w.Data))}
	}
	if few {
		a.storeOutput(r, t, i, &f)
	}
	t.LeftOut += f.Skipped
	t.NextSeq = f.Seq + 1
	a.changed.Words = append(a.changed.Words, saltpeter.TargetRef{Run: r.Num, Target: i})
}

func (a *applier) storeOutput(r *run, t *target, i uint32, f *outlog.Frame) {
	key := outlog.Key{Run: r.storedAs(), Target: i}
	a.out.appendOutput(key, *f)
	before := r.takes()
	t.Stored += uint64(len(f.Data))
	r.stored += uint64(len(f.Data))
	if a.s.follows(CodeRules2) {
		r.Framing += uint64(outlog.Overhead(key, f))
	}
	a.s.countOutput(r, before)
}

func resultEnding(w *saltpeter.Update) ending {
	e := ending{text: w.Text, done: true,
		code: min(max(w.Code, math.MinInt32), math.MaxInt32), signal: min(max(w.Signal, 0), math.MaxUint8)}
	switch {
	case w.Cause == saltpeter.EndKill:
		e.state = saltpeter.Killed
	case w.Cause == saltpeter.EndTimeout:
		e.state = saltpeter.TimedOut
	case w.Code == 0:
		e.state = saltpeter.OK
	default:
		e.state = saltpeter.Failed
	}
	return e
}

// declined takes the winner's word that the command was not and will not be executed. It counts from Granted, and in the
// place of an assumed 253 of a target that never started.
func (a *applier) declined(r *run, i uint32, w *saltpeter.Update) {
	t := r.at(i)
	if t.Started != 0 {
		return
	}
	e := ending{state: saltpeter.NotStarted, text: w.Text, done: true}
	switch {
	case w.Cause == saltpeter.EndKill:
		e.state = saltpeter.Killed
	case w.Cause == saltpeter.EndUnmatched && a.s.follows(CodeRules2):
		e.state = saltpeter.Unmatched
	}
	a.confirmed(r, i, e)
}

// confirmed writes the winner's own outcome: the first, or in the place of an assumed one.
func (a *applier) confirmed(r *run, i uint32, e ending) {
	t := r.at(i)
	switch {
	case !t.State.Final():
		a.end(r, i, e)
	case t.has(flagAssumed):
		a.replace(r, i, e)
	}
}
