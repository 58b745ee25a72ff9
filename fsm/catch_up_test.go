package fsm

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// catchUpHarness is a harness with a job "j" that ignores unreachable machines and catches up for an hour.
type catchUpHarness struct {
	*harness
	job *model.Job
}

func newCatchUpHarness(t *testing.T, change func(*model.Job)) *catchUpHarness {
	h := &catchUpHarness{newHarness(t), testJob("j")}
	h.job.CatchUp = time.Hour
	h.job.MaxUnreachable = model.FullShare
	h.job.Notify = []string{"ops"}
	h.edit(change)
	return h
}

func (h *catchUpHarness) edit(change func(*model.Job)) {
	if change != nil {
		change(h.job)
	}
	h.configure(model.DefaultSettings(), h.job)
}

// runScheduled runs the next tick to its end. Machine "up" exits with code, and the other machines are unreachable.
func (h *catchUpHarness) runScheduled(code int, unreachable ...string) *model.Run {
	h.t.Helper()
	h.now += 1000
	num := h.claim("j", h.now/1000).Run
	cmd := &SetTargets{Run: num, ListID: "1", Last: true, Machines: append([]string{"up"}, unreachable...)}
	for i := range unreachable {
		cmd.DownIndexes = append(cmd.DownIndexes, i+1)
	}
	mustAccept(h.t, h.applyAsLeader(cmd))
	h.endTargets(h.launchNext(num), code)
	return h.run(num)
}

// catchUp reports the machines as back, and returns the new run, or nil if none was created.
func (h *catchUpHarness) catchUp(machines ...string) *model.Run {
	h.t.Helper()
	last := h.store.state.LastRun
	mustAccept(h.t, h.applyAsLeader(&CatchUp{Job: "j", Machines: machines}))
	if h.store.state.LastRun == last {
		return nil
	}
	return h.run(last + 1)
}

// finish runs r on its named machines, with one element of codes for each.
func (h *catchUpHarness) finish(r *model.Run, codes ...int) *model.Run {
	h.t.Helper()
	h.endTargets(h.launchNext(h.resolveTo(r.Num, r.Machines...)), codes...)
	return h.run(r.Num)
}

func (h *catchUpHarness) startOn(machines ...string) *model.Run {
	h.t.Helper()
	h.now += 1000
	result := h.apply(&StartRun{Request: model.StartRequest{
		Job: "j", IdempotencyKey: formatRunID("j", h.now), Machines: machines,
	}})
	mustAccept(h.t, result)
	return h.run(result.(RunStarted).Run)
}

// assertCandidates checks which machines the leader would ping now.
func (h *catchUpHarness) assertCandidates(want ...string) {
	h.t.Helper()
	var got []string
	h.store.View().CatchUpCandidates(h.now, func(_ string, machines []string) { got = append(got, machines...) })
	if !slices.Equal(got, want) {
		h.t.Fatalf("machines to catch up on = %q, want %q", got, want)
	}
}

func TestCatchUpRunsOnceOnMachinesThatAreBack(t *testing.T) {
	h := newCatchUpHarness(t, nil)
	scheduled := h.runScheduled(1, "a", "b")
	machines, until := h.store.View().CatchUpMachines(scheduled, h.now)
	if !slices.Equal(machines, []string{"a", "b"}) || until != (scheduled.Tick+3600)*1000 {
		t.Fatalf("awaited = %q until %d, want a and b for an hour after the tick", machines, until)
	}

	r := h.catchUp("up", "a", "a", "stranger")
	if r.Cause != model.CauseCatchUp || r.Parent != scheduled.ID || !slices.Equal(r.Machines, []string{"a"}) {
		t.Fatalf("run = %+v, want a catch-up of %s on a alone", r, scheduled.ID)
	}
	if h.catchUp("a", "b") != nil {
		t.Error("a second catch-up run began while the first was unfinished")
	}

	h.finish(r, 1)
	h.assertCandidates("b")
	if h.catchUp("a") != nil {
		t.Error("a repeated proposal started the job again on a machine where it failed")
	}

	h.now = until + 1
	h.assertCandidates()
	if h.catchUp("b") != nil {
		t.Error("the job caught up after its deadline")
	}
}

