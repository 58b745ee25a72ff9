package fsm

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestSetTargetsInParts(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	h.now += 1000
	num := h.claim("j", t0+1).Run

	applyPart := func(attempt string, n int, last bool, down []int, machines ...string) any {
		return h.applyAsLeader(&SetTargets{
			Run: num, ListID: attempt, Part: n, Last: last, DownIndexes: down, Machines: machines,
		})
	}

	mustReject(t, applyPart("1", 1, true, nil, "x"), model.CodeConflict)
	mustReject(t, applyPart("1", -1, true, nil, "x"), model.CodeConflict)
	mustAccept(t, applyPart("1", 0, false, nil, "a", "b"))
	mustReject(t, applyPart("1", 2, true, nil, "x"), model.CodeConflict)
	mustReject(t, applyPart("2", 1, true, nil, "x"), model.CodeConflict)
	mustAccept(t, applyPart("2", 0, false, []int{1, -1, 9}, "c", "d"))
	mustAccept(t, applyPart("2", 1, false, []int{0}, "e", "c"))
	mustAccept(t, applyPart("2", 1, false, []int{0}, "e", "c")) // a repeated part
	mustAccept(t, applyPart("2", 2, true, nil, "f"))
	var got []string
	h.store.View().TargetsOf(num, 0, func(tgt model.Target) bool {
		got = append(got, fmt.Sprint(tgt.Machine, " ", tgt.State))
		return true
	})
	if want := []string{"c waiting", "d unreachable", "e unreachable", "f waiting"}; !slices.Equal(got, want) {
		t.Fatalf("targets = %v, want %v", got, want)
	}

	mustAccept(t, applyPart("2", 2, true, nil, "f"))
	mustAccept(t, applyPart("3", 0, true, nil, "z"))
	if h.run(num).Counts.Total() != 4 {
		t.Fatal("a second target list changed the run's targets")
	}

	mustReject(t, h.applyAsLeader(&SetTargets{Run: 99, Last: true}), model.CodeNotFound)
}

func TestSetTargetsWithLaunchEqualsTwoCommands(t *testing.T) {
	tests := []struct {
		name string
		down []int
	}{{"all up", nil}, {"one down", []int{1}}, {"all down", []int{0, 1, 2}}}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			newCommand := func(launch bool) (*harness, *SetTargets) {
				h := newHarness(t)
				job := testJob("j")
				job.Batch.Size = 2
				h.configure(model.DefaultSettings(), job)

				h.now += 1000
				return h, &SetTargets{
					Run: h.claim("j", t0+1).Run, ListID: "1", Last: true, Machines: []string{"a", "b", "c"},
					DownIndexes: test.down, Launch: launch,
				}
			}

			separate, setTargets := newCommand(false)
			mustAccept(t, separate.applyAsLeader(setTargets))
			want := separate.applyAsLeader(&LaunchBatch{Run: setTargets.Run})
			combined, setTargets := newCommand(true)
			for range 2 { // a command is repeated if its outcome is unknown
				if got := combined.applyAsLeader(setTargets); !reflect.DeepEqual(got, want) {
					t.Errorf("result %+v, want %+v", got, want)
				}

				num := setTargets.Run
				if got, want := combined.run(num), separate.run(num); !reflect.DeepEqual(got, want) {
					t.Errorf("run %+v, want %+v", got, want)
				}
				if got, want := combined.events(), separate.events(); !reflect.DeepEqual(got, want) {
					t.Errorf("events %+v, want %+v", got, want)
				}
			}
		})
	}
}

