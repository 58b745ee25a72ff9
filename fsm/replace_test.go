package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// runReplaceableJob configures job "j" with "overlap: replace", and returns a launch in which every target has its
// grant.
func (h *harness) runReplaceableJob(numberOfTargets int, machines ...string) *model.Launch {
	j := testJob("j")
	j.OverlapAction, j.NumberOfTargets = model.QueueReplace, numberOfTargets
	h.configure(model.DefaultSettings(), j)
	launch := h.launchNext(h.resolveTo(h.startManually("j", nil), machines...))
	for i := range launch.Targets {
		h.requestGrant(launch, i, 1)
	}
	return launch
}

// startOn starts a manual run of job "j" on the named machines, or on all if named is nil. Unless the run is queued, it
// also sets its machines to matched. It returns the run's number.
func (h *harness) startOn(named []string, matched ...string) uint64 {
	h.now += 1000
	request := model.StartRequest{Job: "j", IdempotencyKey: formatRunID("j", h.now), Machines: named}
	run := h.apply(&StartRun{Request: request}).(RunStarted).Run
	if h.store.View().BlockingRun(run) == nil {
		h.resolveTo(run, matched...)
	}
	return run
}

func (h *harness) machinesBeingKilled(launch *model.Launch) (machines []string) {
	for i, machine := range launch.Machines {
		if h.target(targetRef(launch, i)).Killing {
			machines = append(machines, machine)
		}
	}
	return machines
}

func (h *harness) startMaintenance(machine string) {
	mustAccept(h.t, h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: machine}}))
}

func TestReplaceKillsOnlyWhereItStarts(t *testing.T) {
	all := []string{"m1", "m2", "m3"}
	tests := []struct {
		name                               string
		named, matched, maintained, killed []string
	}{
		{name: "all machines", matched: all, killed: all},
		{name: "one machine", named: []string{"m2"}, matched: []string{"m2"}, killed: []string{"m2"}},
		{name: "no longer matched", matched: []string{"m3", "m4"}, killed: []string{"m3"}},
		{name: "some maintained", matched: all, maintained: []string{"m1"}, killed: []string{"m2", "m3"}},
		{name: "all maintained", matched: all, maintained: all},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
				first := h.runReplaceableJob(0, all...)
				for _, machine := range test.maintained {
					h.startMaintenance(machine)
				}
				h.startOn(test.named, test.matched...)
				want := all
				if isRules5 {
					want = test.killed
				}
				if got := h.machinesBeingKilled(first); !slices.Equal(got, want) {
					t.Errorf("kills on %q, want %q", got, want)
				}
				if killed := h.run(first.Run).KilledBy != ""; killed != (len(want) == len(all)) {
					t.Errorf("whole run marked as killed = %t, want true only if all machines are", killed)
				}
			})
		})
	}
}

func TestReplacingStartWaitsOnlyForKilledCommands(t *testing.T) {
	h := newHarness(t)
	first := h.runReplaceableJob(0, "m1", "m2")
	second := h.startOn([]string{"m2"}, "m2")
	if h.store.View().BlockingRun(second) == nil {
		t.Fatal("the start doesn't wait for the killed command")
	}
	killed := model.Update{Kind: model.UpdateResult, Seq: 1, Code: 143, Cause: model.EndKill}
	h.report(targetRef(first, 1), 1, killed)
	mustAccept(t, h.applyAsLeader(&SetTargets{Run: second, ListID: "2", Last: true, Machines: []string{"m2"}}))
	if launch := h.launchNext(second); launch == nil || h.run(first.Run).State != model.RunRunning {
		t.Errorf("launched %+v while the first run is %s, want both running", launch, h.run(first.Run).State)
	}
}

func TestReplaceWithNumberOfTargets(t *testing.T) {
	for _, maintained := range []string{"other", "m1"} {
		h := newHarness(t)
		first := h.runReplaceableJob(1, "m1", "m2")
		h.startMaintenance(maintained)
		second := h.run(h.startOn(nil, "m2", "m1"))
		killed, rejected := len(h.machinesBeingKilled(first)) == 1, strings.Contains(second.Text, "still runs on m1")
		if want := maintained == "m1"; rejected != want || killed == want {
			t.Errorf("maintenance of %s: killed %t, start is %s with %q; want rejected for m1, else a kill",
				maintained, killed, second.State, second.Text)
		}
	}
}

func TestEditedJobIsResolvedAgainBeforeItReplaces(t *testing.T) {
	h := newHarness(t)
	first := h.runReplaceableJob(0, "m1")
	second := h.startManually("j", nil)
	edited := testJob("j")
	edited.OverlapAction, edited.Command = model.QueueReplace, "edited"
	h.configure(model.DefaultSettings(), edited)
	h.resolveTo(second, "m1")
	def, _ := h.store.View().Definition(h.run(second).Digest)
	killed := h.machinesBeingKilled(first)
	if killed != nil || def.Command != "edited" || h.run(second).State != model.RunClaimed {
		t.Errorf("kills on %q, start is %s with command %q; want no kills, claimed and edited",
			killed, h.run(second).State, def.Command)
	}
}

func TestExpiredStartReplacesNothing(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	j.OverlapAction, j.StartWithin = model.QueueReplace, time.Minute
	h.configure(model.DefaultSettings(), j)
	first := h.launchNext(h.startOn(nil, "m1"))
	h.requestGrant(first, 0, 1)
	second := h.startManually("j", nil)
	h.now += j.StartWithin.Milliseconds()
	h.resolveTo(second, "m1")
	if killed := h.machinesBeingKilled(first); killed != nil || h.run(second).State != model.RunLaunchFailed {
		t.Errorf("kills on %q, start is %s; want no kills and launch-failed", killed, h.run(second).State)
	}
}
