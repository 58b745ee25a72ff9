package fsm

import (
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// targetStates returns "machine state" for each of the run's targets, in order.
func (h *harness) targetStates(num uint64) (states []string) {
	h.store.View().TargetsOf(num, 0, func(t model.Target) bool {
		states = append(states, t.Machine+" "+t.State.String())
		return true
	})
	return states
}

// With "overlap: machine", a hanging command blocks the job only on its own machine, and only until it ends.
func TestOverlapMachineSkipsOnlyBusyMachine(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	j.OverlapScope = model.OverlapMachine
	h.configure(model.DefaultSettings(), j)

	first, launch := h.launchRun("j", t0+1, "a", "b", "c")
	h.endTargets(launch, 0, 0)
	h.requestGrant(launch, 2, 3) // c hangs
	for i := range int64(2) {
		r, launch := h.launchRun("j", t0+2+i, "a", "b", "c")
		if got := h.targetStates(r.Num); !slices.Equal(got, []string{"a launched", "b launched", "c overlap"}) {
			t.Fatalf("targets = %v, want a and b launched and c skipped for overlap", got)
		}

		h.endTargets(launch, 0, 0)
		if got := h.run(r.Num); got.State != model.RunOK ||
			h.target(model.TargetRef{Run: r.Num, Target: 2}).Text != first.ID+" is still running on this machine" {
			t.Fatalf("run = %+v, want it ok with the skipped target naming the first run", got)
		}
	}

	emptyRun, _ := h.launchRun("j", t0+4, "c")
	if got := h.run(emptyRun.Num); got.State != model.RunNoTargets ||
		got.Text != "the job still runs on every machine that matched" {
		t.Errorf("run is %s (%s), want no-targets because every machine is busy", got.State, got.Text)
	}

	h.applyAsLeader(&EndTargets{
		Run: launch.Run, Ends: []model.TargetEnd{{Target: 2, From: model.Granted, State: model.Lost}},
	})
	h.report(targetRef(launch, 2), 3, model.Update{Kind: model.UpdateStarted}) // c reconnects
	afterReconnect, _ := h.launchRun("j", t0+5, "c")
	if got := h.targetStates(afterReconnect.Num); !slices.Equal(got, []string{"c overlap"}) {
		t.Errorf("reconnected machine: targets = %v, want [c overlap]", got)
	}

	h.report(targetRef(launch, 2), 3, resultUpdate(1, 0))
	last, _ := h.launchRun("j", t0+6, "c")
	if got := h.targetStates(last.Num); !slices.Equal(got, []string{"c launched"}) {
		t.Errorf("after the command ended: targets = %v, want [c launched]", got)
	}
}

// An active run normally blocks the job's next tick. A run that covers only some machines, or that is only waiting for
// silent machines, blocks the job on those machines alone.
func TestOverlapSkipsTickOnlyIfWholeJobIsBusy(t *testing.T) {
	runOnM1 := func(h *harness) { h.requestGrant(h.launchManually("j", []string{"m1"}), 0, 1) }
	launchWithSilentM1 := func(m2Codes ...int) func(*harness) {
		return func(h *harness) {
			launch := h.launchManually("j", nil, "m1", "m2")
			for _, code := range m2Codes {
				h.requestGrant(launch, 1, 1)
				h.report(targetRef(launch, 1), 1, resultUpdate(1, code))
			}
		}
	}

	tests := []struct {
		name          string
		targets       string // a comma-separated list, or a glob
		setup         func(h *harness)
		elapsedMillis int64
		skipped       bool
	}{
		{"a run on one machine of all", "*", runOnM1, 60_000, false},
		{"a run on the only machine of a job", "m1", runOnM1, 60_000, true},
		{"a run on one machine of a list", "m1,m2", runOnM1, 60_000, false},
		{"a run on all machines of a list", "m1,m2",
			func(h *harness) { h.launchManually("j", []string{"m2", "m1"}) }, 60_000, true},
		{"a command that runs on one of all", "*", func(h *harness) {
			launch := h.launchManually("j", nil, "m1", "m2")
			h.endTargets(launch, 0)
			h.requestGrant(launch, 1, 1)
		}, 60_000, true},
		{"machines of which none has said a word", "*", launchWithSilentM1(), 60_000, true},
		{"a silent machine, for a second", "*", launchWithSilentM1(0), 1000, true},
		{"a silent machine, for long", "*", launchWithSilentM1(1), 5000, false},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarness(t)
			j := testJob("j")
			j.Targets = strings.Split(test.targets, ",")
			if len(j.Targets) > 1 {
				j.TargetType = "list"
			}
			h.configure(model.DefaultSettings(), j)

			test.setup(h)
			h.now += test.elapsedMillis
			if got := h.claim("j", h.now/1000); (got.Skip == model.SkipOverlap) != test.skipped {
				t.Errorf("claim = %+v, want SkipOverlap only if the whole job is busy", got)
			}
		})
	}
}