func TestCatchUpIgnoresLostMachinesAndManualRuns(t *testing.T) {
	h := newCatchUpHarness(t, nil)
	_, launch := h.launchRun("j", t0+1, "lost", "off")
	h.endTargets(launch, asLost, asUnreachable)
	h.assertCandidates("off")
	h.endTargets(h.launchNext(h.resolveTo(h.startManually("j", nil), "other")), asUnreachable)
	h.assertCandidates("off")
}

func TestCatchUpEndsWhenAnotherRunReachesMachine(t *testing.T) {
	t.Run("manual run", func(t *testing.T) {
		h := newCatchUpHarness(t, nil)
		h.runScheduled(0, "a", "b")
		manual := h.startOn("a")
		h.assertCandidates("b")
		h.finish(manual, 1)
		h.assertCandidates("b")
	})
	t.Run("manual run before the scheduled run ends", func(t *testing.T) {
		h := newCatchUpHarness(t, nil)
		_, launch := h.launchRun("j", t0+1, "a", "slow")
		h.endTargets(launch, asUnreachable)
		h.finish(h.startOn("a"), 0)
		h.requestGrant(launch, 1, 2)
		h.report(targetRef(launch, 1), 2, resultUpdate(1, 0))
		h.assertCandidates()
	})
	t.Run("retry", func(t *testing.T) {
		h := newCatchUpHarness(t, func(j *model.Job) { j.MaxUnreachable, j.Retry = 0, model.Retry{Times: 1} })
		_, launch := h.launchRetry(h.runScheduled(0, "a", "b").Num)
		h.assertCandidates()
		h.endTargets(launch, 1, asUnreachable)
		h.assertCandidates("b")
	})
	t.Run("next scheduled run", func(t *testing.T) {
		h := newCatchUpHarness(t, nil)
		h.runScheduled(0, "a", "b")
		_, launch := h.launchRun("j", h.now/1000+1, "a", "c")
		h.assertCandidates()
		h.endTargets(launch, 0, asUnreachable)
		h.assertCandidates("c")
	})
}

func TestRetryWaitsForCatchUpAndSkipsItsMachines(t *testing.T) {
	for _, allowOverlap := range []bool{false, true} {
		h := newCatchUpHarness(t, func(j *model.Job) {
			j.MaxUnreachable = 0
			j.Retry = model.Retry{Times: 1}
			j.AllowOverlap = allowOverlap
		})
		scheduled := h.runScheduled(0, "a", "b")
		catchUp := h.catchUp("a")
		h.applyAsLeader(&RetryRuns{Runs: []uint64{scheduled.Num}})
		if attempt := h.run(scheduled.Num).Attempt; attempt.RetryMillis <= h.now ||
			len(h.store.View().RecentAlertEvents()) > 0 {
			t.Errorf("overlap %t: attempt = %+v, want a postponed retry and no alert", allowOverlap, attempt)
		}
		h.finish(catchUp, 0)
		h.now += retryPostponementMillis
		if retry, _ := h.launchRetry(scheduled.Num); !slices.Equal(retry.Machines, []string{"b"}) {
			t.Errorf("overlap %t: the retry is on %q, want b", allowOverlap, retry.Machines)
		}
	}
}

func TestRetryOfScheduledRunKeepsFailureOfCatchUp(t *testing.T) {
	h := newCatchUpHarness(t, func(j *model.Job) { j.Retry = model.Retry{Times: 1} })
	scheduled := h.runScheduled(1, "a")
	catchUp := h.finish(h.catchUp("a"), 1)
	_, launch := h.launchRetry(scheduled.Num)
	h.endTargets(launch, 0)
	_, launch = h.launchRetry(catchUp.Num)
	h.endTargets(launch, 1)
	if status, _ := h.store.View().Job("j"); !slices.Equal(status.FailsOn, []string{"a"}) {
		t.Errorf("the job fails on %q, want a", status.FailsOn)
	}
}

