package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func (h *harness) lastChanges() (changes []string) {
	revisions := h.store.state.PastRevisions
	for _, change := range revisions[len(revisions)-1].Changes {
		changes = append(changes, fmt.Sprint(change.Job, " ", change.Kind, " ", change.Keys))
	}
	return changes
}

func TestRevisionNamesChangedJobsAndKeys(t *testing.T) {
	h := newHarness(t)
	job := func(name, command string) *model.Job {
		j := notifyingJob(name, 0)
		j.Command = command
		j.AsWritten = fmt.Appendf(nil, `{"targets":"*","command":%q}`, command)
		return j
	}
	h.configure(model.DefaultSettings(), job("edited", "a"), job("kept", "a"), job("removed", "a"))
	addedMillis := h.now
	h.now += 60_000

	h.configure(model.DefaultSettings(), job("added", "a"), job("edited", "b"), job("kept", "a"))

	want := []string{"removed removed []", "edited changed [command]", "added added []"}
	if got := h.lastChanges(); !slices.Equal(got, want) {
		t.Errorf("changes = %q, want %q", got, want)
	}
	if got, _ := h.reloadedView(t).Job("edited"); got.LastChange.Millis != h.now || got.LastChange.Node != "tester" {
		t.Errorf("the last change of the edited job is %+v, want one from tester at %d", got.LastChange, h.now)
	}
	if got := h.jobStatus("kept").LastChange; got.Millis != addedMillis {
		t.Errorf("the last change of the unchanged job is %+v, want the one at %d", got, addedMillis)
	}
}

func TestKillOfMachineNamesItsUser(t *testing.T) {
	h := newReportingHarness(t, nil)
	launch := h.launchManually("j", nil, "m1", "m2", "m3")
	h.startAll(launch)

	for range 2 {
		mustAccept(t, h.apply(&Kill{Run: launch.Run, Machines: []string{"m1", "m2"}}))
	}
	h.endTargets(launch, 0)

	isOther := func(e model.Event) bool { return e.Type != model.EventMachineKilled }
	kills := slices.DeleteFunc(h.events(), isOther)
	if len(kills) != 1 || kills[0].Actor != "tester" || kills[0].Text != "m1, m2" {
		t.Errorf("kills = %+v, want one by tester on m1 and m2", kills)
	}
	if got := h.target(model.TargetRef{Run: launch.Run, Target: 1}); got.Text != "killed by tester" {
		t.Errorf("m2 has the text %q, want the user's name", got.Text)
	}
	if got := h.target(model.TargetRef{Run: launch.Run}); got.State != model.OK || got.Text != "" {
		t.Errorf("m1 succeeded before the kill reached it, but is %s with the text %q", got.State, got.Text)
	}
}

func TestReplacedMachineNamesReplacingRun(t *testing.T) {
	h := newHarness(t)
	launch := h.runReplaceableJob(0, "m1", "m2")

	replacement := h.run(h.startOn([]string{"m2"}, "m2"))

	want := killedByPrefix + model.KilledByNextStart + replacement.ID
	if got := h.target(model.TargetRef{Run: launch.Run, Target: 1}); got.Text != want {
		t.Errorf("m2 has the text %q, want %q", got.Text, want)
	}
}

func TestKilledRunFailsItsJobOnlyIfItHadFailed(t *testing.T) {
	for code, want := range []model.RunClass{model.ClassKilled, model.ClassFailed} {
		h := newReportingHarness(t, nil)
		launch := h.launchManually("j", nil, "m1", "m2")
		h.endTargets(launch, code)

		mustAccept(t, h.apply(&Kill{Run: launch.Run}))

		status := h.jobStatus("j")
		if got := h.run(launch.Run).Class(); got != want || status.IsFailing() != (code != 0) {
			t.Errorf("exit %d: the run is %s, want %s; failing is %t", code, got, want, status.IsFailing())
		}
	}
}

func TestRunSkippedOnEveryMachineCountsAsSkipped(t *testing.T) {
	h := newReportingHarness(t, nil)
	h.startMaintenance("m1")

	h.resolveTo(h.startManually("j", nil), "m1")

	if got := h.jobStatus("j"); got.SkippedRuns != 1 || got.IsFailing() {
		t.Errorf("status = %+v, want one skipped run and no problem", got)
	}
}
