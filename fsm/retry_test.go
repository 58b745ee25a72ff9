package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// retryingJob returns a job "j" that is retried up to the given number of times, five minutes after each failure.
func retryingJob(times int) *model.Job {
	j := testJob("j")
	j.Retry = model.Retry{Times: times, Delay: 5 * time.Minute}
	return j
}

// These values replace an exit code in endTargets, for a target that reports no result.
const (
	asUnreachable = -1
	asLost        = -2
)

// endTargets ends the first targets of a launch, one for each element of codes. An element is an exit code,
// asUnreachable or asLost. Target i uses nonce i+1.
func (h *harness) endTargets(launch *model.Launch, codes ...int) {
	h.t.Helper()
	for i, code := range codes {
		if code == asUnreachable {
			h.applyAsLeader(&EndTargets{
				Run: launch.Run,
				Ends: []model.TargetEnd{
					{Target: launch.Targets[i], From: model.Launched, State: model.Unreachable},
				},
			})
			continue
		}
		h.requestGrant(launch, i, byte(i+1))
		if code == asLost {
			h.applyAsLeader(&EndTargets{
				Run: launch.Run,
				Ends: []model.TargetEnd{
					{Target: launch.Targets[i], From: model.Granted, State: model.Lost},
				},
			})
			continue
		}
		h.report(targetRef(launch, i), byte(i+1), resultUpdate(1, code))
	}
}

// launchRetry starts the retry of a run, and launches it on the machines that the retry names.
func (h *harness) launchRetry(num uint64) (*model.Run, *model.Launch) {
	h.t.Helper()
	next := h.applyAsLeader(&RetryRuns{Runs: []uint64{num}}).(RetryRunsResult).Runs[0]
	if next == 0 {
		h.t.Fatalf("run %d was not retried: %+v", num, h.run(num).Attempt)
	}
	mustAccept(h.t, h.applyAsLeader(&SetTargets{Run: next, ListID: "1", Last: true, Machines: h.run(next).Machines}))
	return h.run(next), h.applyAsLeader(&LaunchBatch{Run: next}).(BatchLaunched).Launch
}

func TestRetryRunsOnFailedMachines(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), retryingJob(2))

	_, launch := h.launchRun("j", t0+1, "a", "b", "c", "d")
	h.endTargets(launch, 0, 3, asUnreachable, asLost)
	first := h.run(launch.Run)
	due := h.now + 300_000
	if a := first.Attempt; first.State != model.RunFailed || a == nil || a.RetryMillis != due ||
		h.jobStatus("j").StatusRun != nil {
		t.Fatalf("run is %s, attempt = %+v, LastEnd = %+v; want failed, a pending retry and nil",
			first.State, a, h.jobStatus("j").StatusRun)
	}
	if got, next := h.store.View().DueRetries(due-1, 9); len(got) != 0 || next != due {
		t.Errorf("Retries = %v, next at %d; want none due before the retry time", got, next)
	}

	h.now = due - 1
	if got := h.applyAsLeader(&RetryRuns{Runs: []uint64{launch.Run}}).(RetryRunsResult); got.Runs[0] != 0 ||
		h.run(launch.Run).Attempt.RetryMillis != due {
		t.Fatalf("early RetryRuns = %+v, want no run and the retry still pending", got)
	}

	h.now = due
	second, secondLaunch := h.launchRetry(launch.Run)
	if !slices.Equal(second.Machines, []string{"b", "c"}) || second.Parent != first.ID || second.Cause != "retry" ||
		second.IdempotencyKey != "retry 1 of "+first.ID || second.Tick != 0 {
		t.Fatalf("retry = %+v, want retry 1 of the first run on b and c", second)
	}

	repeated := h.applyAsLeader(&RetryRuns{Runs: []uint64{launch.Run, 77}}).(RetryRunsResult)
	if !slices.Equal(repeated.Runs, []uint64{second.Num, 0}) || h.store.View().s.runs.Len() != 2 {
		t.Fatalf("repeated RetryRuns = %+v, want the same retry and no new run", repeated)
	}

	h.endTargets(secondLaunch, 0, 1)
	h.now += 300_000
	third, thirdLaunch := h.launchRetry(second.Num)
	if !slices.Equal(third.Machines, []string{"c"}) {
		t.Fatalf("second retry = %+v, want only machine c", third)
	}

	h.endTargets(thirdLaunch, 0)
	if got := h.run(third.Num); got.State != model.RunFailed || got.Text != "3 of 4 machines ok, after 2 retries" ||
		got.HasRetry() {
		t.Fatalf("with a lost machine: run is %s (%s), attempt %+v; want failed and no retry",
			got.State, got.Text, got.Attempt)
	}

	// The lost machine reports a late success.
	h.report(targetRef(launch, 3), 4, resultUpdate(1, 0))
	if got := h.run(third.Num); got.State != model.RunOK || got.Text != "4 of 4 machines ok, after 2 retries" ||
		h.jobStatus("j").StatusRun.Num != third.Num {
		t.Fatalf("after the late result: run is %s (%s), want 4 of 4 machines ok", got.State, got.Text)
	}

	var ends []int64
	for _, e := range h.events() {
		if e.Type == model.EventRunFinished {
			ends = append(ends, e.RetryMillis)
		}
	}
	if len(ends) != 3 || ends[0] != due || ends[1] == 0 || ends[2] != 0 {
		t.Errorf("retry times in the events = %v, want them set for the first two of three runs", ends)
	}
}

