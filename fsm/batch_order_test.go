package fsm

import (
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// newDiskHarness configures three jobs that use a resource with one slot per machine. edit changes the job "j".
func newDiskHarness(t *testing.T, edit func(*model.Job)) *harness {
	settings := model.DefaultSettings()
	settings.Resources = map[string]model.Resource{"disk": {Slots: 1, PerMachine: true}}
	jobs := []*model.Job{testJob("holder"), notifyingJob("j", 0, "ops"), testJob("other")}
	for _, j := range jobs {
		j.Uses = []string{"disk"}
	}
	edit(jobs[1])
	return newConfiguredHarness(t, settings, jobs...)
}

func inBatchesOf(size int) func(*model.Job) {
	return func(j *model.Job) { j.Batch.Size = size }
}

// assertNextLaunch launches a run's next batch, checks its machines, and checks that HasFreeSlot has predicted it.
func (h *harness) assertNextLaunch(run uint64, want ...string) *model.Launch {
	h.t.Helper()
	findsPlace := h.store.View().HasFreeSlot(run)
	launch := h.launchNext(run)
	var got []string
	if launch != nil {
		got = launch.Machines
	}
	if !slices.Equal(got, want) || findsPlace != (len(want) > 0) {
		h.t.Fatalf("launched %v with FindsPlace = %t, want %v", got, findsPlace, want)
	}
	return launch
}

func TestOnlyBatchesOfNamedMachinesWaitForBusyMachine(t *testing.T) {
	all := []string{"m1", "m2", "m3"}
	tests := []struct {
		name      string
		batchSize int
		named     []string
		busy      string
		want      []string
	}{
		{"first machine is busy", 1, all, "m1", nil},
		{"batch ends at the busy machine", 3, all, "m2", []string{"m1"}},
		{"no batches", 0, all, "m1", []string{"m2", "m3"}},
		{"no named machines", 1, nil, "m1", []string{"m2"}},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newDiskHarness(t, inBatchesOf(test.batchSize))
			h.launchManually("holder", nil, test.busy)

			run := h.startOn(test.named, all...)

			h.assertNextLaunch(run, test.want...)
		})
	}
}

func TestRetryWaitsForItsFailedMachine(t *testing.T) {
	h := newDiskHarness(t, func(j *model.Job) {
		j.Batch.Size = 1
		j.StopAfterFailures.Machines = 1
		j.Retry.Times = 1
	})
	first := h.launchManually("j", nil, "m1", "m2")
	h.endTargets(first, 1)
	h.launchNext(first.Run)
	holder := h.launchManually("holder", nil, "m1")

	retry, _ := h.launchRetry(first.Run)

	h.assertNextLaunch(retry.Num)
	h.endTargets(holder, 0)
	h.assertNextLaunch(retry.Num, "m1")
}

func TestRepeatedRolloutWaitsForItsUnfinishedMachine(t *testing.T) {
	h := newDiskHarness(t, func(j *model.Job) {
		j.Batch.Size = 1
		j.Reboot = &model.Reboot{Command: "reboot"}
	})
	h.store.state.mutableJob("j").UnfinishedReboots = []string{"m2"}
	holder := h.launchManually("holder", nil, "m2")

	run := h.startOn(nil, "m1", "m2")

	h.assertNextLaunch(run)
	h.endTargets(holder, 0)
	h.assertNextLaunch(run, "m2")
}

func TestRunThatKeepsItsOrderReservesOnlyItsNextMachine(t *testing.T) {
	h := newDiskHarness(t, inBatchesOf(1))
	holder := h.launchManually("holder", nil, "m1")
	run := h.startOn([]string{"m1", "m2"}, "m1", "m2")
	other := h.resolveTo(h.startManually("other", nil), "m1", "m2")

	h.endTargets(h.assertNextLaunch(other, "m2"), 0)
	h.endTargets(holder, 0)

	h.assertNextLaunch(other)
	h.assertNextLaunch(run, "m1")
}

func TestKillOfBusyMachineLetsLaterMachinesGo(t *testing.T) {
	h := newDiskHarness(t, inBatchesOf(1))
	h.launchManually("holder", nil, "m1")
	run := h.startOn([]string{"m1", "m2"}, "m1", "m2")
	h.assertNextLaunch(run)

	mustAccept(t, h.apply(&Kill{Run: run, Machines: []string{"m1"}}))

	h.assertNextLaunch(run, "m2")
}

func TestRunStopsWaitingForMachineThatWillNotStart(t *testing.T) {
	tests := []struct {
		name    string
		code    int // the result on m1
		command Command
		want    []string
	}{
		{
			name:    "maintenance of the busy machine",
			command: newSetWindows(machineWindows("m2")...),
			want:    []string{"m1 ok", "m2 maintenance", "m3 launched"},
		},
		{name: "too many failures", code: 1, want: []string{"m1 failed", "m2 not-started", "m3 not-started"}},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newDiskHarness(t, func(j *model.Job) {
				j.Batch.Size = 1
				j.StopAfterFailures.Machines = 1
			})
			h.launchManually("holder", nil, "m2")
			first := h.launchManually("j", []string{"m1", "m2", "m3"})
			h.endTargets(first, test.code)
			if test.command != nil {
				if h.store.View().NextLaunchEndsTargets(first.Run, h.now) {
					t.Fatal("the run stops waiting without a reason")
				}
				mustAccept(t, h.apply(test.command))
			}

			if h.store.View().NextLaunchEndsTargets(first.Run, h.now) {
				h.launchNext(first.Run)
			}

			if got := h.targetStates(first.Run); !slices.Equal(got, test.want) {
				t.Errorf("machines = %q, want %q", got, test.want)
			}
		})
	}
}