// With number_of_targets, a machine that is down fails the run only if too few other machines are up.
func TestNumberOfTargets(t *testing.T) {
	tests := []struct {
		name    string
		down    []int
		picked  []string
		targets int
		state   model.RunState
	}{
		// Machine a is under maintenance in both cases.
		{"enough are up", []int{1, 5}, []string{"c", "d"}, 3, model.RunOK},
		{"too few are up", []int{1, 2, 3, 5}, []string{"e"}, 3, model.RunFailed},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarness(t)
			j := testJob("j")
			j.NumberOfTargets = 2
			h.configure(model.DefaultSettings(), j)

			h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "a"}})
			h.now += 1000
			num := h.claim("j", t0+1).Run
			h.applyAsLeader(&SetTargets{
				Run: num, ListID: "1", Last: true, Machines: []string{"a", "b", "c", "d", "e", "f"},
				DownIndexes: test.down,
			})
			launch := h.applyAsLeader(&LaunchBatch{Run: num}).(BatchLaunched).Launch
			if !slices.Equal(launch.Machines, test.picked) || launch.AllMatched ||
				h.run(num).Counts.Total() != test.targets {
				t.Fatalf("wrong machines or target count: launch = %+v, run = %+v", launch, h.run(num))
			}

			for i := range launch.Machines {
				h.requestGrant(launch, i, 1)
				h.report(targetRef(launch, i), 1, resultUpdate(1, 0))
			}
			if got := h.run(num); got.State != test.state {
				t.Errorf("run ended in the wrong state: %+v", got)
			}
		})
	}
}

// If a user names the machines, the run uses all of them, regardless of number_of_targets.
func TestNamedMachinesOverrideNumberOfTargets(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	j.NumberOfTargets = 1
	h.configure(model.DefaultSettings(), j)
	machines := []string{"a", "b", "c"}
	started := h.apply(&StartRun{Request: model.StartRequest{
		Job: "j", IdempotencyKey: "k", Machines: machines,
	}}).(RunStarted)
	h.applyAsLeader(&SetTargets{Run: started.Run, ListID: "1", Last: true, Machines: machines})
	launch := h.applyAsLeader(&LaunchBatch{Run: started.Run}).(BatchLaunched).Launch
	if !slices.Equal(launch.Machines, machines) {
		t.Errorf("launched on %v, want all named machines", launch.Machines)
	}
}

// A named machine that the job does not match is not launched, and the run fails because it did less than was
// requested.
func TestUnmatchedNamedMachineFailsRun(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	started := h.apply(&StartRun{
		Request: model.StartRequest{Job: "j", IdempotencyKey: "k", Machines: []string{"a", "x"}},
	}).(RunStarted)
	h.applyAsLeader(&SetTargets{Run: started.Run, ListID: "1", Last: true, Machines: []string{"a"}})
	launch := h.applyAsLeader(&LaunchBatch{Run: started.Run}).(BatchLaunched).Launch
	unmatched := h.target(model.TargetRef{Run: started.Run, Target: 1})
	if !slices.Equal(launch.Machines, []string{"a"}) || unmatched.Machine != "x" ||
		unmatched.State != model.NotStarted || unmatched.Code != 254 || unmatched.Assumed ||
		unmatched.Text != "not matched by the job's targets" {
		t.Fatalf("launched on %v, unmatched target = %+v; want only a launched, x not started",
			launch.Machines, unmatched)
	}
	h.requestGrant(launch, 0, 1)
	h.report(targetRef(launch, 0), 1, model.Update{Kind: model.UpdateStarted}, resultUpdate(1, 0))
	if r := h.run(started.Run); r.State != model.RunFailed || r.Counts[model.OK] != 1 {
		t.Errorf("run = %+v, want it failed with 1 machine ok", r)
	}
}