// A machine with an assumed result is retried only if the job sets retry.lost, and so accepts that the command may run
// twice.
func TestRetryOfLostMachinesIsOptIn(t *testing.T) {
	for _, retryLost := range []bool{false, true} {
		h := newHarness(t)
		j := retryingJob(1)
		j.Retry.IncludesLost = retryLost
		h.configure(model.DefaultSettings(), j)

		_, launch := h.launchRun("j", t0+1, "a", "b")
		h.endTargets(launch, asLost, asLost)
		if got := h.run(launch.Run); got.HasRetry() != retryLost {
			t.Fatalf("retry lost = %v: attempt = %+v, want a retry only if opted in", retryLost, got.Attempt)
		}

		if !retryLost {
			continue
		}

		// Machine b reconnects, and is still running the command.
		h.report(targetRef(launch, 1), 2, model.Update{Kind: model.UpdateStarted})
		h.now += 300_000
		next, _ := h.launchRetry(launch.Run)
		if !slices.Equal(next.Machines, []string{"a"}) {
			t.Errorf("retry machines = %v, want [a]", next.Machines)
		}
	}
}

func TestPendingRetryIsDropped(t *testing.T) {
	window := func(win model.Window) func(*harness, *model.Launch) {
		return func(h *harness, _ *model.Launch) { h.apply(&SetWindow{Window: win}) }
	}

	tests := []struct {
		reason      string
		cancelRetry func(h *harness, launch *model.Launch)
	}{
		{"the next start came first: j_", func(h *harness, _ *model.Launch) {
			h.now += 60_000
			h.claim("j", h.now/1000)
		}},
		{"another start came first: j_", func(h *harness, _ *model.Launch) {
			h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}})
		}},
		{"maintenance of all by tester", window(model.Window{Scope: model.ScopeAll})},
		{`pause of job "j" by tester`, window(model.Window{Scope: model.ScopeJob, Name: "j", Pause: true})},
		{"killed by tester", func(h *harness, launch *model.Launch) {
			mustAccept(h.t, h.apply(&Kill{Run: launch.Run}))
			mustAccept(h.t, h.apply(&Kill{Run: launch.Run}))
		}},
		{"the job was removed", func(h *harness, _ *model.Launch) {
			h.configure(model.DefaultSettings(), testJob("other"))
		}},
		{"no retries are left", func(h *harness, _ *model.Launch) {
			h.configure(model.DefaultSettings(), testJob("j"))
		}},
		{restoredText, func(h *harness, _ *model.Launch) {
			h.apply(&BeginEpoch{Epoch: 9, Reason: "r"})
		}},
		{"a late result made the run succeed", func(h *harness, launch *model.Launch) {
			h.report(targetRef(launch, 0), 1, resultUpdate(1, 0))
		}},
	}

	for _, test := range tests {
		t.Run(test.reason, func(t *testing.T) {
			h := newHarness(t)
			j := retryingJob(1)
			codes := []int{1}
			if test.reason == "a late result made the run succeed" {
				codes[0], j.Retry.IncludesLost = asLost, true
			}
			h.configure(model.DefaultSettings(), j)
			_, launch := h.launchRun("j", t0+1, "a")
			h.endTargets(launch, codes...)

			test.cancelRetry(h, launch)
			runs := h.store.View().s.runs.Len()
			h.now += 300_000
			if got := h.applyAsLeader(&RetryRuns{Runs: []uint64{launch.Run}}).(RetryRunsResult); got.Runs[0] != 0 ||
				h.store.View().s.runs.Len() != runs {
				t.Fatalf("RetryRuns = %+v, want no new run", got)
			}
			if got := h.run(launch.Run); got.HasRetry() || !strings.HasPrefix(got.Attempt.DropReason, test.reason) {
				t.Errorf("attempt = %+v, want the retry dropped with its reason", got.Attempt)
			}

			all := h.events()
			i := slices.IndexFunc(all, func(e model.Event) bool { return e.Type == model.EventRetryDropped })
			state := h.run(launch.Run).State.String()
			if i < 0 || all[i].State != state || !strings.HasPrefix(all[i].Text, test.reason) {
				t.Errorf("no event has the run's state and the drop reason (index %d in %+v)", i, all)
			}
		})
	}
}

