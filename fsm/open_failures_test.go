package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// launchManually starts a manual run and launches its first batch. The run is limited to the machines in named. If
// named is nil, it covers the whole job, which matches the machines in matched.
func (h *harness) launchManually(job string, named []string, matched ...string) *model.Launch {
	h.t.Helper()
	h.now += 1000
	res := h.apply(&StartRun{Request: model.StartRequest{
		Job: job, IdempotencyKey: fmt.Sprint("k", h.index), Machines: named,
	}})
	started, ok := res.(RunStarted)
	if !ok {
		h.t.Fatalf("start on %v = %+v, want RunStarted", named, res)
	}
	if named != nil {
		matched = named
	}
	mustAccept(h.t, h.applyAsLeader(&SetTargets{Run: started.Run, ListID: "1", Last: true, Machines: matched}))
	return h.applyAsLeader(&LaunchBatch{Run: started.Run}).(BatchLaunched).Launch
}

// machinesWithFailures returns the machines on which the job is failing, or has failed and waits for its retry.
func (s *state) machinesWithFailures(job string) []string {
	machines := s.failingMachines(job) // before Rules6
	j, _ := s.jobs.Get(job)
	for _, p := range j.openProblemsOfKind(problemFailed, anyProblem) {
		machines = append(machines, p.Machine)
	}
	for _, st := range j.Starts {
		for _, m := range st.Machines {
			if st.Open && !m.isBusy() && !j.isRepaired(&st, m.Machine) {
				machines = append(machines, m.Machine)
			}
		}
	}
	slices.Sort(machines)
	return slices.Compact(machines)
}

// assertFailing checks that the job is failing on exactly these machines. Unless statusRun is 0, it also checks that
// this run represents the job's status.
func (h *harness) assertFailing(job string, statusRun uint64, machines ...string) {
	h.t.Helper()
	got := h.store.state.machinesWithFailures(job)
	if !slices.Equal(got, machines) || (statusRun != 0 && h.jobStatus(job).StatusRun.Num != statusRun) {
		h.t.Fatalf("%s fails on %v with status run %+v; want %v and run %d",
			job, got, h.jobStatus(job).StatusRun, machines, statusRun)
	}
}

// lastEventSuccess returns "yes" if the run that finished last counted as a success of the whole job, and else "no".
func (h *harness) lastEventSuccess() (last string) {
	for _, e := range h.events() {
		switch {
		case e.Type != model.EventRunFinished:
		case e.Success != model.SuccessDecidedLater:
			last = e.Success
		case h.run(e.Ref.Run).SuccessPropagated:
			last = "yes"
		default:
			last = "no"
		}
	}
	return last
}

// A success on a healthy machine does not clear the failure on another machine. Until the failed machine succeeds, the
// failure stays open, its retry stays planned, and heartbeat_url is not called.
func TestOpenFailureIsClearedOnlyOnItsMachine(t *testing.T) {
	h := newHarness(t)
	j := notifyingJob("j", 0, "ops")
	j.Retry = model.Retry{Times: 1, Delay: 5 * time.Minute}
	h.configure(model.DefaultSettings(), dependentJob("b"), j)

	first := h.launchManually("j", nil, "m1", "m2")
	h.endTargets(first, 0, 1)
	h.endTargets(h.launchManually("j", []string{"m1"}), 0)
	if got := h.run(first.Run); !got.HasRetry() || h.lastEventSuccess() != "no" || h.parentRunIDs("b") != nil {
		t.Fatalf("after a run on the healthy machine: attempt = %+v, success = %s; want a retry and no",
			got.Attempt, h.lastEventSuccess())
	}

	h.now += 300_000
	next, launch := h.launchRetry(first.Run)
	h.endTargets(launch, 1)
	h.assertFailing("j", next.Num, "m2")

	h.endTargets(h.launchManually("j", []string{"m1"}), 0)
	h.assertFailing("j", next.Num, "m2")
	h.assertAlerts("alert-raised failed j ops")

	fixed := h.launchManually("j", []string{"m2"})
	h.endTargets(fixed, 0)
	h.assertFailing("j", fixed.Run)
	h.assertAlerts("alert-raised failed j ops", "alert-ended failed j ops")
	if got := h.parentRunIDs("b"); h.lastEventSuccess() != "yes" || len(got) != 1 || got[0] != h.run(fixed.Run).ID {
		t.Fatalf("after the failed machine succeeded: success = %s, b after %v; want yes and one start",
			h.lastEventSuccess(), got)
	}

	h.endTargets(h.launchManually("j", []string{"m1"}), 0)
	if h.lastEventSuccess() != "no" || len(h.parentRunIDs("b")) != 1 {
		t.Error("a single-machine run of a healthy job counted as a success of the whole job")
	}
}