func TestLaunchBatchOrder(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	j.AllowOverlap, j.Batch = true, model.Batch{Size: 2}
	h.configure(model.DefaultSettings(), j)

	r, first := h.launchRun("j", t0+1, "a", "b", "c")
	if again := h.applyAsLeader(&LaunchBatch{Run: r.Num}).(BatchLaunched).Launch; again.ID != first.ID ||
		!slices.Equal(again.Machines, []string{"a", "b"}) {
		t.Fatalf("repeated launch = %+v, want the first launch %+v on a and b", again, first)
	}

	// The first batch has not ended.
	mustReject(t, h.applyAsLeader(&LaunchBatch{Run: r.Num, Batch: 1}), model.CodeConflict)
	h.requestGrant(first, 0, 1)
	h.report(targetRef(first, 0), 1, model.Update{Kind: model.UpdateStarted})
	h.applyAsLeader(&EndTargets{
		Run: r.Num, Ends: []model.TargetEnd{{Target: 1, From: model.Launched, State: model.NotStarted}},
	})

	// A started target still blocks the next batch.
	mustReject(t, h.applyAsLeader(&LaunchBatch{Run: r.Num, Batch: 1}), model.CodeConflict)
	h.report(targetRef(first, 0), 1, resultUpdate(1, 0))
	mustReject(t, h.applyAsLeader(&LaunchBatch{Run: r.Num, Batch: 2}), model.CodeConflict)
	mustReject(t, h.applyAsLeader(&LaunchBatch{Run: r.Num, Batch: -1}), model.CodeConflict)
	h.now -= 10_000 // launch IDs increase even if the clock goes backward
	second := h.applyAsLeader(&LaunchBatch{Run: r.Num, Batch: 1}).(BatchLaunched).Launch
	if second.ID != first.ID+1 || !slices.Equal(second.Targets, []uint32{2}) || second.AllMatched ||
		second.RunID != r.ID {
		t.Fatalf("second launch = %+v, want the next ID and only target 2", second)
	}
	if got := h.store.View().TargetsOfLaunchOnMachine(second.ID, "c"); len(got) != 1 ||
		h.store.View().
			TargetsOfLaunchOnMachine(second.ID, "a") !=
			nil || h.store.View().TargetsOfLaunchOnMachine(first.ID, "c") != nil {
		t.Fatalf("LaunchedOn = %+v, want each machine found only under its own launch", got)
	}

	mustReject(t, h.applyAsLeader(&LaunchBatch{Run: 99}), model.CodeNotFound)
}

// A launch that a deposed leader planned is rejected, so the new leader's launch is the only one.
func TestLaunchFromEarlierTermIsRejected(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	h.now += 1000
	run := h.claim("j", t0+1).Run
	staleEnv := h.envelope()
	staleEnv.Term = h.term
	h.applyAsLeader(&SetTargets{Run: run, ListID: "a", Last: true, Machines: []string{"m"}})
	h.term++
	mustReject(t, h.applyWith(staleEnv, &LaunchBatch{Run: run}), model.CodeNoLeader)
	if got := h.run(run); len(got.Batches) != 0 || got.Counts[model.Launched] != 0 {
		t.Fatalf("run = %+v, want nothing launched from an earlier term", got)
	}
	first := h.applyAsLeader(&LaunchBatch{Run: run}).(BatchLaunched).Launch
	if first == nil || len(h.run(run).Batches) != 1 {
		t.Fatalf("launch = %+v, want one batch launched in the current term", first)
	}
	mustReject(t, h.applyWith(staleEnv, &LaunchBatch{Run: run}), model.CodeNoLeader)
	ends := []model.TargetEnd{{From: model.Launched, State: model.NotStarted}}
	mustReject(t, h.applyWith(staleEnv, &EndTargets{Run: run, Ends: ends}), model.CodeNoLeader)
}

// A launcher may publish to the job's target expression only if the batch contains every machine that the expression
// matched.
func TestLaunchAllMatched(t *testing.T) {
	tests := []struct {
		name             string
		subset, machines []string
		down             []int
		want             bool
	}{
		{"all", nil, []string{"a", "b"}, nil, true},
		{"one down", nil, []string{"a", "b"}, []int{0}, false},
		{"one maint", nil, []string{"a", "m"}, nil, false},
		{"a subset", []string{"a"}, []string{"a"}, nil, false},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarness(t)
			h.configure(model.DefaultSettings(), testJob("j"))

			h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "m"}})
			r := h.apply(&StartRun{
				Request: model.StartRequest{Job: "j", IdempotencyKey: "k", Machines: test.subset},
			}).(RunStarted)
			h.applyAsLeader(&SetTargets{
				Run: r.Run, ListID: "1", Last: true, Machines: test.machines, DownIndexes: test.down,
			})
			launch := h.applyAsLeader(&LaunchBatch{Run: r.Run}).(BatchLaunched).Launch

			if launch.AllMatched != test.want {
				t.Fatalf("launch has the wrong AllMatched: %+v", launch)
			}
		})
	}
}

