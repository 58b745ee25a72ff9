package launchers

import (
	"fmt"
	"testing"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
)

func TestLastRunHasOnlyMachinesThatTheTargetsMatched(t *testing.T) {
	store := apptest.NewStore(t, nil)
	other := apptest.NewJob("other")
	other.Targets = []string{"db*"}
	store.Activate(apptest.NewJob("a"), apptest.NewJob("b"), other)
	failOn := func(job, machine string, named ...string) {
		request := model.StartRequest{Job: job, IdempotencyKey: machine, Machines: named}
		num := store.MustApply(&fsm.StartRun{Request: request}).(fsm.RunStarted).Run
		store.MustApply(&fsm.SetTargets{Run: num, Last: true, Machines: []string{machine}, DownIndexes: []int{0}})
	}
	failOn("b", "gone")
	failOn("a", "m1")
	failOn("a", "m2", "m2", "typo")
	failOn("other", "db1")

	finder := lastRunFinder{state: store.Store}
	shared, _ := finder.machines(saltclient.TargetExpression{Type: "glob", Text: []string{"*"}})
	a, b := apptest.NewJob("a"), apptest.NewJob("b")

	got := fmt.Sprint(shared, finder.members(a).Current, finder.members(b).Current)
	if want := "[m1] [m1 m2] [gone]"; got != want {
		t.Errorf("the machines of any job, of a and of b = %s, want %s", got, want)
	}
}

func TestMachinesBeforeEditCountUntilTheNextRun(t *testing.T) {
	store := apptest.NewStore(t, nil)
	edited := apptest.NewJob("j")
	edited.Targets = []string{"m*"}
	store.Activate(apptest.NewJob("j"))
	finder := lastRunFinder{state: store.Store}

	for i, want := range []string{"[] [m1]", "[m1] []"} {
		request := model.StartRequest{Job: "j", IdempotencyKey: fmt.Sprint(i)}
		num := store.MustApply(&fsm.StartRun{Request: request}).(fsm.RunStarted).Run
		store.MustApply(&fsm.SetTargets{Run: num, Last: true, Machines: []string{"m1"}, DownIndexes: []int{0}})
		store.Activate(edited)

		members := finder.members(edited)

		if got := fmt.Sprint(members.Current, members.Former); got != want {
			t.Errorf("after run %d: current and former = %s, want %s", num, got, want)
		}
	}
}

func TestMachineThatWasStoredAsHeldIsNoMember(t *testing.T) {
	store := apptest.NewStore(t, nil)
	job := apptest.NewJob("j")
	store.Activate(job)
	num := store.MustApply(&fsm.StartRun{Request: model.StartRequest{
		Job: "j", IdempotencyKey: "k",
	}}).(fsm.RunStarted).Run
	store.MustApply(&fsm.SetTargets{Run: num, Last: true, Machines: []string{"held", "m1"}})
	store.MustApply(&fsm.EndTargets{Run: num, Ends: []model.TargetEnd{{
		From: model.Waiting, State: model.NotStarted,
		Text: "the masters' pillar for it doesn't match the targets, so it runs nothing: run salt held",
	}}})
	finder := lastRunFinder{state: store.Store}

	if got := fmt.Sprint(finder.members(job).Current); got != "[m1]" {
		t.Errorf("members = %s, want only m1", got)
	}
}

func TestRunThatMatchedNothingLeavesNoMembers(t *testing.T) {
	tests := map[model.RunState]string{model.RunNoTargets: "[]", model.RunLaunchFailed: "[m1]"}
	for state, want := range tests {
		t.Run(state.String(), func(t *testing.T) {
			store := apptest.NewStore(t, nil)
			job := apptest.NewJob("j")
			store.Activate(job)
			store.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "1"}})
			store.MustApply(&fsm.SetTargets{Run: 1, Last: true, Machines: []string{"m1"}, DownIndexes: []int{0}})
			store.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "2"}})
			store.MustApply(&fsm.EndRun{Run: 2, State: state})
			finder := lastRunFinder{state: store.Store}

			if got := fmt.Sprint(finder.members(job).Current); got != want {
				t.Errorf("members = %s, want %s", got, want)
			}
		})
	}
}

func TestPickedMachinesAreKeptApartFromMembers(t *testing.T) {
	store := apptest.NewStore(t, nil)
	job := apptest.NewJob("j")
	job.NumberOfTargets = 1
	store.Activate(job)
	num := store.MustApply(&fsm.StartRun{Request: model.StartRequest{
		Job: "j", IdempotencyKey: "k",
	}}).(fsm.RunStarted).Run
	store.MustApply(&fsm.SetTargets{Run: num, Last: true, Machines: []string{"m1", "m2"}})
	finder := lastRunFinder{state: store.Store}

	members := finder.members(job)
	shared, _ := finder.machines(saltclient.TargetExpression{Type: job.TargetType, Text: job.Targets})

	if got, want := fmt.Sprint(members.Picked, members.Current, shared), "[m1] [] []"; got != want {
		t.Errorf("the picked machines, the members and those of any job = %s, want %s", got, want)
	}
}

func BenchmarkMembersKey(b *testing.B) {
	store := apptest.NewStore(b, nil)
	job := apptest.NewJob("j")
	store.Activate(job)
	machines := make([]string, 10_000)
	for i := range machines {
		machines[i] = fmt.Sprint("m", i)
	}
	num := store.MustApply(&fsm.StartRun{Request: model.StartRequest{
		Job: "j", IdempotencyKey: "k",
	}}).(fsm.RunStarted).Run
	store.MustApply(&fsm.SetTargets{Run: num, Last: true, Machines: machines})
	finder := lastRunFinder{state: store.Store}

	for b.Loop() {
		finder.members(job).Key()
	}
}
