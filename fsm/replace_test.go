package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

// runReplaceableJob configures the job "j" with overlap: replace, and returns a launch whose commands all run.
func (w *world) runReplaceableJob(numberOfTargets int, machines ...string) *saltpeter.Launch {
	j := testJob("j")
	j.Queue, j.NumberOfTargets = saltpeter.QueueReplace, numberOfTargets
	w.config(saltpeter.DefaultSettings(), j)
	launch := w.launchNext(w.resolveTo(w.startManually("j", nil), machines...))
	for i := range launch.Targets {
		w.ask(launch, i, 1)
	}
	return launch
}

// startOn requests a run of "j" on some machines, or on all, and brings its list of machines unless it has to wait.
func (w *world) startOn(named []string, matched ...string) uint64 {
	w.now += 1000
	request := saltpeter.StartRequest{Job: "j", Key: formatRunID("j", w.now), Machines: named}
	run := w.do(&StartRun{Request: request}).(RunStarted).Run
	if w.m.View().Held(run) == nil {
		w.resolveTo(run, matched...)
	}
	return run
}

func (w *world) beingKilled(launch *saltpeter.Launch) (machines []string) {
	for i, machine := range launch.Machines {
		if w.target(refOf(launch, i)).Killing {
			machines = append(machines, machine)
		}
	}
	return machines
}

func (w *world) maintain(machine string) {
	mustDone(w.t, w.do(&SetWindow{Window: saltpeter.Window{Scope: saltpeter.ScopeMachine, Name: machine}}))
}

func TestReplaceKillsOnlyWhereItStarts(t *testing.T) {
	all := []string{"m1", "m2", "m3"}
	for name, c := range map[string]struct {
		named, matched, maintained, killed []string
	}{
		"all machines":      {matched: all, killed: all},
		"one machine":       {named: []string{"m2"}, matched: []string{"m2"}, killed: []string{"m2"}},
		"no longer matched": {matched: []string{"m3", "m4"}, killed: []string{"m3"}},
		"some maintained":   {matched: all, maintained: []string{"m1"}, killed: []string{"m2", "m3"}},
		"all maintained":    {matched: all, maintained: all},
	} {
		forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
			first := w.runReplaceableJob(0, all...)
			for _, machine := range c.maintained {
				w.maintain(machine)
			}
			w.startOn(c.named, c.matched...)
			want := all
			if isNew {
				want = c.killed
			}
			if got := w.beingKilled(first); !slices.Equal(got, want) {
				t.Errorf("%s: kills on %q, want %q", name, got, want)
			}
			if killed := w.run(first.Run).KilledBy != ""; killed != (len(want) == len(all)) {
				t.Errorf("%s: the whole run counts as killed: %t", name, killed)
			}
		})
	}
}

func TestReplacingStartWaitsOnlyForKilledCommands(t *testing.T) {
	w := newWorld(t)
	w.do(&Rules5{})
	first := w.runReplaceableJob(0, "m1", "m2")
	second := w.startOn([]string{"m2"}, "m2")
	if w.m.View().Held(second) == nil {
		t.Fatal("the start doesn't wait for the killed command")
	}
	killed := saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1, Code: 143, Cause: saltpeter.EndKill}
	w.say(refOf(first, 1), 1, killed)
	mustDone(t, w.plan(&SetTargets{Run: second, Attempt: "2", Last: true, Machines: []string{"m2"}}))
	if launch := w.launchNext(second); launch == nil || w.run(first.Run).State != saltpeter.RunRunning {
		t.Errorf("launched %+v while the first run is %s, want both running", launch, w.run(first.Run).State)
	}
}

func TestReplaceWithNumberOfTargets(t *testing.T) {
	for _, maintained := range []string{"other", "m1"} {
		w := newWorld(t)
		w.do(&Rules5{})
		first := w.runReplaceableJob(1, "m1", "m2")
		w.maintain(maintained)
		second := w.run(w.startOn(nil, "m2", "m1"))
		killed, refused := len(w.beingKilled(first)) == 1, strings.Contains(second.Text, "still runs on m1")
		if want := maintained == "m1"; refused != want || killed == want {
			t.Errorf("maintenance of %s: killed %t, and the start is %s with %q",
				maintained, killed, second.State, second.Text)
		}
	}
}

func TestEditedJobIsResolvedAgainBeforeItReplaces(t *testing.T) {
	w := newWorld(t)
	w.do(&Rules5{})
	first := w.runReplaceableJob(0, "m1")
	second := w.startManually("j", nil)
	edited := testJob("j")
	edited.Queue, edited.Command = saltpeter.QueueReplace, "edited"
	w.config(saltpeter.DefaultSettings(), edited)
	w.resolveTo(second, "m1")
	def, _ := w.m.View().Definition(w.run(second).Digest)
	killed := w.beingKilled(first)
	if killed != nil || def.Command != "edited" || w.run(second).State != saltpeter.RunClaimed {
		t.Errorf("kills on %q, and the start is %s with the command %q", killed, w.run(second).State, def.Command)
	}
}

func TestExpiredStartReplacesNothing(t *testing.T) {
	w := newWorld(t)
	w.do(&Rules5{})
	j := testJob("j")
	j.Queue, j.StartWithin = saltpeter.QueueReplace, time.Minute
	w.config(saltpeter.DefaultSettings(), j)
	first := w.launchNext(w.startOn(nil, "m1"))
	w.ask(first, 0, 1)
	second := w.startManually("j", nil)
	w.now += j.StartWithin.Milliseconds()
	w.resolveTo(second, "m1")
	if killed := w.beingKilled(first); killed != nil || w.run(second).State != saltpeter.RunLaunchFailed {
		t.Errorf("kills on %q, and the start is %s", killed, w.run(second).State)
	}
}
