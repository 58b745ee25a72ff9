package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

// forOldAndNewRules runs a test under Rules4, whose results must not change, and under Rules5.
func forOldAndNewRules(t *testing.T, test func(t *testing.T, w *world, isNew bool)) {
	t.Helper()
	for name, rules := range map[string]Command{"Rules4": &Rules4{}, "Rules5": &Rules5{}} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.do(rules)
			test(t, w, rules.Code() == CodeRules5)
		})
	}
}

// startManually requests a run on all machines, one second later, and returns its number.
func (w *world) startManually(job string, parameters map[string]string) uint64 {
	w.t.Helper()
	w.now += 1000
	answer := w.do(&StartRun{Request: saltpeter.StartRequest{Job: job, Key: formatRunID(job, w.now), Parameters: parameters}})
	mustDone(w.t, answer)
	return answer.(RunStarted).Run
}

// resolveTo records a run's machines.
func (w *world) resolveTo(run uint64, machines ...string) uint64 {
	w.t.Helper()
	mustDone(w.t, w.plan(&SetTargets{Run: run, Attempt: "1", Last: true, Machines: machines}))
	return run
}

// launchNext launches a run's next batch, one second later. It returns nil if no machine was launched.
func (w *world) launchNext(run uint64) *saltpeter.Launch {
	w.t.Helper()
	w.now += 1000
	answer := w.plan(&LaunchBatch{Run: run, Batch: len(w.run(run).Batches)})
	mustDone(w.t, answer)
	return answer.(BatchLaunched).Launch
}

// configureResource activates jobs that all use one resource with a single place.
func (w *world) configureResource(resource string, jobNames ...string) {
	w.t.Helper()
	settings := saltpeter.DefaultSettings()
	settings.Resources = map[string]saltpeter.Resource{resource: {Most: 1}}
	var jobs []*saltpeter.Job
	for _, name := range jobNames {
		j := testJob(name)
		j.Uses = []string{resource}
		jobs = append(jobs, j)
	}
	w.config(settings, jobs...)
}

func TestRunsTakeTurnsAtResource(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
		w.configureResource("db", "a", "b")
		runs := []uint64{
			w.resolveTo(w.startManually("a", nil), "m1", "m2", "m3"),
			w.resolveTo(w.startManually("b", nil), "m1", "m2"),
		}
		order := ""
		for range 5 {
			next := slices.IndexFunc(runs, w.m.View().FindsPlace)
			if next < 0 {
				t.Fatalf("no run finds the free place after %q", order)
			}
			launch := w.launchNext(runs[next])
			order += launch.Job
			w.end(launch, 0)
		}
		if want := map[bool]string{false: "aaabb", true: "ababa"}[isNew]; order != want {
			t.Errorf("commands ran in the order %s, want %s", order, want)
		}
	})
}

func TestRenamedResourceKeepsItsLimit(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
		w.configureResource("oracle", "report")
		run := w.resolveTo(w.startManually("report", nil), "m1", "m2", "m3")
		first := w.launchNext(run)
		w.configureResource("warehouse", "report")
		if used := w.m.View().Resources()[0].Used; used != boolToInt(isNew) {
			t.Errorf("%d places of the renamed resource are used, want %d", used, boolToInt(isNew))
		}
		w.end(first, 0)
		want := map[bool]int{false: 2, true: 1}[isNew]
		if got := w.launchNext(run).Machines; len(got) != want {
			t.Errorf("launched %q together, want %d machines", got, want)
		}
	})
}

func TestWaitingMachinesEndWhenJobAndResourceAreRemoved(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
		w.configureResource("oracle", "old")
		run := w.resolveTo(w.startManually("old", nil), "m1", "m2", "m3")
		w.launchNext(run)
		w.configureResource("warehouse", "new")
		counts := w.run(run).Counts
		if want := uint32(2 * boolToInt(isNew)); counts[saltpeter.NotStarted] != want || counts[saltpeter.Launched] != 1 {
			t.Errorf("counts %v, want %d not started and 1 launched", counts, want)
		}
	})
}

func TestRunThatWaitedForResourceNamesWhyItEnded(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
		w.configureResource("db", "kept", "removed")
		run := w.resolveTo(w.startManually("removed", nil), "m1")
		w.configureResource("db", "kept")
		w.launchNext(run)
		want := map[bool]string{false: "under maintenance", true: "the job is no longer there"}[isNew]
		if r := w.run(run); r.State != saltpeter.RunNoTargets || !strings.Contains(r.Text, want) {
			t.Errorf("the run is %s with %q, want no-targets with %q", r.State, r.Text, want)
		}
	})
}

