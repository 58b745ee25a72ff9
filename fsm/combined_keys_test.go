package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// forOldAndNewRules runs a test under Rules4, whose results must not change, and under Rules5.
func forOldAndNewRules(t *testing.T, test func(t *testing.T, h *harness, isRules5 bool)) {
	t.Helper()
	for name, rules := range map[string]Command{"Rules4": &Rules4{}, "newest": NewestRules()} {
		t.Run(name, func(t *testing.T) {
			h := newHarnessWithRules(t, rules)
			test(t, h, rules.Code() >= CodeRules5)
		})
	}
}

// startManually requests a run on all machines, one second later, and returns its number.
func (h *harness) startManually(job string, parameters map[string]string) uint64 {
	h.t.Helper()
	h.now += 1000
	result := h.apply(&StartRun{
		Request: model.StartRequest{Job: job, IdempotencyKey: formatRunID(job, h.now), Parameters: parameters},
	})
	mustAccept(h.t, result)
	return result.(RunStarted).Run
}

// resolveTo sets the machines of a run, and returns the run's number for chaining.
func (h *harness) resolveTo(run uint64, machines ...string) uint64 {
	h.t.Helper()
	mustAccept(h.t, h.applyAsLeader(&SetTargets{Run: run, ListID: "1", Last: true, Machines: machines}))
	return run
}

// launchNext launches a run's next batch, one second later. It returns nil if no machine was launched.
func (h *harness) launchNext(run uint64) *model.Launch {
	h.t.Helper()
	h.now += 1000
	result := h.applyAsLeader(&LaunchBatch{Run: run, Batch: len(h.run(run).Batches)})
	mustAccept(h.t, result)
	return result.(BatchLaunched).Launch
}

// configureResource activates jobs that all use the same resource, which has a single slot.
func (h *harness) configureResource(resource string, jobNames ...string) {
	h.t.Helper()
	settings := model.DefaultSettings()
	settings.Resources = map[string]model.Resource{resource: {Slots: 1}}
	var jobs []*model.Job
	for _, name := range jobNames {
		j := testJob(name)
		j.Uses = []string{resource}
		jobs = append(jobs, j)
	}
	h.configure(settings, jobs...)
}

func TestRunsTakeTurnsAtResource(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		h.configureResource("db", "a", "b")
		runs := []uint64{
			h.resolveTo(h.startManually("a", nil), "m1", "m2", "m3"),
			h.resolveTo(h.startManually("b", nil), "m1", "m2"),
		}
		order := ""
		for range 5 {
			next := slices.IndexFunc(runs, h.store.View().HasFreeSlot)
			if next < 0 {
				t.Fatalf("no run gets the free slot after %q", order)
			}
			launch := h.launchNext(runs[next])
			order += launch.Job
			h.endTargets(launch, 0)
		}
		if want := map[bool]string{false: "aaabb", true: "ababa"}[isRules5]; order != want {
			t.Errorf("commands ran in the order %s, want %s", order, want)
		}
	})
}

func TestRenamedResourceKeepsItsLimit(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		h.configureResource("oracle", "report")
		run := h.resolveTo(h.startManually("report", nil), "m1", "m2", "m3")
		first := h.launchNext(run)
		h.configureResource("warehouse", "report")
		if used := h.store.View().Resources()[0].Used; used != boolToInt(isRules5) {
			t.Errorf("%d slots of the renamed resource are used, want %d", used, boolToInt(isRules5))
		}
		h.endTargets(first, 0)
		want := map[bool]int{false: 2, true: 1}[isRules5]
		if got := h.launchNext(run).Machines; len(got) != want {
			t.Errorf("launched %q together, want %d machines", got, want)
		}
	})
}

func TestWaitingMachinesEndWhenJobAndResourceAreRemoved(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		h.configureResource("oracle", "old")
		run := h.resolveTo(h.startManually("old", nil), "m1", "m2", "m3")
		h.launchNext(run)
		h.configureResource("warehouse", "new")
		counts := h.run(run).Counts
		if want := uint32(2 * boolToInt(isRules5)); counts[model.NotStarted] != want ||
			counts[model.Launched] != 1 {
			t.Errorf("counts %v, want %d not started and 1 launched", counts, want)
		}
	})
}

func TestRunWaitingForResourceRecordsEndReason(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		h.configureResource("db", "kept", "removed")
		run := h.resolveTo(h.startManually("removed", nil), "m1")
		h.configureResource("db", "kept")
		h.launchNext(run)
		want := map[bool]string{false: "under maintenance", true: "the job was removed"}[isRules5]
		if r := h.run(run); r.State != model.RunNoTargets || !strings.Contains(r.Text, want) {
			t.Errorf("the run is %s with %q, want no-targets with %q", r.State, r.Text, want)
		}
	})
}

