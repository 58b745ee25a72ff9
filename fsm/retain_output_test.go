package fsm

import (
	"slices"
	"testing"

	"github.com/syscollective/saltpeter"
)

// printing begins a run on one machine that prints so many bytes.
func (w *world) printing(job string, bytes int) saltpeter.TargetRef {
	w.t.Helper()
	w.now += 1000
	_, l := w.running(job, w.now/1000, "m")
	w.ask(l, 0, 1)
	w.say(refOf(l, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: 1, Data: make([]byte, bytes)})
	return refOf(l, 0)
}

func (w *world) printed(job string, bytes, code int) uint64 {
	w.t.Helper()
	ref := w.printing(job, bytes)
	w.say(ref, 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 2, Code: code})
	return ref.Run
}

// wantOutput runs retention, and checks which runs still have their output.
func (w *world) wantOutput(want ...uint64) {
	w.t.Helper()
	runs := w.kept()
	w.do(&Retain{})
	w.wantKept(runs...)
	var got []uint64
	for _, num := range runs {
		ref := saltpeter.TargetRef{Run: num}
		_, stored := w.m.Output().Stat(outKey(ref))
		if t := w.target(ref); stored != (t.Stored > 0) || !stored && (t.LeftOut == 0 || !w.run(num).OutputDropped) {
			w.t.Fatalf("the store has output of run %d: %t; its target is %+v", num, stored, t)
		}
		if stored {
			got = append(got, num)
		}
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("runs %v have output, want %v", got, want)
	}
}

func outputWorld(t *testing.T, total int64) *world {
	w := newWorld(t)
	w.do(&Rules4{})
	w.config(limits(func(s *saltpeter.Settings) { s.OutputTotal = total }), testJob("chatty"), testJob("flood"), testJob("quiet"))
	return w
}

func TestAFloodCostsOtherJobsNoOutput(t *testing.T) {
	w := outputWorld(t, 10_000)
	old, newer := w.printed("quiet", 1000, 0), w.printed("quiet", 1000, 0)
	flood := w.printing("flood", 50_000)
	w.wantOutput(old, newer, flood.Run) // it still runs
	w.say(flood, 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 2})
	w.wantOutput(old, newer)
}

func TestJobsShareTheRoomForOutput(t *testing.T) {
	w := outputWorld(t, 10_000)
	quiet := w.printed("quiet", 500, 0)
	var chatty, flood []uint64
	for range 8 {
		chatty = append(chatty, w.printed("chatty", 1000, 0))
	}
	w.wantOutput(append([]uint64{quiet}, chatty...)...)
	for range 8 {
		flood = append(flood, w.printed("flood", 1100, 0))
	}
	w.wantOutput(slices.Concat([]uint64{quiet}, chatty[4:], flood[4:])...)
}

func TestTheOutputOfTheLastSuccessGoesLast(t *testing.T) {
	w := outputWorld(t, 3500)
	ok := w.printed("chatty", 1000, 0)
	var failed []uint64
	for range 5 {
		failed = append(failed, w.printed("chatty", 1000, 1))
	}
	w.wantOutput(ok, failed[3], failed[4])
	again := w.printed("chatty", 1000, 0)
	w.wantOutput(failed[3], failed[4], again)
}