func TestEndTargetsAllowsOnlyValidTransitions(t *testing.T) {
	states := []model.TargetState{model.Waiting, model.Launched, model.Granted, model.Started}
	for _, actual := range states {
		for _, from := range states {
			for _, to := range model.TargetStates() {
				h := newHarness(t)
				j := testJob("j")
				j.Batch = model.Batch{Size: 1}
				h.configure(model.DefaultSettings(), j)

				_, launch := h.launchRun("j", t0+1, "a", "b")
				ref := model.TargetRef{Run: launch.Run, Target: uint32(boolToInt(actual == model.Waiting))}
				if actual >= model.Granted {
					h.requestGrant(launch, 0, 1)
				}
				if actual == model.Started {
					h.report(ref, 1, model.Update{Kind: model.UpdateStarted})
				}
				end := model.TargetEnd{Target: ref.Target, From: from, State: to, Text: "silent"}
				mustAccept(t, h.applyAsLeader(&EndTargets{
					Run: ref.Run, Ends: []model.TargetEnd{end, {Target: 9, From: from, State: to}},
				}))
				beforeGrant := actual == model.Waiting || actual == model.Launched
				validEnd := to == model.Lost || to == model.Failed // a reboot fails the command
				if beforeGrant {
					validEnd = to == model.NotStarted || to == model.Unreachable
				}
				if to == model.Unmatched {
					validEnd = actual == model.Launched
				}
				allowed := actual == from && validEnd
				got := h.target(ref)
				hasRightCode := got.Code == to.Code() || to == model.Failed
				hasEnded := got.State == to && got.Assumed == (to == model.Lost) && hasRightCode
				if (got.State != actual) != allowed || (allowed && !hasEnded) {
					t.Fatalf("target in %s, ended as %s from %s: got %+v, want only valid transitions applied",
						actual, to, from, got)
				}
			}
		}
	}
}

func TestRunsWithoutTargets(t *testing.T) {
	tests := []struct {
		name   string
		endRun func(h *harness, num uint64)
		state  model.RunState
		text   string
	}{
		{"nothing matched", func(h *harness, num uint64) {
			h.applyAsLeader(&EndRun{Run: num, State: model.RunNoTargets})
		}, model.RunNoTargets, "no machine matched"},
		{"an empty list", func(h *harness, num uint64) { h.applyAsLeader(&SetTargets{Run: num, Last: true}) },
			model.RunNoTargets, "no machine matched"},
		{"an error", func(h *harness, num uint64) {
			h.applyAsLeader(&EndRun{Run: num, State: model.RunLaunchFailed, Text: "why"})
		}, model.RunLaunchFailed, "why"},
		{"maintenance", func(h *harness, num uint64) {
			h.applyAsLeader(&SetTargets{Run: num, Last: true, Machines: []string{"m"}})
		}, model.RunNoTargets, "every machine that matched is under maintenance"},
		{"a kill", func(h *harness, num uint64) { h.apply(&Kill{Run: num}) }, model.RunKilled, ""},
		{"another state", func(h *harness, num uint64) { h.applyAsLeader(&EndRun{Run: num, State: model.RunOK}) },
			model.RunClaimed, ""},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarness(t)
			h.configure(model.DefaultSettings(), testJob("j"))

			h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "m"}})
			h.now += 1000
			num := h.claim("j", t0+1).Run
			h.applyAsLeader(&SetTargets{Run: num, ListID: "1", Machines: []string{"half"}})
			test.endRun(h, num)
			if r := h.run(num); r.State != test.state || r.Text != test.text {
				t.Fatalf("run has the wrong state or text: %+v", r)
			}
			if got := h.jobStatus("j").ActiveRuns; got != boolToInt(test.state == model.RunClaimed) {
				t.Fatalf("got %d active runs, want 1 if the run is still claimed, else 0", got)
			}

			eventCount := 0
			for _, e := range h.events() {
				eventCount += boolToInt(e.Type == model.EventNoTargets && e.Text == test.text)
			}
			if eventCount != boolToInt(test.state == model.RunNoTargets) {
				t.Fatalf("got %d no-targets events, want 1 for a no-targets run, else 0", eventCount)
			}
			if test.state.Final() {
				h.applyAsLeader(&EndRun{Run: num, State: model.RunLaunchFailed, Text: "later"})
				if r := h.run(num); r.State != test.state || h.store.state.mutableRun(num).draft != nil {
					t.Fatalf("run = %+v, want its final state unchanged and no draft", r)
				}
			}
		})
	}
}

