package fsm

import (
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// newHarnessWithQueuedRun returns a harness in which job "j" is running on machine a, and a second run is queued behind
// it. queue is the job's OverlapAction setting.
func newHarnessWithQueuedRun(t *testing.T, queue string) (h *harness, launch *model.Launch, second uint64) {
	h = newHarness(t)
	j := testJob("j")
	j.OverlapAction = queue
	j.Notify = []string{"ops"}
	j.Retry = model.Retry{Times: 1}
	h.configure(model.DefaultSettings(), j)
	_, launch = h.launchRun("j", t0+1, "a")
	h.requestGrant(launch, 0, 1)
	h.now += 1000
	res := h.claim("j", t0+2)
	if queue == model.QueueReplace { // a run replaces others once it knows its machines
		h.resolveTo(res.Run, "a")
	}
	if r := h.run(res.Run); r.State != model.RunClaimed || r.Tick != t0+2 || h.store.View().BlockingRun(r.Num) == nil {
		t.Fatalf("run = %+v, want it claimed for t0+2 and held", r)
	}
	return h, launch, res.Run
}

func TestQueueHoldsOneRun(t *testing.T) {
	h, launch, second := newHarnessWithQueuedRun(t, model.QueueWait)
	h.now += 1000
	if third := h.claim("j", t0+3); third.Skip != model.SkipOverlap {
		t.Fatalf("third claim = %+v, want SkipOverlap", third)
	}
	mustReject(t, h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}}), model.CodeConflict)
	mustReject(t, h.applyAsLeader(&SetTargets{Run: second, ListID: "1", Last: true, Machines: []string{"a"}}),
		model.CodeConflict)

	changed := testJob("j")
	changed.OverlapAction, changed.Command = model.QueueWait, "another"
	h.configure(model.DefaultSettings(), changed)
	h.endTargets(launch, 0)
	r := h.run(second)
	if def, _ := h.store.View().Definition(r.Digest); h.store.View().BlockingRun(second) != nil || r.Tick != t0+2 ||
		def.Command != "another" {
		t.Errorf("second run = %+v with command %q, want it released with the edited command", r, def.Command)
	}
	mustAccept(t, h.applyAsLeader(&SetTargets{Run: second, ListID: "1", Last: true, Machines: []string{"a"}}))
}

// If the job may no longer start when a queued run's turn comes, the run ends without counting as a failure.
func TestQueuedRunEndsIfJobCannotStart(t *testing.T) {
	for name, blockJob := range map[string]func(h *harness){
		"maintenance": func(h *harness) {
			h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeJob, Name: "j", FromMillis: h.now}})
		},
		"deleted": func(h *harness) { h.configure(model.DefaultSettings(), testJob("other")) },
	} {
		h, launch, second := newHarnessWithQueuedRun(t, model.QueueWait)
		blockJob(h)
		h.endTargets(launch, 0)
		if r := h.run(second); r.State != model.RunNoTargets || r.Text == "" ||
			h.store.state.mutableJob("j").FailureStreak != 0 {
			t.Errorf("%s: run is %s with %q, streak %d; want no-targets with a reason and streak 0",
				name, r.State, r.Text, h.store.state.mutableJob("j").FailureStreak)
		}
	}
}

// A replaced run is killed and counts as a failure, so that users notice a job that never finishes. The new run waits
// until the old one has ended.
func TestQueueReplaceKillsPreviousRun(t *testing.T) {
	h, launch, second := newHarnessWithQueuedRun(t, model.QueueReplace)
	first := h.run(launch.Run)
	if !strings.Contains(first.KilledBy, h.run(second).ID) || first.State.Final() ||
		h.store.View().BlockingRun(second) == nil {
		t.Fatalf("first run = %+v, want it being killed by the second, which is held", first)
	}
	h.report(targetRef(launch, 0), 1, model.Update{
		Kind: model.UpdateResult, Seq: 1, Code: 143, Cause: model.EndKill,
	})
	if got := h.run(launch.Run); got.State != model.RunKilled || h.store.state.mutableJob("j").FailureStreak != 1 ||
		(got.Attempt != nil && got.Attempt.RetryMillis != 0) {
		t.Errorf("run is %s, streak %d, attempt %+v; want killed, 1 and no retry",
			got.State, h.store.state.mutableJob("j").FailureStreak, got.Attempt)
	}
	if h.store.View().BlockingRun(second) != nil || h.run(second).State != model.RunClaimed {
		t.Error("the second run is still held or no longer claimed")
	}
}