func TestBatchesStopAfterFailures(t *testing.T) {
	tests := []struct {
		name        string
		limit       model.MachineLimit
		unreachable model.Share
		codes       []int
		stops       bool
	}{
		{"fewer fail", model.MachineLimit{Machines: 2}, 0, []int{0, 1}, false},
		{"so many fail", model.MachineLimit{Machines: 2}, 0, []int{1, asUnreachable}, true},
		{"exactly the share", model.MachineLimit{Share: 2500}, 0, []int{0, 1}, true},
		{"less than the share", model.MachineLimit{Share: 2600}, 0, []int{0, 1}, false},
		{"unreachable ones are ignored", model.MachineLimit{Machines: 1}, model.FullShare,
			[]int{0, asUnreachable}, false},
		{"no limit", model.MachineLimit{}, 0, []int{1, 1}, false},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarness(t)
			j := testJob("j")
			j.Batch = model.Batch{Size: 2}
			j.StopAfterFailures = test.limit
			j.MaxUnreachable = test.unreachable
			h.configure(model.DefaultSettings(), j)

			h.now = (t0 + 1) * 1000
			num := h.claim("j", t0+1).Run
			mustAccept(t, h.applyAsLeader(&SetTargets{
				Run: num, ListID: "1", Last: true, Machines: []string{"down", "a", "b", "c"}, DownIndexes: []int{0},
			}))
			h.endTargets(h.applyAsLeader(&LaunchBatch{Run: num}).(BatchLaunched).Launch, test.codes...)
			next := h.applyAsLeader(&LaunchBatch{Run: num, Batch: 1}).(BatchLaunched).Launch
			again := h.applyAsLeader(&LaunchBatch{Run: num, Batch: 1}).(BatchLaunched).Launch
			if (again == nil) != (next == nil) || (next == nil) != test.stops {
				t.Fatalf("next batch = %+v, repeated = %+v; want both nil only if the run stops", next, again)
			}

			if !test.stops {
				return
			}
			last := h.target(model.TargetRef{Run: num, Target: 3})
			if r := h.run(num); r.State != model.RunFailed || last.State != model.NotStarted ||
				!strings.Contains(last.Text, "stop_after_failures: "+test.limit.String()) {
				t.Errorf("run is %s, last target = %+v; want failed, and not started by stop_after_failures",
					r.State, last)
			}
			h.assertJobStats("a stopped rollout", 0, 0)
		})
	}
}

// A machine that reports that it does not match the job's targets does not count for the run, with or without a
// wrapper. Before Rules2, it counts as not started.
func TestUnmatchedMachinesDoNotCount(t *testing.T) {
	tests := []struct {
		name  string
		rules Command
		state model.TargetState
		run   model.RunState
	}{
		{"older rules", &Rules1{}, model.NotStarted, model.RunFailed},
		{"newer rules", NewestRules(), model.Unmatched, model.RunOK},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarnessWithRules(t, test.rules)
			h.configure(model.DefaultSettings(), testJob("j"))

			end := func(launch *model.Launch, target uint32) {
				h.applyAsLeader(&EndTargets{
					Run: launch.Run,
					Ends: []model.TargetEnd{
						{Target: target, From: model.Launched, State: model.Unmatched, Text: "no"},
					},
				})

				// Under the old rules, the proposer sends NotStarted instead.
				if test.state == model.NotStarted {
					if got := h.target(targetRef(launch, int(target))); got.State != model.Launched {
						t.Errorf("target = %+v, want Unmatched ignored under the old rules", got)
					}

					h.applyAsLeader(&EndTargets{
						Run: launch.Run,
						Ends: []model.TargetEnd{
							{Target: target, From: model.Launched, State: model.NotStarted, Text: "no"},
						},
					})
				}
			}

			r, launch := h.launchRun("j", t0+1, "a", "b")
			end(launch, 1)
			h.endTargets(launch, 0)
			got := h.run(r.Num)
			if b := h.target(targetRef(launch, 1)); b.State != test.state || b.Text != "no" || got.State != test.run {
				t.Errorf("with a wrapper: wrong state for the run (%s) or the unmatched target %+v", got.State, b)
			}

			r, launch = h.launchRun("j", t0+2, "c")
			end(launch, 0)
			if got := h.run(r.Num); test.run == model.RunOK &&
				(got.State != model.RunNoTargets ||
					got.Text != "no machine's own grains or pillar match the targets") {
				t.Errorf("only machine unmatched: run is %s (%s), want no-targets", got.State, got.Text)
			}

			_, launch = h.launchRun("j", t0+3, "d")
			h.requestGrant(launch, 0, 9)
			h.report(targetRef(launch, 0), 9, model.Update{
				Kind: model.UpdateDeclined, Cause: model.EndUnmatched, Text: "no",
			})
			if d := h.target(targetRef(launch, 0)); d.State != test.state {
				t.Errorf("declined as unmatched: target has the wrong state: %+v", d)
			}
		})
	}
}

func TestHeldMachineStopsNoRollout(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	j.Batch = model.Batch{Size: 1}
	j.StopAfterFailures = model.MachineLimit{Machines: 1}
	h.configure(model.DefaultSettings(), j)
	h.now += 60_000
	run := h.claim("j", h.now/1000).Run
	mustAccept(t, h.applyAsLeader(&SetTargets{Run: run, ListID: "1", Last: true, Machines: []string{"held", "b"}}))

	end := model.TargetEnd{From: model.Waiting, State: model.NotStarted}
	mustAccept(t, h.applyAsLeader(&EndTargets{Run: run, Ends: []model.TargetEnd{end}}))

	launched, _ := h.applyAsLeader(&LaunchBatch{Run: run}).(BatchLaunched)
	if launched.Launch == nil || !slices.Equal(launched.Launch.Machines, []string{"b"}) {
		t.Errorf("launch = %+v, want one for b", launched.Launch)
	}
}