func TestKillSomeMachines(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	r, launch := h.launchRun("j", t0+1, "a", "b", "c")
	h.requestGrant(launch, 0, 1)
	mustReject(t, h.apply(&Kill{Run: r.Num, Machines: []string{"a", "x"}}), model.CodeNotFound)
	mustReject(t, h.apply(&Kill{Run: 99}), model.CodeNotFound)
	kill := &Kill{Run: r.Num, Machines: []string{"a", "b"}}
	for range 2 {
		if got := h.apply(kill); got != (KillResult{Ended: 1, Pending: 1}) {
			t.Fatalf("Kill = %+v, want 1 ended and 1 pending", got)
		}
	}
	if got := h.run(r.Num); got.KilledBy != "" || got.State != model.RunRunning ||
		!h.requestGrant(launch, 2, 1).Granted {
		t.Fatalf("run = %+v, want it still running and the third machine granted", got)
	}

	h.report(targetRef(launch, 0), 1, resultUpdate(1, 0))
	h.report(targetRef(launch, 2), 1, resultUpdate(1, 0))
	if got := h.run(r.Num); got.State != model.RunFailed || got.Counts[model.OK] != 2 {
		// a run counts as killed only if the whole run was killed
		t.Fatalf("run = %+v, want it failed with 2 machines ok", got)
	}

	h.now++
	mustReject(t, h.apply(kill), model.CodeConflict)
	mustReject(t, h.apply(&Kill{Run: r.Num}), model.CodeConflict)
	if h.run(r.Num).KilledBy != "" {
		t.Fatal("a finished run was killed")
	}
}

// The command may succeed before the kill reaches it.
func TestKilledRunCanStillSucceed(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	r, launch := h.launchRun("j", t0+1, "a")
	h.requestGrant(launch, 0, 1)
	h.applyWith(Envelope{Millis: h.now}, &Kill{Run: r.Num})
	h.report(targetRef(launch, 0), 1, resultUpdate(1, 0))
	if got := h.run(r.Num); got.State != model.RunOK || got.KilledBy != "somebody" || got.KilledMillis != h.now {
		t.Fatalf("run = %+v, want it ok with the kill recorded", got)
	}
}

// A late result updates the job's newest success and newest failure, which are the runs that retention keeps longest.
func TestLateResultUpdatesLastSuccessAndFailure(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	good := h.runToEnd("j", 0)
	h.now += 1000
	lost, launch := h.launchRun("j", h.now/1000, "m")
	h.requestGrant(launch, 0, 1)
	h.markLost(targetRef(launch, 0))
	newest := func() [3]uint64 {
		j := h.store.state.mutableJob("j")
		return [3]uint64{j.LastOK, j.LastFail, j.StatusRun}
	}
	if got := newest(); got != [3]uint64{good, lost.Num, lost.Num} {
		t.Fatalf("[LastOK LastFail StatusRun] = %v, want the good run, then the lost run twice", got)
	}
	later := h.runToEnd("j", 0)
	h.report(targetRef(launch, 0), 1, resultUpdate(1, 0))
	if got := newest(); got != [3]uint64{later, 0, later} {
		t.Fatalf("[LastOK LastFail StatusRun] = %v, want the later run, 0, the later run", got)
	}
}