func TestParametersAreCheckedAgainAfterEdit(t *testing.T) {
	edits := map[string]map[string]string{
		"SHOP is missing":         {"DAYS": `\d+`, "SHOP": `\w+`},
		`DAYS="2" is not allowed`: {"DAYS": `\d\d`},
		"DAYS is not a parameter": nil,
		"":                        {"DAYS": `\d`}, // the values are still valid
	}

	configure := func(h *harness, parameters map[string]string) {
		j := testJob("clean")
		j.OverlapAction = model.QueueWait
		j.Retry = model.Retry{Times: 1}
		j.Parameters = parameters
		h.configure(model.DefaultSettings(), j)
	}

	values := map[string]string{"DAYS": "2"}
	for problem, edited := range edits {
		// launchThenEdit returns the launch of a first run. If queue is set, a second start waits behind it.
		launchThenEdit := func(h *harness, queue bool) *model.Launch {
			configure(h, map[string]string{"DAYS": `\d+`})
			launch := h.launchNext(h.resolveTo(h.startManually("clean", values), "m1"))
			if queue {
				h.startManually("clean", values)
			}
			configure(h, edited)
			return launch
		}

		forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
			launch := launchThenEdit(h, true)
			h.endTargets(launch, 0)
			queued := h.run(launch.Run + 1)
			rejected := queued.State == model.RunLaunchFailed && strings.Contains(queued.Text, problem)
			if rejected != (isRules5 && problem != "") {
				t.Errorf("%q: queued start is %s with %q, want invalid parameters rejected under Rules5 only",
					problem, queued.State, queued.Text)
			}
		})
		forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
			launch := launchThenEdit(h, false)
			h.endTargets(launch, 1)
			h.applyAsLeader(&RetryRuns{Runs: []uint64{launch.Run}})
			attempt := h.run(launch.Run).Attempt
			rejected := attempt.Next == "" && strings.Contains(attempt.DropReason, problem)
			if rejected != (isRules5 && problem != "") {
				t.Errorf("%q: retry = %+v, want invalid parameters rejected under Rules5 only", problem, attempt)
			}
		})
	}
}

func TestAfterListForgetsOutdatedSuccess(t *testing.T) {
	for name, outdate := range map[string]func(h *harness){
		"later failure": func(h *harness) { h.runToEnd("copy", 1) },
		"manual run": func(h *harness) {
			h.endTargets(h.launchNext(h.resolveTo(h.startManually("prune", nil), "m")), 0)
		},
	} {
		forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
			prune := testJob("prune")
			prune.AfterAll = []string{"copy", "dump"}
			h.configure(model.DefaultSettings(), testJob("copy"), testJob("dump"), prune)
			isRunning := func() bool { return h.jobStatus("prune").ActiveRuns > 0 }

			h.runToEnd("copy", 0)
			outdate(h)
			h.runToEnd("dump", 0)
			if isRunning() == isRules5 {
				t.Errorf("%s: prune running after dump alone = %t, want true only before Rules5", name, isRunning())
			}
			h.runToEnd("copy", 0)
			if !isRunning() {
				t.Errorf("%s: prune isn't running after both have succeeded", name)
			}
		})
	}
}

func TestRepeatedRunsKeepSPAfter(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		ticket := testJob("ticket")
		ticket.AfterFailure, ticket.Retry = "backup", model.Retry{Times: 1}
		h.configure(model.DefaultSettings(), testJob("backup"), ticket)
		h.runToEnd("backup", 1)
		first := h.store.state.LastRun
		want := h.run(first).Parent
		h.endTargets(h.launchNext(h.resolveTo(first, "m1")), 1)
		h.applyAsLeader(&RetryRuns{Runs: []uint64{first}})
		retry := h.launchNext(h.resolveTo(first+1, "m1"))
		h.endTargets(retry, 1)
		mustAccept(t,
			h.apply(&StartRun{Request: model.StartRequest{Job: "ticket", IdempotencyKey: "k", Parent: retry.RunID}}))
		rerun := h.launchNext(h.resolveTo(first+2, "m1"))
		for _, launch := range []*model.Launch{retry, rerun} {
			if got := launch.Variables["SP_AFTER"]; (got == want) != isRules5 {
				t.Errorf("%s has SP_AFTER=%q, want the first attempt's %q under Rules5 only", launch.RunID, got, want)
			}
		}
	})
}