func TestParametersAreCheckedAgainAfterEdit(t *testing.T) {
	edits := map[string]map[string]string{
		"SHOP is missing":         {"DAYS": `\d+`, "SHOP": `\w+`},
		`DAYS="2" is not allowed`: {"DAYS": `\d\d`},
		"DAYS is not a parameter": nil,
		"":                        {"DAYS": `\d`}, // still fits
	}
	configure := func(w *world, parameters map[string]string) {
		j := testJob("clean")
		j.Queue, j.Retry, j.Parameters = saltpeter.QueueWait, saltpeter.Retry{Times: 1}, parameters
		w.config(saltpeter.DefaultSettings(), j)
	}
	values := map[string]string{"DAYS": "2"}
	for problem, edited := range edits {
		// launchThenEdit returns the launch of a first run. If queue is set, a second start waits behind it.
		launchThenEdit := func(w *world, queue bool) *saltpeter.Launch {
			configure(w, map[string]string{"DAYS": `\d+`})
			launch := w.launchNext(w.resolveTo(w.startManually("clean", values), "m1"))
			if queue {
				w.startManually("clean", values)
			}
			configure(w, edited)
			return launch
		}
		forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
			launch := launchThenEdit(w, true)
			w.end(launch, 0)
			queued := w.run(launch.Run + 1)
			refused := queued.State == saltpeter.RunLaunchFailed && strings.Contains(queued.Text, problem)
			if refused != (isNew && problem != "") {
				t.Errorf("%q: the queued start is %s with %q", problem, queued.State, queued.Text)
			}
		})
		forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
			launch := launchThenEdit(w, false)
			w.end(launch, 1)
			w.plan(&RetryRuns{Runs: []uint64{launch.Run}})
			attempt := w.run(launch.Run).Attempt
			refused := attempt.Next == "" && strings.Contains(attempt.Dropped, problem)
			if refused != (isNew && problem != "") {
				t.Errorf("%q: the retry is %+v", problem, attempt)
			}
		})
	}
}

func TestAfterListForgetsOutdatedSuccess(t *testing.T) {
	for name, outdate := range map[string]func(w *world){
		"later failure": func(w *world) { w.ended("copy", 1) },
		"manual run":    func(w *world) { w.end(w.launchNext(w.resolveTo(w.startManually("prune", nil), "m")), 0) },
	} {
		forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
			prune := testJob("prune")
			prune.AfterAll = []string{"copy", "dump"}
			w.config(saltpeter.DefaultSettings(), testJob("copy"), testJob("dump"), prune)
			isRunning := func() bool { return w.job("prune").Active > 0 }

			w.ended("copy", 0)
			outdate(w)
			w.ended("dump", 0)
			if isRunning() == isNew {
				t.Errorf("%s: prune is running after dump alone: %t", name, isRunning())
			}
			w.ended("copy", 0)
			if !isRunning() {
				t.Errorf("%s: prune isn't running after both have succeeded", name)
			}
		})
	}
}

func TestRepeatedRunsKeepSPAfter(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
		ticket := testJob("ticket")
		ticket.AfterFailure, ticket.Retry = "backup", saltpeter.Retry{Times: 1}
		w.config(saltpeter.DefaultSettings(), testJob("backup"), ticket)
		w.ended("backup", 1)
		first := w.m.state.LastRun
		want := w.run(first).Parent
		w.end(w.launchNext(w.resolveTo(first, "m1")), 1)
		w.plan(&RetryRuns{Runs: []uint64{first}})
		retry := w.launchNext(w.resolveTo(first+1, "m1"))
		w.end(retry, 1)
		mustDone(t, w.do(&StartRun{Request: saltpeter.StartRequest{Job: "ticket", Key: "k", Parent: retry.RunID}}))
		rerun := w.launchNext(w.resolveTo(first+2, "m1"))
		for _, launch := range []*saltpeter.Launch{retry, rerun} {
			if got := launch.Variables["SP_AFTER"]; (got == want) != isNew {
				t.Errorf("%s has SP_AFTER=%q, and the first attempt %q", launch.RunID, got, want)
			}
		}
	})
}