// No retry is planned for a run that ends after the next run has begun, or for a run that a user killed.
func TestNoRetryForSupersededOrKilledRun(t *testing.T) {
	h := newHarness(t)
	j := retryingJob(1)
	j.AllowOverlap = true
	h.configure(model.DefaultSettings(), j)
	_, launch := h.launchRun("j", t0+1, "a")
	second, secondLaunch := h.launchRun("j", t0+2, "a")
	h.endTargets(launch, 1)
	if got := h.run(launch.Run).Attempt; got == nil || got.RetryMillis != 0 ||
		got.DropReason != "the next start came first: "+second.ID {
		t.Errorf("attempt = %+v, want the retry dropped in favor of the next start", got)
	}
	h.apply(&Kill{Run: secondLaunch.Run})
	if got := h.run(secondLaunch.Run); got.State != model.RunKilled || got.HasRetry() {
		t.Errorf("run is %s with attempt %+v, want killed and no retry", got.State, got.Attempt)
	}
}

// A new leader finds pending retries even if it loaded its state from a snapshot. Retention does not delete a run that
// awaits a retry.
func TestPendingRetrySurvivesSnapshotAndRetention(t *testing.T) {
	h := newHarness(t)
	j := retryingJob(1)
	j.Retry.Delay = 7 * 24 * time.Hour
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryAge, s.HistoryTargets = time.Hour, 1 }), j,
		testJob("other"))
	_, launch := h.launchRun("j", t0+1, "a")
	h.endTargets(launch, 1)
	h.runToEnd("other", 0)
	h.now += 6 * 24 * hourMillis
	h.apply(&Retain{})
	if s, _, err := readSnapshot(strings.NewReader(string(snapshotBytes(t, h.store))), eagerPacking); err != nil {
		t.Fatal(err)
	} else if due, _ := (&View{s}).DueRetries(h.now+2*24*hourMillis, 9); !slices.Equal(due, []uint64{launch.Run}) {
		t.Errorf("due retries = %v, want only the failed run", due)
	}
}

// The success threshold applies to the machines of all attempts together, not only to those of the retry.
func TestRetryOutcomeIncludesEarlierAttempts(t *testing.T) {
	h := newHarness(t)
	j := retryingJob(1)
	j.MinSuccess = 7500
	h.configure(model.DefaultSettings(), j)
	_, launch := h.launchRun("j", t0+1, "a", "b", "c", "d")
	h.endTargets(launch, 0, 0, 1, 1)
	h.now += 300_000
	next, secondLaunch := h.launchRetry(launch.Run)
	h.endTargets(secondLaunch, 0, 1)
	if got := h.run(next.Num); got.State != model.RunOK || got.Text != "3 of 4 machines ok, after a retry" {
		t.Errorf("run is %s (%s), want ok with 3 of 4 machines after a retry", got.State, got.Text)
	}
}

// A run that failed before it had any targets is retried for the whole job.
func TestFailedLaunchIsRetried(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), retryingJob(1))
	h.now += 1000
	num := h.claim("j", h.now/1000).Run
	h.applyAsLeader(&EndRun{Run: num, State: model.RunLaunchFailed, Text: "no master"})
	h.now += 300_000
	next := h.applyAsLeader(&RetryRuns{Runs: []uint64{num}}).(RetryRunsResult).Runs[0]
	if next == 0 || h.run(next).Machines != nil || !h.run(next).Attempt.OriginalCoveredAll {
		t.Fatalf("attempt = %+v, want a retry of the whole run", h.run(num).Attempt)
	}
	h.applyAsLeader(&EndRun{Run: next, State: model.RunLaunchFailed, Text: "no master"})
	if got := h.run(next); got.HasRetry() || h.jobStatus("j").StatusRun.Num != next {
		t.Errorf("run = %+v, want no further retry and the run as the job's LastEnd", got)
	}
}