func TestRetrySkipsMachineOfNewerRun(t *testing.T) {
	for _, queue := range []string{model.QueueWait, model.QueueReplace} {
		forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
			j := testJob("j")
			j.OverlapAction, j.Retry = queue, model.Retry{Times: 1}
			h.configure(model.DefaultSettings(), j)

			first := h.launchNext(h.resolveTo(h.startManually("j", nil), "m1", "m2"))
			for i := range first.Targets {
				h.requestGrant(first, i, 1)
				h.report(targetRef(first, i), 1, resultUpdate(1, 1))
			}
			h.launchNext(h.startOn([]string{"m1"}, "m1"))
			retry := h.applyAsLeader(&RetryRuns{Runs: []uint64{first.Run}}).(RetryRunsResult).Runs[0]

			if waits := h.store.View().BlockingRun(retry) != nil; waits == isRules5 {
				t.Fatalf("overlap: %s: retry waits = %t, want true only before Rules5", queue, waits)
			}

			if isRules5 && !slices.Equal(h.launchNext(h.resolveTo(retry, "m1", "m2")).Machines, []string{"m2"}) {
				t.Errorf("overlap: %s: the retry doesn't run on m2 alone", queue)
			}
		})
	}
}

func TestWaitsForReturnsOnlyFullResources(t *testing.T) {
	h := newHarness(t)
	settings := model.DefaultSettings()
	settings.Resources = map[string]model.Resource{
		"db": {Slots: 5}, "disk": {Slots: 1, PerMachine: true}, "*": {Slots: 9},
	}
	a, b := testJob("a"), testJob("b")
	a.Uses, b.Uses = []string{"db", "disk"}, []string{"db", "disk"}
	h.configure(settings, a, b)
	h.launchNext(h.resolveTo(h.startManually("a", nil), "m1"))
	second := h.resolveTo(h.startManually("b", nil), "m1")
	if got := h.store.View().WaitReason(second); got != "disk" {
		t.Errorf("WaitsFor = %q, want disk", got)
	}
}

func TestFailedLaunchKeepsNewerFailure(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	j.AllowOverlap = true
	h.configure(model.DefaultSettings(), j)
	older := h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k", Machines: []string{"m"}}})
	newer := h.runToEnd("j", 1)

	h.applyAsLeader(&EndRun{Run: older.(RunStarted).Run, State: model.RunLaunchFailed})

	if failures := h.store.View().OpenFailures("j"); len(failures) != 1 || failures[0].Run != newer {
		t.Errorf("open failures = %+v, want one, from the newer run %d", failures, newer)
	}
}

func TestWaitingRunReservesOnlyItsNextMachine(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		settings := model.DefaultSettings()
		settings.Resources = map[string]model.Resource{"db": {Slots: 1}, "disk": {Slots: 1, PerMachine: true}}
		large, small := testJob("large"), testJob("small")
		large.Uses, small.Uses = []string{"db", "disk"}, []string{"disk"}
		h.configure(settings, large, small)
		first := h.launchNext(h.resolveTo(h.startManually("large", nil), "m1", "m2", "m3"))
		h.requestGrant(first, 0, 1)
		run := h.resolveTo(h.startManually("small", nil), "m2", "m3")
		launch := h.launchNext(run)
		if started := launch != nil && slices.Equal(launch.Machines, []string{"m3"}); started != isRules5 {
			t.Errorf("launch = %+v, want m3 alone (m2 is reserved) under Rules5 only", launch)
		}
	})
}

func TestMissedStartWithinIsNoFailureUnderMaintenance(t *testing.T) {
	for _, window := range []model.Window{
		{Scope: model.ScopeJob, Name: "j"}, {Scope: model.ScopeMachine, Name: "m1"},
	} {
		forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
			h.configureResource("db", "j")
			run := h.resolveTo(h.startManually("j", nil), "m1")
			mustAccept(t, h.apply(&SetWindow{Window: window}))
			late := model.TargetEnd{From: model.Waiting, State: model.NotStarted}
			h.applyAsLeader(&EndTargets{Run: run, Ends: []model.TargetEnd{late}})
			if got := h.run(run).State; (got == model.RunNoTargets) != isRules5 {
				t.Errorf("maintenance of %s: run is %s, want no-targets under Rules5 only", window.Name, got)
			}
		})
	}
}