func TestRetrySkipsMachineOfNewerRun(t *testing.T) {
	for _, queue := range []string{saltpeter.QueueWait, saltpeter.QueueReplace} {
		forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
			j := testJob("j")
			j.Queue, j.Retry = queue, saltpeter.Retry{Times: 1}
			w.config(saltpeter.DefaultSettings(), j)
			first := w.launchNext(w.resolveTo(w.startManually("j", nil), "m1", "m2"))
			for i := range first.Targets {
				w.ask(first, i, 1)
				w.say(refOf(first, i), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1, Code: 1})
			}
			w.launchNext(w.startOn([]string{"m1"}, "m1"))
			retry := w.plan(&RetryRuns{Runs: []uint64{first.Run}}).(Retried).Runs[0]
			if waits := w.m.View().Held(retry) != nil; waits == isNew {
				t.Fatalf("overlap: %s: the retry waits: %t", queue, waits)
			}
			if isNew && !slices.Equal(w.launchNext(w.resolveTo(retry, "m1", "m2")).Machines, []string{"m2"}) {
				t.Errorf("overlap: %s: the retry doesn't run on m2 alone", queue)
			}
		})
	}
}

func TestWaitsForNamesOnlyFullResources(t *testing.T) {
	w := newWorld(t)
	w.do(&Rules5{})
	settings := saltpeter.DefaultSettings()
	settings.Resources = map[string]saltpeter.Resource{"db": {Most: 5}, "disk": {Most: 1, Each: true}, "*": {Most: 9}}
	a, b := testJob("a"), testJob("b")
	a.Uses, b.Uses = []string{"db", "disk"}, []string{"db", "disk"}
	w.config(settings, a, b)
	w.launchNext(w.resolveTo(w.startManually("a", nil), "m1"))
	second := w.resolveTo(w.startManually("b", nil), "m1")
	if got := w.m.View().WaitsFor(second); got != "disk" {
		t.Errorf("it waits for %q, want disk", got)
	}
}

func TestFailedLaunchKeepsNewerFailure(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
		j := testJob("j")
		j.AllowOverlap = true
		w.config(saltpeter.DefaultSettings(), j)
		older := w.do(&StartRun{Request: saltpeter.StartRequest{Job: "j", Key: "k", Machines: []string{"m"}}})
		newer := w.ended("j", 1)
		w.plan(&EndRun{Run: older.(RunStarted).Run, State: saltpeter.RunLaunchFailed})
		if owed := w.m.state.openFailuresOf("j"); len(owed) != 1 || (owed[0].LastRun == newer) != isNew {
			t.Errorf("the job fails by %+v, and the newer run is %d", owed, newer)
		}
	})
}

func TestWaitingRunReservesOnlyItsNextMachine(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
		settings := saltpeter.DefaultSettings()
		settings.Resources = map[string]saltpeter.Resource{"db": {Most: 1}, "disk": {Most: 1, Each: true}}
		large, small := testJob("large"), testJob("small")
		large.Uses, small.Uses = []string{"db", "disk"}, []string{"disk"}
		w.config(settings, large, small)
		first := w.launchNext(w.resolveTo(w.startManually("large", nil), "m1", "m2", "m3"))
		w.ask(first, 0, 1)
		run := w.resolveTo(w.startManually("small", nil), "m2", "m3")
		launch := w.launchNext(run)
		if started := launch != nil && slices.Equal(launch.Machines, []string{"m3"}); started != isNew {
			t.Errorf("launched %+v; m3 is free, and m2 is reserved", launch)
		}
	})
}

func TestMissedStartWithinIsNoFailureUnderMaintenance(t *testing.T) {
	for _, window := range []saltpeter.Window{
		{Scope: saltpeter.ScopeJob, Name: "j"}, {Scope: saltpeter.ScopeMachine, Name: "m1"},
	} {
		forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
			w.configureResource("db", "j")
			run := w.resolveTo(w.startManually("j", nil), "m1")
			mustDone(t, w.do(&SetWindow{Window: window}))
			late := saltpeter.TargetEnd{From: saltpeter.Waiting, State: saltpeter.NotStarted}
			w.plan(&EndTargets{Run: run, Ends: []saltpeter.TargetEnd{late}})
			if got := w.run(run).State; (got == saltpeter.RunNoTargets) != isNew {
				t.Errorf("maintenance of %s: the run is %s", window.Name, got)
			}
		})
	}
}