// start_within also applies to retries, so no attempt starts after the deadline.
func TestNoRetryAfterStartWithin(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	j.StartWithin, j.Retry = time.Minute, model.Retry{Times: 5, Delay: 50 * time.Second}
	h.configure(model.DefaultSettings(), j)

	_, launch := h.launchRun("j", t0+1, "a")
	if deadline, reason := h.store.View().StartDeadline(launch.Run); deadline != (t0+61)*1000 ||
		!strings.Contains(reason, "1m") {
		t.Errorf("StartBy = %d, %s; want t0+61 and a reason naming 1m", deadline, reason)
	}

	h.endTargets(launch, 1)
	first := h.run(launch.Run)
	if first.Attempt == nil || first.Attempt.RetryMillis == 0 {
		t.Fatalf("attempt = %+v, want a retry scheduled", first.Attempt)
	}

	h.now = first.Attempt.RetryMillis
	h.applyAsLeader(&RetryRuns{Runs: []uint64{launch.Run}})
	retry, ok := h.store.View().RunByID(h.run(launch.Run).Attempt.Next)
	if !ok {
		t.Fatal("the retry run was not found")
	}

	mustAccept(t, h.applyAsLeader(&EndRun{Run: retry.Num, State: model.RunLaunchFailed, Text: "x"}))
	if got := h.run(retry.Num).Attempt; got.RetryMillis != 0 || !strings.Contains(got.DropReason, "start_within") {
		t.Errorf("attempt = %+v, want the retry dropped because of start_within", got)
	}
}

// A job with several dependencies starts once each of them has succeeded since its own last start. A job that depends
// on a failure starts when no retry is left.
func TestAfterAllAndAfterFailure(t *testing.T) {
	h := newHarness(t)
	a := testJob("a")
	b := testJob("b")
	both := testJob("both")
	ticket := testJob("ticket")
	a.Retry = model.Retry{Times: 1}
	both.AfterAll, ticket.AfterFailure = []string{"a", "b"}, "a"
	h.configure(model.DefaultSettings(), a, b, both, ticket)

	tick := int64(t0)
	run := func(job string, code int) uint64 {
		t.Helper()
		tick++
		h.now = max(h.now, tick*1000)
		_, launch := h.launchRun(job, tick, "m")
		h.endTargets(launch, code)
		return launch.Run
	}

	countRuns := func(job string) (n int) {
		h.store.View().RunsOfJob(job, 0, func(*model.Run) bool { n++; return true })
		return n
	}

	steps := []struct {
		job  string
		code int
		want int
	}{{"a", 0, 0}, {"a", 0, 0}, {"b", 0, 1}, {"b", 0, 1}, {"b", 1, 1}, {"a", 0, 1}, {"b", 0, 2}}

	for i, step := range steps {
		run(step.job, step.code)
		if got := countRuns("both"); got != step.want {
			t.Errorf("after step %d: job both started %d times, want %d", i, got, step.want)
		}

		// End the job's own runs, so that they don't block its next start.
		h.store.View().RunsOfJob("both", 0, func(r *model.Run) bool {
			h.applyAsLeader(&EndRun{Run: r.Num, State: model.RunNoTargets})
			return true
		})
	}

	failed := run("a", 1)
	if countRuns("ticket") != 0 {
		t.Error("ticket started while a retry is pending")
	}

	h.now = h.run(failed).Attempt.RetryMillis
	h.applyAsLeader(&RetryRuns{Runs: []uint64{failed}})
	retry, _ := h.store.View().RunByID(h.run(failed).Attempt.Next)
	mustAccept(t, h.applyAsLeader(&EndRun{Run: retry.Num, State: model.RunLaunchFailed, Text: "x"}))
	if countRuns("ticket") != 1 {
		t.Errorf("after the last attempt: ticket started %d times, want 1", countRuns("ticket"))
	}
	h.store.View().RunsOfJob("ticket", 0, func(r *model.Run) bool {
		if r.Parent != retry.ID || r.Cause != model.CauseAfter {
			t.Errorf("run = %+v, want CauseAfter and the retry as its parent", r)
		}
		return true
	})
}