// If a manual run succeeds on a failed machine before the retry is due, the retry skips that machine, and no alert is
// raised for it.
func TestRetrySkipsClearedFailures(t *testing.T) {
	h := newHarness(t)
	j := notifyingJob("j", 0, "ops")
	j.Retry = model.Retry{Times: 1, Delay: 5 * time.Minute}
	h.configure(model.DefaultSettings(), j)

	first := h.launchManually("j", nil, "m1", "m2", "m3")
	h.endTargets(first, 0, 1, 1)
	h.endTargets(h.launchManually("j", []string{"m2"}), 0)
	h.now += 300_000
	next, launch := h.launchRetry(first.Run)
	if !slices.Equal(next.Machines, []string{"m3"}) {
		t.Fatalf("retry machines = %v, want [m3]", next.Machines)
	}

	h.endTargets(launch, 0)
	if h.run(next.Num).Text != "3 of 3 machines ok, after a retry" || h.lastEventSuccess() != "yes" {
		t.Errorf("retry = %+v, want 3 of 3 machines ok and a success event", h.run(next.Num))
	}

	first = h.launchManually("j", nil, "m1", "m2")
	h.endTargets(first, 0, 1)
	h.endTargets(h.launchManually("j", []string{"m2"}), 0)
	if a := h.run(first.Run).Attempt; a.RetryMillis != 0 || a.DropReason != nothingToRetryText ||
		h.lastEventSuccess() != "yes" {
		t.Errorf("attempt = %+v, success = %s; want nothing to retry and yes", a, h.lastEventSuccess())
	}
	h.assertAlerts()
}

// While a run is still in progress on one machine, another run can already clear its failure on a different machine.
func TestOpenFailureIsClearedBeforeItsRunEnds(t *testing.T) {
	h := newHarness(t)
	j := notifyingJob("j", 0, "ops")
	j.Retry = model.Retry{Times: 1, Delay: time.Minute}
	h.configure(model.DefaultSettings(), j)
	long := h.launchManually("j", nil, "m1", "m2")
	h.requestGrant(long, 0, 1)
	h.requestGrant(long, 1, 1)
	h.report(targetRef(long, 1), 1, resultUpdate(1, 1))
	h.endTargets(h.launchManually("j", []string{"m2"}), 0)
	if h.lastEventSuccess() != "no" {
		t.Fatal("a success was reported before the long run ended")
	}
	h.report(targetRef(long, 0), 1, resultUpdate(1, 0))
	if r := h.run(long.Run); r.State != model.RunFailed || r.HasRetry() || h.lastEventSuccess() != "yes" ||
		h.jobStatus("j").StatusRun.State != model.RunOK {
		t.Errorf("run = %+v, success = %s; want it failed without a retry, and the job ok", r, h.lastEventSuccess())
	}
	h.assertAlerts()
}

// With "overlap: machine", runs skip a machine on which the job hangs. Their successes on other machines don't clear
// the failure on the skipped machine.
func TestOpenFailureStaysOnSkippedMachine(t *testing.T) {
	h := newHarness(t)
	j := notifyingJob("j", 0, "ops")
	j.OverlapScope = model.OverlapMachine
	h.configure(model.DefaultSettings(), j)

	first := h.launchManually("j", nil, "m1", "m2")
	h.endTargets(first, 0, 1)
	hanging := h.launchManually("j", nil, "m1", "m2")
	h.requestGrant(hanging, 0, 1)
	h.requestGrant(hanging, 1, 1)
	h.report(targetRef(hanging, 0), 1, resultUpdate(1, 0))
	for range 3 {
		h.endTargets(h.launchManually("j", nil, "m1", "m2"), 0)
		h.assertFailing("j", first.Run, "m2")
	}
	h.openHangs()
	h.report(targetRef(hanging, 1), 1, resultUpdate(1, 1))
	h.assertFailing("j", hanging.Run, "m2")
	h.assertAlerts("alert-raised failed j ops", "alert-raised missed j ops") // three starts have skipped m2

	h.endTargets(h.launchManually("j", nil, "m1", "m2"), 0, 0)
	h.assertFailing("j", 0)
	h.assertAlerts("alert-raised failed j ops", "alert-raised missed j ops", "alert-ended missed j ops")
}

