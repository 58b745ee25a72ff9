package salt

import (
	"fmt"
	"slices"
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/saltclient"
)

func TestLastRunHasOnlyMachinesThatTheTargetsMatched(t *testing.T) {
	store := apptest.NewStore(t, nil)
	other := apptest.NewJob("other")
	other.Targets = []string{"db*"}
	store.Activate(apptest.NewJob("a"), apptest.NewJob("b"), other)
	failOn := func(job, machine string, named ...string) {
		request := saltpeter.StartRequest{Job: job, Key: machine, Machines: named}
		num := store.MustApply(&fsm.StartRun{Request: request}).(fsm.RunStarted).Run
		store.MustApply(&fsm.SetTargets{Run: num, Last: true, Machines: []string{machine}, Down: []int{0}})
	}
	failOn("b", "gone")
	failOn("a", "m1")
	failOn("b", "m2", "m2", "typo")
	failOn("other", "db1")

	finder := lastRunFinder{state: store.Store}
	members, _ := finder.machines(saltclient.TargetExpression{Type: "glob", Text: []string{"*"}})

	if want := []string{"m1", "m2"}; !slices.Equal(members, want) {
		t.Errorf("members = %q, want %q", members, want)
	}
}

func TestMachinesBeforeEditCountUntilTheNextRun(t *testing.T) {
	tests := map[string][]string{"?*": {"dead", "up"}, "*": {"up"}} // by the targets before the edit
	for targets, wantAfterEdit := range tests {
		store := apptest.NewStore(t, nil)
		original, edited := apptest.NewJob("j"), apptest.NewJob("j")
		original.AllowOverlap, edited.AllowOverlap = true, true
		original.Targets, edited.Targets = []string{targets}, []string{"m*"}
		store.Activate(original)
		finder := lastRunFinder{state: store.Store}

		for i, want := range [][]string{wantAfterEdit, nil} {
			request := saltpeter.StartRequest{Job: "j", Key: fmt.Sprint(i)}
			num := store.MustApply(&fsm.StartRun{Request: request}).(fsm.RunStarted).Run
			store.MustApply(&fsm.SetTargets{Run: num, Last: true, Machines: []string{"dead", "up"}, Down: []int{0}})
			store.Activate(edited)

			got := finder.machinesBeforeEdit(saltclient.TargetExpression{Type: "glob", Text: edited.Targets})
			if !slices.Equal(got, want) {
				t.Errorf("from %s, after run %d: machines = %q, want %q", targets, num, got, want)
			}
		}
	}
}