// A missed start counts as a failure. It starts the jobs that depend on a failure, once per series of missed ticks.
func TestMissedStartTriggersAfterFailureJobs(t *testing.T) {
	h := newHarness(t)
	a, ticket := testJob("a"), testJob("ticket")
	ticket.AfterFailure = "a"
	h.configure(model.DefaultSettings(), a, ticket)

	h.now += 100_000
	status, _ := h.store.View().Job("a")
	h.applyAsLeader(&ClaimRuns{
		Claims: []model.Claim{
			{Job: "a", Digest: status.Digest, Tick: t0 + 1, LastTick: t0 + 60, Count: 60, Skip: model.SkipMissed},
		},
	})
	n := 0
	h.store.View().RunsOfJob("ticket", 0, func(r *model.Run) bool {
		n++
		if r.Cause != model.CauseAfter || r.Parent != "" {
			t.Errorf("run = %+v, want CauseAfter and no parent", r)
		}
		return true
	})
	if n != 1 {
		t.Errorf("the dependent job started %d times, want 1", n)
	}
}

// A user may start a paused job. That still holds when such a run has to wait for an earlier run or for a resource.
func TestQueuedManualRunIgnoresPause(t *testing.T) {
	h := newHarness(t)
	settings := model.DefaultSettings()
	settings.Resources = map[string]model.Resource{"db": {Slots: 1}}
	j := testJob("j")
	j.OverlapAction, j.Uses = model.QueueWait, []string{"db"}
	h.configure(settings, j)
	_, launch := h.launchRun("j", t0+1, "a")
	h.requestGrant(launch, 0, 1)
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeJob, Name: "j", Pause: true, FromMillis: h.now}})
	second := h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}}).(RunStarted).Run
	h.endTargets(launch, 0)
	mustAccept(t, h.applyAsLeader(&SetTargets{Run: second, ListID: "1", Last: true, Machines: []string{"a"}}))
	if launch := h.applyAsLeader(&LaunchBatch{Run: second}).(BatchLaunched).Launch; launch == nil {
		t.Errorf("the queued manual run was not launched: %+v", h.run(second))
	}
}

// Runs on different machines neither wait for nor replace each other. A retry never replaces another run.
func TestQueueIgnoresRunsOnOtherMachines(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	j.OverlapAction, j.Retry = model.QueueReplace, model.Retry{Times: 1}
	h.configure(model.DefaultSettings(), j)

	start := func(key string, machines ...string) uint64 {
		return h.apply(&StartRun{
			Request: model.StartRequest{Job: "j", IdempotencyKey: key, Machines: machines},
		}).(RunStarted).Run
	}

	launchAndGrant := func(run uint64, machines ...string) *model.Launch {
		t.Helper()
		mustAccept(t, h.applyAsLeader(&SetTargets{Run: run, ListID: "1", Last: true, Machines: machines}))
		launch := h.applyAsLeader(&LaunchBatch{Run: run}).(BatchLaunched).Launch
		for i := range launch.Targets {
			h.requestGrant(launch, i, byte(i+1))
		}
		return launch
	}

	first := launchAndGrant(start("1", "a", "b"), "a", "b")
	other := launchAndGrant(start("2", "c"), "c")
	h.endTargets(first, 1, 0)
	attempt := h.run(first.Run).Attempt
	h.now = attempt.RetryMillis
	h.applyAsLeader(&RetryRuns{Runs: []uint64{first.Run}})
	retry, _ := h.store.View().RunByID(h.run(first.Run).Attempt.Next)
	if h.run(other.Run).KilledBy != "" || h.store.View().BlockingRun(retry.Num) != nil {
		t.Fatalf("a retry on %v killed or waits for the run on c", retry.Machines)
	}

	launchAndGrant(retry.Num, "a")
	all := h.resolveTo(start("3"), "a", "b", "c")
	if h.run(other.Run).KilledBy == "" || h.run(retry.Num).KilledBy == "" {
		t.Error("a start on all machines did not replace both partial runs")
	}

	h.report(targetRef(other, 0), 1, model.Update{
		Kind: model.UpdateResult, Seq: 1, Code: 143, Cause: model.EndKill,
	})
	if h.store.View().BlockingRun(all) == nil {
		t.Error("the start does not wait for the second replaced run")
	}
}