func TestDependentJobStartsOnceDespiteFailedCatchUp(t *testing.T) {
	h := newCatchUpHarness(t, nil)
	h.job.Retry = model.Retry{Times: 1}
	next := testJob("next")
	next.After = "j"
	h.configure(model.DefaultSettings(), h.job, next)
	scheduled := h.runScheduled(1, "a")
	catchUp := h.finish(h.catchUp("a"), 1)
	for _, failed := range []*model.Run{scheduled, catchUp} {
		_, launch := h.launchRetry(failed.Num)
		h.endTargets(launch, 0)
		if starts := len(h.parentRunIDs("next")) + len(h.store.View().Skips("next")); starts != 1 {
			t.Errorf("after the retry of %s: next was triggered %d times, want 1", failed.Cause, starts)
		}
	}
}

func TestRetryOfFailedLaunchSkipsMachinesThatCaughtUp(t *testing.T) {
	for _, c := range []struct{ caughtUp, want []string }{{[]string{"a"}, []string{"b"}}, {[]string{"a", "b"}, nil}} {
		h := newCatchUpHarness(t, func(j *model.Job) { j.Retry = model.Retry{Times: 1} })
		h.runScheduled(0, "a", "b")
		h.finish(h.startOn("up"), 1) // keeps the job failing, so that no recovery cancels the retry
		failed := h.catchUp("a", "b")
		h.applyAsLeader(&EndRun{Run: failed.Num, State: model.RunLaunchFailed})
		h.finish(h.catchUp(c.caughtUp...), make([]int, len(c.caughtUp))...)
		next := h.applyAsLeader(&RetryRuns{Runs: []uint64{failed.Num}}).(RetryRunsResult).Runs[0]
		if (next != 0) != (c.want != nil) || (next != 0 && !slices.Equal(h.run(next).Machines, c.want)) {
			t.Errorf("after catching up on %q, the retry is run %d, want one on %q", c.caughtUp, next, c.want)
		}
	}
}

func TestMachineIsRetriedOnceAfterCatchUpFailedToStart(t *testing.T) {
	failLaunch := func(h *catchUpHarness) {
		h.applyAsLeader(&EndRun{Run: h.catchUp("a").Num, State: model.RunLaunchFailed})
	}
	failWrapper := func(h *catchUpHarness) {
		launch := h.launchNext(h.resolveTo(h.catchUp("a").Num, "a"))
		end := model.TargetEnd{Target: launch.Targets[0], From: model.Launched, State: model.NotStarted}
		h.applyAsLeader(&EndTargets{Run: launch.Run, Ends: []model.TargetEnd{end}})
	}
	cases := []struct {
		name     string
		catchUps []func(*catchUpHarness)
	}{
		{"launch fails", []func(*catchUpHarness){failLaunch}},
		{"wrapper does not start", []func(*catchUpHarness){failWrapper}},
		{"two catch-up runs fail", []func(*catchUpHarness){failLaunch, failWrapper}},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			h := newCatchUpHarness(t, func(j *model.Job) {
				j.MaxUnreachable = 0
				j.Retry = model.Retry{Times: 1}
			})
			h.runScheduled(0, "a", "b")
			for _, fail := range c.catchUps {
				fail(h)
			}

			var ranOn []string
			due, _ := h.store.View().DueRetries(h.now, 9)
			for _, num := range due {
				if next := h.applyAsLeader(&RetryRuns{Runs: []uint64{num}}).(RetryRunsResult).Runs[0]; next != 0 {
					retry := h.run(next)
					h.finish(retry, make([]int, len(retry.Machines))...)
					ranOn = append(ranOn, retry.Machines...)
				}
			}

			slices.Sort(ranOn)
			if !slices.Equal(ranOn, []string{"a", "b"}) {
				t.Errorf("the retries ran on %q, want a and b once each", ranOn)
			}
			if status := h.jobStatus("j"); len(status.FailsOn) > 0 || status.LastSuccessMillis == 0 {
				t.Errorf("the job fails on %q, last success at %d; want a success",
					status.FailsOn, status.LastSuccessMillis)
			}
			h.assertCandidates()
		})
	}
}

