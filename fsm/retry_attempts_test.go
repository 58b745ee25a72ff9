package fsm

import (
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// subsetJob returns a job that runs on only numberOfTargets of its matching machines, and is retried without delay.
func subsetJob(numberOfTargets, retries int, retryLost bool) *model.Job {
	j := testJob("j")
	j.NumberOfTargets, j.Retry = numberOfTargets, model.Retry{Times: retries, IncludesLost: retryLost}
	return j
}

// retryOnMatched retries a run and lets the retry pick from matched, in that order. A "-" prefix marks a machine as
// down. It returns the launch and the machines that were picked, or nil if nothing was launched.
func (h *harness) retryOnMatched(num uint64, matched ...string) (*model.Launch, []string) {
	h.t.Helper()
	next := h.applyAsLeader(&RetryRuns{Runs: []uint64{num}}).(RetryRunsResult).Runs[0]
	if next == 0 {
		h.t.Fatalf("run %d was not retried: %+v", num, h.run(num).Attempt)
	}
	if len(h.run(next).Machines) > 0 {
		h.t.Fatalf("the retry is limited to %v, want no named machines", h.run(next).Machines)
	}
	setTargets := &SetTargets{Run: next, ListID: "1", Last: true, Machines: matched}
	for i, name := range matched {
		if strings.HasPrefix(name, "-") {
			setTargets.Machines[i] = name[1:]
			setTargets.DownIndexes = append(setTargets.DownIndexes, i)
		}
	}
	mustAccept(h.t, h.applyAsLeader(setTargets))
	launch := h.applyAsLeader(&LaunchBatch{Run: next}).(BatchLaunched).Launch
	if launch == nil {
		return nil, nil
	}
	return launch, launch.Machines
}

// A run can end after its job was edited and then removed. By then, the job's last definition has been deleted, because
// nothing refers to it.
func TestRunEndsAfterJobWasEditedAndRemoved(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), retryingJob(1))
	_, launch := h.launchRun("j", t0+1, "a")
	changed := retryingJob(2)
	h.configure(model.DefaultSettings(), changed)
	h.configure(model.DefaultSettings(), testJob("other"))
	h.configure(model.DefaultSettings(), testJob("another"))
	h.endTargets(launch, 1)
	if got := h.run(launch.Run); got.State != model.RunFailed ||
		got.Attempt.DropReason != "the job was removed" {
		t.Errorf("run is %s with attempt %+v, want failed and the retry dropped for removal", got.State, got.Attempt)
	}
}

func TestRetryPicksNewMachines(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), subsetJob(1, 4, true))

	_, launch := h.launchRun("j", t0+1, "a", "b", "c", "d")
	steps := []struct {
		code    int
		matched []string
		want    string
	}{
		{1, []string{"a", "b", "c"}, "b"},       // a machine that has not failed comes first
		{asLost, []string{"b", "-c", "a"}, "a"}, // lost machines come last; down machines are skipped
		{asUnreachable, []string{"a", "b"}, "b"},
		{1, []string{"b", "a"}, "b"}, // a was lost, b failed twice
	}

	for i, step := range steps {
		h.endTargets(launch, step.code)
		var got []string
		launch, got = h.retryOnMatched(launch.Run, step.matched...)
		if !slices.Equal(got, []string{step.want}) {
			t.Fatalf("retry %d ran on %v, want %s", i+1, got, step.want)
		}
		if h.store.View().s.namedMachines != 0 {
			t.Errorf("namedMachines = %d, want 0", h.store.View().s.namedMachines)
		}
	}

	h.endTargets(launch, 0)
	if r := h.run(launch.Run); r.State != model.RunOK || r.Text != "1 of 1 machines ok, after 4 retries" {
		t.Errorf("run is %s (%s), want ok after 4 retries", r.State, r.Text)
	}
}

// A retry does not pick a machine that has already succeeded, or where the command may still be running.
func TestRetrySkipsSucceededAndLostMachines(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), subsetJob(4, 2, false))
	r, launch := h.launchRun("j", t0+1, "ok", "fails", "lost", "away")
	h.endTargets(launch, 0, 1, asLost, asUnreachable)
	lost := model.TargetRef{Run: r.Num, Target: 2}
	launch, got := h.retryOnMatched(launch.Run, "ok", "lost", "fails", "away", "new")
	if !slices.Equal(got, []string{"new", "fails"}) {
		t.Fatalf("retry ran on %v, want [new fails]", got)
	}
	// The lost machine reports a late success.
	h.report(lost, 3, resultUpdate(1, 0))
	h.endTargets(launch, 0, 0)
	if r := h.run(launch.Run); r.State != model.RunOK || r.Text != "4 of 4 machines ok, after a retry" {
		t.Errorf("run is %s (%s), want 4 of 4 machines ok after a retry", r.State, r.Text)
	}
}

func TestRetryFailsWhenNoMachineIsLeft(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), subsetJob(2, 1, false))
	_, launch := h.launchRun("j", t0+1, "ok", "gone")
	h.endTargets(launch, 0, 1)
	if launch, _ := h.retryOnMatched(launch.Run, "ok"); launch != nil {
		t.Errorf("retry launched on %v, want no launch", launch.Machines)
	}
	if r := h.store.View().newestRun("j"); r.State != model.RunFailed {
		t.Errorf("run is %s (%s), want failed", r.State, r.Text)
	}
}

// newestRun returns the job's newest run.
func (v *View) newestRun(job string) *model.Run {
	j, _ := v.s.jobs.Get(job)
	r, _ := v.Run(j.Runs[len(j.Runs)-1])
	return r
}

func TestRetryKeepsNamedMachines(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), subsetJob(1, 1, false))
	launch := h.launchManually("j", []string{"a"})
	h.endTargets(launch, 1)

	next, _ := h.launchRetry(launch.Run)

	if !slices.Equal(next.Machines, []string{"a"}) {
		t.Errorf("retry machines = %v, want [a]", next.Machines)
	}
}

func TestNoRetryReason(t *testing.T) {
	const lostHint = ", and the command may still run there (`retry: {lost: true}` retries those too)"
	tests := []struct {
		name  string
		times int
		codes []int
		kill  bool
		want  string
	}{
		{"lost", 2, []int{0, asLost}, false, "b was lost" + lostHint},
		{"several lost", 2, []int{asLost, asLost, asLost}, false, "a and 2 more were lost" + lostHint},
		{"killed", 2, []int{1}, true, "killed by tester"},
		{"no retries", 0, []int{1}, false, ""},
		{"all is well", 2, []int{0}, false, ""},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarness(t)
			h.configure(model.DefaultSettings(), retryingJob(test.times))

			r, launch := h.launchRun("j", t0+1, []string{"a", "b", "c"}[:len(test.codes)]...)
			if test.kill {
				h.apply(&Kill{Run: r.Num})
			} else {
				h.endTargets(launch, test.codes...)
			}
			got := ""
			if a := h.run(r.Num).Attempt; a != nil {
				got = a.DropReason
			}
			if got != test.want {
				t.Errorf("reason = %q, want %q", got, test.want)
			}
		})
	}
	h := newHarness(t)
	h.configure(model.DefaultSettings(), retryingJob(1))

	_, launch := h.launchRun("j", t0+1, "a", "b")
	h.endTargets(launch, 1, asLost)
	h.now += 300_000
	next, launch := h.launchRetry(launch.Run)
	h.endTargets(launch, 1)

	if got := h.run(next.Num).Attempt.DropReason; got != "the retry limit is reached (once)" {
		t.Errorf("after the last retry: reason = %q, want the retry limit", got)
	}
}
