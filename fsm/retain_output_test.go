package fsm

import (
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// startWithOutput starts a run on one machine that prints the given number of bytes and keeps running.
func (h *harness) startWithOutput(job string, bytes int) model.TargetRef {
	h.t.Helper()
	h.now += 1000
	_, launch := h.launchRun(job, h.now/1000, "m")
	h.requestGrant(launch, 0, 1)
	h.report(targetRef(launch, 0), 1, model.Update{Kind: model.UpdateOutput, Seq: 1, Data: make([]byte, bytes)})
	return targetRef(launch, 0)
}

// runWithOutput is like startWithOutput, but the command then exits with code. It returns the run's number.
func (h *harness) runWithOutput(job string, bytes, code int) uint64 {
	h.t.Helper()
	ref := h.startWithOutput(job, bytes)
	h.report(ref, 1, resultUpdate(2, code))
	return ref.Run
}

// assertOutputAfterRetain applies a retention round, and checks that exactly the runs in want still have their output.
func (h *harness) assertOutputAfterRetain(want ...uint64) {
	h.t.Helper()
	runs := h.keptRuns()
	h.apply(&Retain{})
	h.assertKeptRuns(runs...)
	var got []uint64
	for _, num := range runs {
		ref := model.TargetRef{Run: num}
		_, stored := h.store.Output().Stat(outputKeyOf(ref))
		if t := h.target(ref); stored != (t.StoredBytes > 0) ||
			(!stored && (t.LeftOutBytes == 0 || !h.run(num).OutputDropped)) {
			h.t.Fatalf("run %d: output stored = %t, inconsistent with its target %+v", num, stored, t)
		}
		if stored {
			got = append(got, num)
		}
	}
	if !slices.Equal(got, want) {
		h.t.Fatalf("runs %v have output, want %v", got, want)
	}
}

func newHarnessWithOutputTotal(t *testing.T, total int64) *harness {
	h := newHarness(t)
	h.configure(settingsWithLimits(func(s *model.Settings) { s.OutputTotal = total }), testJob("chatty"),
		testJob("flood"), testJob("quiet"))
	return h
}

func TestOutputFloodDoesNotEvictOtherJobs(t *testing.T) {
	h := newHarnessWithOutputTotal(t, 10_000)
	old, newer := h.runWithOutput("quiet", 1000, 0), h.runWithOutput("quiet", 1000, 0)
	flood := h.startWithOutput("flood", 50_000)
	h.assertOutputAfterRetain(old, newer, flood.Run) // the flooding run is still in progress
	h.report(flood, 1, resultUpdate(2, 0))
	h.assertOutputAfterRetain(old, newer)
}

func TestJobsShareOutputTotalFairly(t *testing.T) {
	h := newHarnessWithOutputTotal(t, 10_000)
	quiet := h.runWithOutput("quiet", 500, 0)
	var chatty, flood []uint64
	for range 8 {
		chatty = append(chatty, h.runWithOutput("chatty", 1000, 0))
	}
	h.assertOutputAfterRetain(append([]uint64{quiet}, chatty...)...)
	for range 8 {
		flood = append(flood, h.runWithOutput("flood", 1100, 0))
	}
	h.assertOutputAfterRetain(slices.Concat([]uint64{quiet}, chatty[4:], flood[4:])...)
}

func TestOutputOfLastSuccessIsDeletedLast(t *testing.T) {
	h := newHarnessWithOutputTotal(t, 3500)
	ok := h.runWithOutput("chatty", 1000, 0)
	var failed []uint64
	for range 5 {
		failed = append(failed, h.runWithOutput("chatty", 1000, 1))
	}
	h.assertOutputAfterRetain(ok, failed[3], failed[4])
	nextOK := h.runWithOutput("chatty", 1000, 0)
	h.assertOutputAfterRetain(failed[3], failed[4], nextOK)
}