func TestOpenFailuresAfterNextRun(t *testing.T) {
	tests := []struct {
		name    string
		editJob func(*model.Job)
		nextRun func(h *harness)
		want    []string
	}{
		{"a success of the whole job settles what it no longer matches", nil,
			func(h *harness) { h.endTargets(h.launchManually("j", nil, "m1"), 0) }, nil},
		{"a failure of it settles the machines that are ok", nil, func(h *harness) {
			h.endTargets(h.launchManually("j", nil, "m1", "m2", "m3"), 1, 0, 1)
		}, []string{"m1", "m3"}},
		{"a run on two machines settles one and adds the other", nil,
			func(h *harness) { h.endTargets(h.launchManually("j", []string{"m1", "m2"}), 1, 0) }, []string{"m1", "m3"}},
		{"a machine that doesn't exist is no failure", nil, func(h *harness) {
			h.now += 1000
			num := h.apply(&StartRun{
				Request: model.StartRequest{Job: "j", IdempotencyKey: "typo", Machines: []string{"mm"}},
			}).(RunStarted).Run
			h.applyAsLeader(&EndRun{Run: num, State: model.RunNoTargets})
			num = h.apply(&StartRun{
				Request: model.StartRequest{Job: "j", IdempotencyKey: "typos", Machines: []string{"mm", "m2"}},
			}).(RunStarted).Run
			mustAccept(h.t, h.applyAsLeader(&SetTargets{Run: num, ListID: "1", Last: true, Machines: []string{"m2"}}))
			h.endTargets(h.applyAsLeader(&LaunchBatch{Run: num}).(BatchLaunched).Launch, 0)
		}, []string{"m3"}},
		{"a kill settles nothing", nil, func(h *harness) {
			launch := h.launchManually("j", nil, "m1", "m2", "m3")
			h.apply(&Kill{Run: launch.Run})
		}, []string{"m2", "m3"}},
		{"a success that the job puts up with settles all", func(j *model.Job) { j.MinSuccess = 5000 },
			func(h *harness) { h.endTargets(h.launchManually("j", nil, "m1", "m2", "m3", "m4"), 0, 1, 1, 0) }, nil},
		{"named machines count only for themselves", func(j *model.Job) { j.NumberOfTargets = 3 },
			func(h *harness) { h.endTargets(h.launchManually("j", []string{"m3", "m4", "m5"}), 0, 0, 0) },
			[]string{"m2"}},
		{"a launch that failed is of the whole job", nil, func(h *harness) {
			h.now += 1000
			num := h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "launch"}}).(RunStarted).Run
			h.applyAsLeader(&EndRun{Run: num, State: model.RunLaunchFailed})
			h.endTargets(h.launchManually("j", []string{"m2", "m3"}), 0, 0)
		}, []string{""}},
		{"until it is known on which machines", nil, func(h *harness) {
			h.now += 1000
			num := h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "launch"}}).(RunStarted).Run
			h.applyAsLeader(&EndRun{Run: num, State: model.RunLaunchFailed})
			h.endTargets(h.launchManually("j", nil, "m1", "m2", "m3"), 0, 1, 0)
		}, []string{"m2"}},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarness(t)
			j := testJob("j")
			if test.editJob != nil {
				test.editJob(j)
			}
			h.configure(model.DefaultSettings(), j)

			h.endTargets(h.launchManually("j", nil, "m1", "m2", "m3"), 0, 1, 1)
			h.assertFailing("j", 0, "m2", "m3")
			test.nextRun(h)
			h.assertFailing("j", 0, test.want...)

			s, _, err := readSnapshot(strings.NewReader(string(snapshotBytes(t, h.store))), eagerPacking)
			if err != nil || !slices.Equal(s.machinesWithFailures("j"), test.want) {
				t.Errorf("after a snapshot: wrong failing machines %v, err = %v", s.machinesWithFailures("j"), err)
			}
		})
	}
}

