package scheduler

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// After downtime, due ticks are caught up with the new configuration. Ticks of deleted or rescheduled jobs are recorded
// as skipped, each exactly once.
func TestReplaceSkipsTicksOfChangedJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		start := time.Now().Unix()
		for _, name := range []string{"deleted", "moved", "stays", "corrected"} {
			h.model.putJob(newTestJob(name), start)
		}
		time.Sleep(2*time.Minute + time.Second) // there is no leader during this time
		now := time.Now().Unix()
		moved, corrected := newTestJob("moved"), newTestJob("corrected")
		moved.Schedule.Sec, corrected.Command = "30", "new"
		newSchedules := map[string]model.Schedule{
			"moved": moved.Schedule, "corrected": corrected.Schedule, "stays": newTestJob("stays").Schedule,
		}
		h.model.term = 1
		err := h.sched.ApplyConfigBeforeLead(t.Context(), 1, func() {
			h.model.putJob(moved, now)
			h.model.putJob(corrected, now)
		}, func(job string) (model.Schedule, bool) { schedule, ok := newSchedules[job]; return schedule, ok })
		if err != nil {
			t.Fatal(err)
		}
		h.model.term = 0
		h.lead()
		time.Sleep(time.Second)
		synctest.Wait()
		h.model.mu.Lock()
		defer h.model.mu.Unlock()
		for name, want := range map[string]struct {
			runs  int
			skips []model.SkipReason
		}{
			"deleted":   {0, []model.SkipReason{model.SkipMissed, model.SkipChanged}},
			"moved":     {0, []model.SkipReason{model.SkipMissed, model.SkipChanged}},
			"stays":     {1, []model.SkipReason{model.SkipMissed}},
			"corrected": {1, []model.SkipReason{model.SkipMissed}},
		} {
			j, ticks := h.model.jobs[name], uint64(0)
			var got []model.SkipReason
			for _, skip := range j.skips {
				got, ticks = append(got, skip.Reason), ticks+skip.Count
			}
			ticks += uint64(len(j.ticks))
			if len(j.ticks) != want.runs || !slices.Equal(got, want.skips) || ticks != 2 {
				t.Errorf("%s: got %d runs and skips %v, want the case's outcomes for 2 ticks\n%s",
					name, len(j.ticks), j.skips, strings.Join(h.model.log, "\n"))
			}
			for _, run := range j.ticks {
				if def := h.model.defs[h.model.runs[run].Digest]; name == "corrected" && def.Command != "new" {
					t.Errorf("the catch-up run uses %+v, want the new command", def)
				}
			}
		}
	})
}

// The unstarted targets of a deleted job never start. Started commands and the runs of other jobs are not affected.
func TestReplaceEndsRunsOfDeletedJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		h.model.term = 1
		state, runs := h.sched.options.State(1), map[string]uint64{}
		for _, name := range []string{"claimed", "rollout", "stays", model.ExecJob} {
			job := newTestJob(name)
			job.Batch.Size = 1
			h.model.putJob(job, time.Now().Unix())
			h.model.mu.Lock()
			runs[name] = h.model.createRun(h.model.jobs[name], time.Now().Unix(), model.CauseTick)
			if name == model.ExecJob {
				h.model.runs[runs[name]].Cause = model.CauseExec
			}
			h.model.mu.Unlock()
			if name == "claimed" {
				continue
			}
			machines := []model.ResolvedMachine{{Machine: "a", Up: true}, {Machine: "b", Up: true}}
			if err := state.SetTargets(t.Context(), runs[name], machines); err != nil {
				t.Fatal(err)
			}

			// ExecuteBatch moves machine a to Granted.
			if _, err := state.ExecuteBatch(t.Context(), runs[name], 0); err != nil {
				t.Fatal(err)
			}
		}

		err := h.sched.ApplyConfigBeforeLead(t.Context(), 1, nil, func(job string) (model.Schedule, bool) {
			return newTestJob("stays").Schedule, job == "stays"
		})
		if err != nil {
			t.Fatal(err)
		}
		h.model.mu.Lock()
		defer h.model.mu.Unlock()
		if r := h.model.runs[runs["claimed"]]; r.State != model.RunNoTargets || r.Text == "" {
			t.Errorf("the claimed run is %s: %s, want RunNoTargets with a reason", r.State, r.Text)
		}
		for name, want := range map[string]model.TargetState{
			"rollout": model.NotStarted, "stays": model.Waiting, model.ExecJob: model.Waiting,
		} {
			if got := h.model.runs[runs[name]].targets; got[0].State != model.Granted || got[1].State != want {
				t.Errorf("%s: a is %s, b is %s, want a granted, and b waiting only if the job remains",
					name, got[0].State, got[1].State)
			}
		}
	})
}