func TestScheduledRunWithoutMachinesKeepsAwaitedMachines(t *testing.T) {
	h := newCatchUpHarness(t, func(j *model.Job) { j.Retry = model.Retry{Times: 1} })
	h.runScheduled(0, "a")
	h.now += 1000
	failed := h.claim("j", h.now/1000).Run
	h.applyAsLeader(&EndRun{Run: failed, State: model.RunLaunchFailed})
	h.assertCandidates("a")
	retry := h.applyAsLeader(&RetryRuns{Runs: []uint64{failed}}).(RetryRunsResult).Runs[0]
	h.endTargets(h.launchNext(h.resolveTo(retry, "a", "b")), 0, asUnreachable)
	if r := h.catchUp("a", "b"); r.Parent != h.run(failed).ID || !slices.Equal(r.Machines, []string{"b"}) {
		t.Errorf("run = %+v, want a catch-up of the retried run on b", r)
	}
}

func TestCatchUpWaitsForRunsOfJobWithBatchesOrQueue(t *testing.T) {
	for name, change := range map[string]func(*model.Job){
		"batch_size": func(j *model.Job) { j.Batch.Size = 1 },
		"replace":    func(j *model.Job) { j.OverlapAction = model.QueueReplace },
	} {
		t.Run(name, func(t *testing.T) {
			h := newCatchUpHarness(t, change)
			h.runScheduled(0, "a")
			manual := h.startOn("up")
			h.assertCandidates()
			h.finish(manual, 0)
			h.assertCandidates("a")
		})
	}
}

func TestKillEndsCatchUp(t *testing.T) {
	t.Run("unfinished scheduled run", func(t *testing.T) {
		h := newCatchUpHarness(t, nil)
		r, launch := h.launchRun("j", t0+1, "a", "up")
		h.endTargets(launch, asUnreachable)
		mustAccept(t, h.apply(&Kill{Run: r.Num}))
		h.assertCandidates()
	})
	t.Run("finished scheduled run", func(t *testing.T) {
		h := newCatchUpHarness(t, nil)
		r := h.runScheduled(0, "a")
		mustAccept(t, h.apply(&Kill{Run: r.Num}))
		h.assertCandidates()
		if state := h.run(r.Num).State; state != model.RunOK {
			t.Errorf("the finished run became %s, want ok", state)
		}
	})
	t.Run("catch-up run", func(t *testing.T) {
		h := newCatchUpHarness(t, nil)
		h.runScheduled(0, "a", "b")
		mustAccept(t, h.apply(&Kill{Run: h.catchUp("a").Num}))
		h.assertCandidates()
	})
	t.Run("but not of another run", func(t *testing.T) {
		h := newCatchUpHarness(t, nil)
		h.runScheduled(0, "a")
		mustAccept(t, h.apply(&Kill{Run: h.startOn("up").Num}))
		h.assertCandidates("a")
	})
}