func TestLateQueuedStartIsDroppedUnderMaintenance(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		j := testJob("j")
		j.OverlapAction = model.QueueWait
		h.configure(model.DefaultSettings(), j)
		h.launchNext(h.startOn(nil, "m1"))
		queued := h.startOn(nil, "m1")
		mustAccept(t, h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeJob, Name: "j"}}))
		h.applyAsLeader(&EndRun{Run: queued, State: model.RunLaunchFailed})
		if got := h.run(queued).State; (got == model.RunNoTargets) != isRules5 {
			t.Errorf("queued start is %s, want no-targets under Rules5 only", got)
		}
	})
}

func TestAfterListForgetsSuccessWhileRetryIsPending(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		a, last := testJob("a"), testJob("last")
		a.Retry, last.AfterAll = model.Retry{Times: 1, Delay: time.Hour}, []string{"a", "b"}
		h.configure(model.DefaultSettings(), a, testJob("b"), last)
		h.runToEnd("a", 0)
		h.runToEnd("a", 1)
		h.runToEnd("b", 0)
		if started := h.jobStatus("last").ActiveRuns > 0; started == isRules5 {
			t.Errorf("started after a failed again = %t, want true only before Rules5", started)
		}
	})
}

func TestSkippedStartKeepsSuccessesOfAfterList(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		last := testJob("last")
		last.AfterAll = []string{"a", "b"}
		h.configure(model.DefaultSettings(), testJob("a"), testJob("b"), last)
		window := model.Window{Scope: model.ScopeJob, Name: "last", UntilMillis: h.now + 10_000}
		mustAccept(t, h.apply(&SetWindow{Window: window}))
		h.runToEnd("a", 0)
		h.runToEnd("b", 0)
		h.now += 10_000
		h.runToEnd("a", 0)
		if started := h.jobStatus("last").ActiveRuns > 0; started != isRules5 {
			t.Errorf("started after the maintenance = %t, want true under Rules5 only", started)
		}
	})
}

func TestStartWithinAddsSplayOfEachBatch(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	j.StartWithin = time.Second
	j.Splay = time.Minute
	j.Batch.Size = 1
	h.configure(model.DefaultSettings(), j)
	run := h.resolveTo(h.startManually("j", nil), "m1", "m2", "m3")
	first, _ := h.store.View().StartDeadline(run)
	h.endTargets(h.launchNext(run), 0)
	h.endTargets(h.launchNext(run), 0)
	if last, _ := h.store.View().StartDeadline(run); last-first != 2*j.Splay.Milliseconds() {
		t.Errorf("two batches moved the deadline by %d ms, want twice the splay", last-first)
	}
}

func TestStartByReportsMissingLeaderForLateClaim(t *testing.T) {
	for late, want := range map[int64]string{0: "its turn did not come", 10: "no leader was ready"} {
		h := newHarness(t)
		j := testJob("j")
		j.StartWithin = 10 * time.Second
		h.configure(model.DefaultSettings(), j)
		h.now += time.Hour.Milliseconds()
		run := h.claim("j", h.now/1000-late).Run
		if _, reason := h.store.View().StartDeadline(run); !strings.HasPrefix(reason, want) {
			t.Errorf("claimed %d s late: reason = %q, want prefix %q", late, reason, want)
		}
	}
}

func TestLaunchedMachineMissesStartWithin(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		j := testJob("j")
		j.StartWithin, j.Splay = time.Minute, time.Minute
		h.configure(model.DefaultSettings(), j)
		launch := h.launchNext(h.startOn(nil, "m1", "m2"))
		h.now += 2 * time.Minute.Milliseconds()
		if !h.requestGrant(launch, 0, 1).Granted {
			t.Error("a machine was refused at the end of its splay delay")
		}
		h.now += 2 * launchGraceMillis
		if got := h.requestGrant(launch, 1, 2); got.Granted == isRules5 {
			t.Errorf("grant for a late machine = %+v, want it refused under Rules5 only", got)
		}
	})
}

func TestQueuedStartFollowsEditedStartWithin(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		j := testJob("j")
		j.OverlapAction, j.StartWithin = model.QueueWait, time.Minute
		h.configure(model.DefaultSettings(), j)
		h.launchNext(h.startOn(nil, "m1"))
		queued := h.startOn(nil, "m1")
		j.StartWithin = 0
		h.configure(model.DefaultSettings(), j)
		if limit, _ := h.store.View().StartDeadline(queued); (limit == 0) != isRules5 {
			t.Errorf("StartBy = %d, want no deadline under Rules5 only", limit)
		}
	})
}