func TestLateQueuedStartIsDroppedUnderMaintenance(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
		j := testJob("j")
		j.Queue = saltpeter.QueueWait
		w.config(saltpeter.DefaultSettings(), j)
		w.launchNext(w.startOn(nil, "m1"))
		queued := w.startOn(nil, "m1")
		mustDone(t, w.do(&SetWindow{Window: saltpeter.Window{Scope: saltpeter.ScopeJob, Name: "j"}}))
		w.plan(&EndRun{Run: queued, State: saltpeter.RunLaunchFailed})
		if got := w.run(queued).State; (got == saltpeter.RunNoTargets) != isNew {
			t.Errorf("the queued start is %s", got)
		}
	})
}

func TestAfterListForgetsSuccessWhileRetryIsPending(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
		a, last := testJob("a"), testJob("last")
		a.Retry, last.AfterAll = saltpeter.Retry{Times: 1, Delay: time.Hour}, []string{"a", "b"}
		w.config(saltpeter.DefaultSettings(), a, testJob("b"), last)
		w.ended("a", 0)
		w.ended("a", 1)
		w.ended("b", 0)
		if started := w.job("last").Active > 0; started == isNew {
			t.Errorf("it started although a has failed again: %t", started)
		}
	})
}

func TestSkippedStartKeepsSuccessesOfAfterList(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
		last := testJob("last")
		last.AfterAll = []string{"a", "b"}
		w.config(saltpeter.DefaultSettings(), testJob("a"), testJob("b"), last)
		window := saltpeter.Window{Scope: saltpeter.ScopeJob, Name: "last", UntilMillis: w.now + 10_000}
		mustDone(t, w.do(&SetWindow{Window: window}))
		w.ended("a", 0)
		w.ended("b", 0)
		w.now += 10_000
		w.ended("a", 0)
		if started := w.job("last").Active > 0; started != isNew {
			t.Errorf("it started after the maintenance: %t", started)
		}
	})
}

func TestStartWithinAddsSplayOfEachBatch(t *testing.T) {
	w := newWorld(t)
	w.do(&Rules5{})
	j := testJob("j")
	j.StartWithin, j.Splay, j.Batch.Size = time.Second, time.Minute, 1
	w.config(saltpeter.DefaultSettings(), j)
	run := w.resolveTo(w.startManually("j", nil), "m1", "m2", "m3")
	first, _ := w.m.View().StartBy(run)
	w.end(w.launchNext(run), 0)
	w.end(w.launchNext(run), 0)
	if last, _ := w.m.View().StartBy(run); last-first != 2*j.Splay.Milliseconds() {
		t.Errorf("two batches moved the limit by %d ms", last-first)
	}
}

func TestLateClaimNamesTheMissingLeader(t *testing.T) {
	for late, want := range map[int64]string{0: "its turn did not come", 10: "no leader was ready"} {
		w := newWorld(t)
		w.do(&Rules5{})
		j := testJob("j")
		j.StartWithin = 10 * time.Second
		w.config(saltpeter.DefaultSettings(), j)
		w.now += time.Hour.Milliseconds()
		run := w.claim("j", w.now/1000-late).Run
		if _, why := w.m.View().StartBy(run); !strings.HasPrefix(why, want) {
			t.Errorf("claimed %d s late: %q, want %q", late, why, want)
		}
	}
}

func TestLaunchedMachineMissesStartWithin(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
		j := testJob("j")
		j.StartWithin, j.Splay = time.Minute, time.Minute
		w.config(saltpeter.DefaultSettings(), j)
		launch := w.launchNext(w.startOn(nil, "m1", "m2"))
		w.now += 2 * time.Minute.Milliseconds()
		if !w.ask(launch, 0, 1).Granted {
			t.Error("a machine was refused at the end of its splay delay")
		}
		w.now += 2 * launchGraceMillis
		if got := w.ask(launch, 1, 2); got.Granted == isNew {
			t.Errorf("a late machine gets %+v", got)
		}
	})
}

func TestQueuedStartFollowsEditedStartWithin(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
		j := testJob("j")
		j.Queue, j.StartWithin = saltpeter.QueueWait, time.Minute
		w.config(saltpeter.DefaultSettings(), j)
		w.launchNext(w.startOn(nil, "m1"))
		queued := w.startOn(nil, "m1")
		j.StartWithin = 0
		w.config(saltpeter.DefaultSettings(), j)
		if limit, _ := w.m.View().StartBy(queued); (limit == 0) != isNew {
			t.Errorf("it must start by %d", limit)
		}
	})
}