func TestCatchUpEndText(t *testing.T) {
	tests := []struct {
		want string
		end  func(h *catchUpHarness, r *model.Run)
	}{
		{"", func(*catchUpHarness, *model.Run) {}},
		{" killed j_", func(h *catchUpHarness, r *model.Run) { h.apply(&Kill{Run: r.Num}) }},
		{"2 machines did not start within 1h", func(h *catchUpHarness, _ *model.Run) { h.now += 3601_000 }},
		{"a later scheduled run", func(h *catchUpHarness, _ *model.Run) { h.runScheduled(0) }},
		{"covered all", func(h *catchUpHarness, _ *model.Run) {
			h.finish(h.catchUp("a", "b"), 0, 0)
		}},
		{"stop_after_failures", func(h *catchUpHarness, _ *model.Run) { h.finish(h.catchUp("a"), 1) }},
		{"an edit removed catch_up", func(h *catchUpHarness, _ *model.Run) {
			h.edit(func(j *model.Job) { j.CatchUp = 0 })
		}},
		{"the job was removed", func(h *catchUpHarness, _ *model.Run) {
			h.configure(model.DefaultSettings(), testJob("other"))
			h.edit(nil)
			h.assertCandidates()
		}},
		{"restored", func(h *catchUpHarness, _ *model.Run) {
			h.restore("r", h.takeBackup(false))
		}},
		{"2 machines stayed unreachable", func(h *catchUpHarness, _ *model.Run) {
			for range maxCatchUpTries {
				h.finish(h.catchUp("a", "b"), asUnreachable, asUnreachable)
			}
		}},
	}

	for _, test := range tests {
		t.Run(test.want, func(t *testing.T) {
			h := newCatchUpHarness(t, func(j *model.Job) { j.Batch.Size, j.StopAfterFailures.Machines = 5, 1 })
			r := h.runScheduled(0, "a", "b")

			test.end(h, r)

			got := h.store.View().CatchUpEndText(r, h.now)
			if !strings.Contains(got, test.want) || (test.want == "" && got != "") {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}

func TestCatchUpRunThatWaitsForResourceEndsWithTheWait(t *testing.T) {
	for _, end := range []string{"nothing", "kill", "edit"} {
		h := newCatchUpHarness(t, nil)
		settings := model.DefaultSettings()
		settings.Resources = map[string]model.Resource{"db": {Slots: 1}}
		scheduled := h.runScheduled(0, "a")
		h.job.Uses = []string{"db"}
		h.configure(settings, h.job)
		queued := h.resolveTo(h.catchUp("a").Num, "a")
		switch end {
		case "kill":
			mustAccept(t, h.apply(&Kill{Run: scheduled.Num}))
		case "edit":
			h.job.CatchUp = 0
			h.configure(settings, h.job)
		}

		h.applyAsLeader(&LaunchBatch{Run: queued})
		if r := h.run(queued); (r.State == model.RunNoTargets) != (end != "nothing") {
			t.Errorf("%s: the run is %s (%s), want it dropped only if the wait has ended", end, r.State, r.Text)
		}
	}
}

func TestStopAfterFailuresEndsCatchUp(t *testing.T) {
	limit := func(n int) func(*model.Job) {
		return func(j *model.Job) { j.Batch.Size, j.StopAfterFailures.Machines = 5, n }
	}
	h := newCatchUpHarness(t, limit(1))
	h.runScheduled(1, "a")
	h.assertCandidates()

	h = newCatchUpHarness(t, limit(1))
	h.edit(func(j *model.Job) { j.MaxUnreachable, j.Retry = 0, model.Retry{Times: 1} })
	retry := h.applyAsLeader(&RetryRuns{Runs: []uint64{h.runScheduled(0, "a", "b").Num}}).(RetryRunsResult).Runs[0]
	h.endTargets(h.launchNext(h.resolveTo(retry, "a", "b")), 1, asUnreachable)
	h.assertCandidates()

	// The failures of the scheduled run and of all catch-up runs add up.
	h = newCatchUpHarness(t, limit(3))
	h.runScheduled(1, "a", "b", "c")
	h.finish(h.catchUp("a"), 1)
	h.finish(h.catchUp("b"), asUnreachable)
	h.assertCandidates("b", "c")
	h.finish(h.catchUp("b"), 1)
	h.assertCandidates()
}

func TestMaintenanceAndPausePostponeCatchUp(t *testing.T) {
	for _, w := range []model.Window{
		{Scope: model.ScopeAll},
		{Scope: model.ScopeJob, Name: "j", Pause: true},
		{Scope: model.ScopeMachine, Name: "a"},
	} {
		h := newCatchUpHarness(t, nil)
		h.runScheduled(0, "a")
		mustAccept(t, h.apply(&SetWindow{Window: w}))
		if h.catchUp("a") != nil {
			t.Errorf("the job caught up during %+v", w)
		}
		mustAccept(t, h.apply(&LiftWindow{Scope: w.Scope, Name: w.Name, Pause: w.Pause}))
		h.now++
		h.assertCandidates("a")
	}
}

func TestMachineThatIsUnreachableAgainStaysAwaited(t *testing.T) {
	h := newCatchUpHarness(t, nil)
	scheduled := h.runScheduled(0, "a", "b")
	if r := h.finish(h.catchUp("a", "b"), asUnreachable, 0); r.State != model.RunOK {
		t.Errorf("the run is %s: %s, want ok", r.State, r.Text)
	}
	for range maxCatchUpTries - 1 {
		h.assertCandidates("a")
		if r := h.finish(h.catchUp("a"), asUnreachable); r.State != model.RunNoTargets {
			t.Fatalf("the run is %s: %s, want no-targets", r.State, r.Text)
		}
	}
	h.assertCandidates()
	mustReject(t, h.apply(&Kill{Run: scheduled.Num}), model.CodeConflict) // there is no wait left to end
	if status, _ := h.store.View().Job("j"); status.FailureStreak != 0 || len(h.store.View().RecentAlertEvents()) > 0 {
		t.Errorf("the job has %d failures and alerts %+v, want none", status.FailureStreak,
			h.store.View().RecentAlertEvents())
	}
}

func TestCatchUpForgetsMachinesThatNoLongerMatch(t *testing.T) {
	h := newCatchUpHarness(t, nil)
	h.runScheduled(0, "a", "b", "c")
	r := h.catchUp("a", "b")
	h.endTargets(h.launchNext(h.resolveTo(r.Num, "a")), 0)
	h.applyAsLeader(&EndRun{Run: h.catchUp("c").Num, State: model.RunNoTargets})
	h.assertCandidates()
	if state := h.run(r.Num).State; state != model.RunOK || len(h.store.View().RecentAlertEvents()) > 0 {
		t.Errorf("the run is %s with alerts %+v, want ok and none", state, h.store.View().RecentAlertEvents())
	}
}

func TestCatchUpMakesFailingJobRecover(t *testing.T) {
	h := newCatchUpHarness(t, func(j *model.Job) { j.MaxUnreachable = 0 })
	h.runScheduled(0, "a")
	h.finish(h.catchUp("a"), 0)
	if events := h.store.View().RecentAlertEvents(); len(events) != 2 || events[1].Type != model.EventAlertEnded {
		t.Errorf("alert events = %+v, want one that is raised and ended", events)
	}
}

func TestCatchUpFollowsEditedJob(t *testing.T) {
	h := newCatchUpHarness(t, nil)
	h.runScheduled(0, "a", "b")
	h.now += 2 * 3600_000
	h.edit(func(j *model.Job) { j.CatchUp, j.Command = 3*time.Hour, "new" })
	r := h.catchUp("a")
	if def, _ := h.store.View().Definition(r.Digest); def.Command != "new" {
		t.Errorf("the catch-up run has the command %q, want the current one", def.Command)
	}
	h.finish(r, 0)
	h.edit(func(j *model.Job) { j.CatchUp = 0 })
	h.edit(func(j *model.Job) { j.CatchUp = 3 * time.Hour })
	h.assertCandidates()
}

func TestAwaitedMachinesSurviveSnapshotButNotRestore(t *testing.T) {
	h := newCatchUpHarness(t, nil)
	h.runScheduled(0, "a")
	loaded, _, err := readSnapshot(bytes.NewReader(snapshotBytes(t, h.store)), eagerPacking)
	if err != nil || len(loaded.machinesAwaitingCatchUp("j")) != 1 {
		t.Fatalf("load the snapshot: %v, or it lacks the awaited machine", err)
	}
	mustAccept(t, h.restore("r", h.takeBackup(false)))
	mustAccept(t, h.apply(&LiftWindow{Scope: model.ScopeAll}))
	h.now++
	h.assertCandidates()
}

func TestRetentionKeepsRunWhileItsMachinesAreAwaited(t *testing.T) {
	h := newCatchUpHarness(t, nil)
	h.job.CatchUp = 3 * time.Hour
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryRuns, s.HistoryDelay = 1, 0 }), h.job)
	scheduled := h.runScheduled(0, "a")
	manual := h.resolveTo(h.startManually("j", nil), "up")
	h.endTargets(h.launchNext(manual), 0)
	h.now += 2 * 3600_000
	h.apply(&Retain{})
	h.assertKeptRuns(scheduled.Num, manual)
	mustAccept(t, h.apply(&Kill{Run: scheduled.Num}))
	h.apply(&Retain{})
	h.assertKeptRuns(manual)
}

// The leader asks for the candidates all the time, so the answer must not come from the packed history.
func TestCatchUpOutlivesItsScheduledRun(t *testing.T) {
	h := newCatchUpHarness(t, nil)
	scheduled, _ := h.store.state.runs.Get(h.runScheduled(0, "a").Num)
	(&applier{s: h.store.state, effects: (*outputAndFeedWriter)(h.store)}).dropRun(scheduled)
	h.store.view = nil
	h.assertCandidates("a")
}
