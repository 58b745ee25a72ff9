package fsm

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// assertStoppedJobs checks which of the active jobs are paused or under maintenance.
func (h *harness) assertStoppedJobs(want ...string) {
	h.t.Helper()
	var got []string
	view := h.store.View()
	view.Jobs("", func(status model.JobStatus) bool {
		if view.JobInMaintenance(status.Job, h.now) {
			got = append(got, status.Job.Name)
		}
		return true
	})
	if !slices.Equal(got, want) {
		h.t.Fatalf("stopped jobs = %q, want %q", got, want)
	}
}

func (h *harness) pauseJob(name string) {
	h.t.Helper()
	mustAccept(h.t, h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeJob, Name: name, Pause: true}}))
}

func TestOnlyRenamedJobInheritsPause(t *testing.T) {
	tests := []struct {
		name string
		edit func(*model.Job)
		want []string
	}{
		{"only the name", func(*model.Job) {}, []string{"new"}},
		{"other file and schedule", func(j *model.Job) {
			j.Group = "other"
			j.Schedule.Sec = "0"
		}, []string{"new"}},
		{"other command", func(j *model.Job) { j.Command = "false" }, nil},
		{"other targets", func(j *model.Job) { j.Targets = []string{"db-*"} }, nil},
		{"other variables", func(j *model.Job) { j.Env = map[string]string{"CUSTOMER": "b"} }, nil},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newConfiguredHarness(t, model.DefaultSettings(), testJob("old"), testJob("twin"))
			h.pauseJob("old")
			added := testJob("new")
			test.edit(added)

			h.configure(model.DefaultSettings(), added, testJob("twin"))

			h.assertStoppedJobs(test.want...)
		})
	}
}

func TestRenamedJobIsResumedUnderItsNewName(t *testing.T) {
	h := newConfiguredHarness(t, model.DefaultSettings(), testJob("old"))
	h.pauseJob("old")
	h.configure(model.DefaultSettings(), testJob("new"))
	h.assertStoppedJobs("new")

	mustAccept(t, h.apply(&LiftWindow{Scope: model.ScopeJob, Name: "new", Pause: true}))
	h.assertStoppedJobs()
	h.configure(model.DefaultSettings(), testJob("old"))
	h.assertStoppedJobs()
}

func TestRenamedTwinsAreMatchedBySchedule(t *testing.T) {
	hourly := func(name string) *model.Job {
		j := testJob(name)
		j.Schedule.Min = "0"
		return j
	}
	h := newConfiguredHarness(t, model.DefaultSettings(), testJob("a"), hourly("b"))
	h.pauseJob("b")

	h.configure(model.DefaultSettings(), hourly("c"), testJob("d"))

	h.assertStoppedJobs("c")
}

func TestPlannedMaintenanceFollowsRenamedJob(t *testing.T) {
	h := newConfiguredHarness(t, model.DefaultSettings(), testJob("old"))
	mustAccept(t, h.apply(newSetWindows(model.Window{
		Scope: model.ScopeJob, Name: "old", Planned: true, FromMillis: h.now + 1000, UntilMillis: h.now + 2000,
	})))

	h.configure(model.DefaultSettings(), testJob("new"))

	h.assertStoppedJobs()
	h.now += 1000
	h.assertStoppedJobs("new")
	h.now += 1000
	h.assertStoppedJobs()
}

func TestMaintenanceInFilesFollowsRenamedJobWhileItIsListed(t *testing.T) {
	h := newHarness(t)
	activate := func(listed []string, names ...string) {
		settings, _ := json.Marshal(model.DefaultSettings())
		c := &ApplyConfig{ID: fmt.Sprint(h.index), Last: true, Settings: settings}
		c.Maintenance.Jobs = listed
		for _, name := range names {
			encoded, digest := encodedJob(t, testJob(name))
			mustAccept(t, h.apply(&PutDefinitions{Encoded: [][]byte{encoded}}))
			c.Jobs = append(c.Jobs, digest)
		}
		mustAccept(t, h.applyAsLeader(c))
	}
	activate([]string{"a"}, "a")

	activate([]string{"a"}, "b")
	h.assertStoppedJobs("b")
	activate([]string{"a"}, "c")
	h.assertStoppedJobs("c")
	activate([]string{"a"}, "a", "c")
	h.assertStoppedJobs("a")
	activate([]string{"a"}, "c", "d")
	h.assertStoppedJobs("d")
	activate(nil, "c", "d")
	h.assertStoppedJobs()
}