// A late success clears the assumed failure, even if a retry has taken that failure over. It does not clear the failure
// of a newer run.
func TestLateResultClearsOnlyItsOwnFailure(t *testing.T) {
	h := newHarness(t)
	j := notifyingJob("j", 0, "ops")
	j.Retry = model.Retry{Times: 1, Delay: time.Minute}
	h.configure(model.DefaultSettings(), dependentJob("b"), j)

	first := h.launchManually("j", nil, "m1", "m2", "m3")
	h.endTargets(first, 0, asLost, 1)
	h.now += 60_000
	next, launch := h.launchRetry(first.Run)
	h.endTargets(launch, 0)
	h.assertFailing("j", next.Num, "m2")

	h.endTargets(h.launchManually("j", []string{"m1"}), 0)
	h.report(targetRef(first, 1), 2, resultUpdate(1, 0))
	h.assertFailing("j", next.Num)
	h.assertAlerts("alert-raised failed j ops", "alert-ended failed j ops")
	if got := h.parentRunIDs("b"); len(got) != 1 {
		t.Errorf("b started after %v, want one start", got)
	}

	first = h.launchManually("j", nil, "m1", "m2")
	h.endTargets(first, 0, asLost)
	newer := h.launchManually("j", []string{"m2"})
	h.endTargets(newer, 1)
	h.report(targetRef(first, 1), 2, resultUpdate(1, 0))
	h.assertFailing("j", 0, "m2")
	if !h.run(newer.Run).HasRetry() {
		t.Error("the late result canceled the retry of the newer failure")
	}
}

// When Rules3 becomes active, open failures are derived from each job's newest runs. This happens both in an upgraded
// cluster and when an older backup is restored.
func TestRules3RebuildsOpenFailures(t *testing.T) {
	h := newHarnessWithRules(t, &Rules2{})
	j := notifyingJob("j", 0, "ops")
	j.Retry = model.Retry{Times: 1, Delay: time.Minute}
	h.configure(model.DefaultSettings(), notifyingJob("hung", 0), j, notifyingJob("ok", 0))
	h.endTargets(h.launchManually("ok", nil, "m1", "m2"), 0, 1)
	h.endTargets(h.launchManually("ok", nil, "m1", "m2"), 0, 0)
	first := h.launchManually("j", nil, "m1", "m2", "m3")
	h.endTargets(first, 0, asLost, 1)
	h.now += 60_000
	next, launch := h.launchRetry(first.Run)
	h.endTargets(launch, 1)
	hung := h.launchManually("hung", nil, "m1", "m2")
	h.requestGrant(hung, 0, 1)
	h.requestGrant(hung, 1, 1)
	h.report(targetRef(hung, 1), 1, resultUpdate(1, 1))
	parts := h.takeBackup(false)
	check := func() {
		h.t.Helper()
		h.assertFailing("j", next.Num, "m2", "m3")
		h.assertFailing("ok", 0)
	}
	mustAccept(t, h.apply(NewestRules()))
	check()
	h.report(targetRef(hung, 0), 1, resultUpdate(1, 0))
	h.assertFailing("hung", hung.Run, "m2")
	h.endTargets(h.launchManually("j", []string{"m2", "m3"}), 0, 0)
	h.assertAlerts("alert-raised failed j ops", "alert-ended failed j ops")

	// A cluster with a history of its own keeps its problems, so restore into a new one.
	h = newHarness(t)
	h.restore("r", parts)
	check()
}

// The alert for a missed start ends only when the whole job succeeds, in a run that began after the miss. Dependent
// jobs don't wait for that.
func TestMissedStartAlertEndsWithWholeJobSuccess(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), dependentJob("b"), notifyingJob("j", 0, "ops"))

	before := h.launchManually("j", nil, "m1")
	h.now += 10_000
	h.applyAsLeader(&ClaimRuns{
		Claims: []model.Claim{
			{
				Job:      "j",
				Digest:   h.jobStatus("j").Digest,
				Tick:     h.now/1000 - 5,
				LastTick: h.now/1000 - 5,
				Count:    1,
				Skip:     model.SkipMissed,
			},
		},
	})
	h.endTargets(before, 0)
	h.endTargets(h.launchManually("j", []string{"m1"}), 0)
	h.assertAlerts("alert-raised missed j ops")
	if got := h.parentRunIDs("b"); !slices.Equal(got, []string{h.run(before.Run).ID}) {
		t.Errorf("b started after %v, want only after the successful run", got)
	}

	h.endTargets(h.launchManually("j", nil, "m1"), 0)
	h.assertAlerts("alert-raised missed j ops", "alert-ended missed j ops")
}
