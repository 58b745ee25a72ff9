package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// assertReports checks what the channels were sent since the last call. A report is written as its kind, and the
// machines that it names. The kind is "update" or "over" if it has no news.
func (h *harness) assertReports(want ...string) {
	h.t.Helper()
	var all []string
	for _, e := range h.events() {
		if e.Report == nil {
			continue
		}
		words := []string{e.State}
		switch {
		case e.Type == model.EventAlertEnded:
			words[0] = "over"
		case e.Report.HasOnlyEnded:
			words[0] = "update"
		case e.Report.Reminder:
			words[0] = "reminder"
		case e.Report.Problem.Blocked:
			words[0] = "blocked"
		}
		for _, machine := range e.Report.Problem.Machines {
			words = append(words, machine.Name)
		}
		all = append(all, strings.Join(words, " "))
	}

	if got := all[h.checkedReports:]; !slices.Equal(got, want) {
		h.t.Fatalf("reports = %q, want %q", got, want)
	}
	h.checkedReports = len(all)
}

// newReportingHarness configures a job "j" that notifies "ops", and a job "b" that starts after it.
func newReportingHarness(t *testing.T, edit func(*model.Job)) *harness {
	h := newHarness(t)
	j := notifyingJob("j", 0, "ops")
	if edit != nil {
		edit(j)
	}
	dependent := dependentJob("b")
	dependent.AllowOverlap = true
	h.configure(model.DefaultSettings(), dependent, j)
	return h
}

// runEverywhere runs the job "j" on the machines m1, m2 and so on, with one result for each (see endTargets).
func (h *harness) runEverywhere(codes ...int) *model.Launch {
	h.t.Helper()
	var machines []string
	for i := range codes {
		machines = append(machines, fmt.Sprint("m", i+1))
	}
	launch := h.launchManually("j", nil, machines...)
	h.endTargets(launch, codes...)
	return launch
}

func (h *harness) runOn(machine string, code int) {
	h.t.Helper()
	h.endTargets(h.launchManually("j", []string{machine}), code)
}

func (h *harness) assertStartsAfterSuccess(want int) {
	h.t.Helper()
	if got := h.parentRunIDs("b"); len(got) != want {
		h.t.Fatalf("the dependent job started after %q, want %d starts", got, want)
	}
}

func withOneRetry(j *model.Job) { j.Retry = model.Retry{Times: 1, Delay: time.Minute} }

func TestDeadMachineHidesNoOtherFailure(t *testing.T) {
	h := newReportingHarness(t, nil)

	h.runEverywhere(0, 0, asUnreachable)
	h.runEverywhere(0, 0, asUnreachable)
	h.assertReports("failed m3")

	h.runEverywhere(1, 1, asUnreachable)
	h.assertReports("failed m1 m2 m3")

	h.runEverywhere(0, 1, asUnreachable)
	h.assertReports("update m2 m3")

	h.runEverywhere(0, 0) // m3 is no longer a target
	h.assertReports("over")
}

func TestMachineThatIsOffKeepsItsFailure(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) {
		j.MaxUnreachable = model.FullShare
		j.NotifyAfter = 2
	})

	h.runEverywhere(0, 1)
	h.runEverywhere(0, asUnreachable)
	h.assertReports()

	h.runEverywhere(0, 1)
	h.runEverywhere(0, asUnreachable)
	h.assertReports("failed m2")
	h.assertFailing("j", 0, "m2")
}

// A frequent job skips a dead machine as busy, while an earlier run still waits for its answer.
func TestSkippingDeadMachineIsNoRecovery(t *testing.T) {
	for _, notifyAfter := range []int{1, 3} {
		t.Run(fmt.Sprint("notify_after ", notifyAfter), func(t *testing.T) {
			h := newReportingHarness(t, func(j *model.Job) { j.NotifyAfter = notifyAfter })
			h.runEverywhere(0, asUnreachable)

			for range 2 {
				waiting := h.launchManually("j", []string{"m2"})
				h.endTargets(h.launchManually("j", nil, "m1", "m2"), 0)
				h.endTargets(waiting, asUnreachable)
			}
			h.assertReports("failed m2")
			h.assertStartsAfterSuccess(0)

			h.runEverywhere(0, 0)
			h.assertReports("over")
			h.assertStartsAfterSuccess(1)
		})
	}
}

func TestRunSkippedOnEveryMachineIsNoRecovery(t *testing.T) {
	h := newReportingHarness(t, nil)
	failed := h.runEverywhere(1)
	h.assertReports("failed m1")

	h.startMaintenance("m1")
	h.resolveTo(h.startManually("j", nil), "m1")

	h.assertReports()
	h.assertFailing("j", failed.Run, "m1")
}

func TestKillExcusesOnlyMachinesThatItStopped(t *testing.T) {
	h := newReportingHarness(t, nil)
	launch := h.launchManually("j", nil, "m1", "m2", "m3")
	h.endTargets(launch, 1, 0)

	mustAccept(t, h.apply(&Kill{Run: launch.Run}))
	h.assertReports("failed m1")
	h.assertFailing("j", launch.Run, "m1")

	h.runOn("m1", 0)
	h.assertReports("over")
	h.assertStartsAfterSuccess(0)
}

func TestRetryKeepsNewerFailureOnOtherMachine(t *testing.T) {
	h := newReportingHarness(t, withOneRetry)
	first := h.runEverywhere(1, 0)
	newer := h.launchManually("j", []string{"m2"})
	h.endTargets(newer, 1)
	h.now += 60_000

	_, retry := h.launchRetry(first.Run)
	h.endTargets(retry, 0)
	_, retry = h.launchRetry(newer.Run)
	h.endTargets(retry, 1)

	h.assertReports("failed m2")
	h.assertStartsAfterSuccess(0)

	h.runOn("m2", 0)
	h.assertReports("over")
	h.assertStartsAfterSuccess(1)
}

func TestNewerFailureWithinThresholdDelaysNoDependentJob(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) {
		withOneRetry(j)
		j.MinSuccess = model.FullShare / 4 * 3
	})
	first := h.runEverywhere(1, 1, 0, 0)
	h.runOn("m4", 1)
	h.now += 60_000

	_, retry := h.launchRetry(first.Run)
	h.endTargets(retry, 0, 0)

	h.assertStartsAfterSuccess(1)
}

func TestFailureOfSparedMachineIsNew(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) {
		j.Batch = model.Batch{Size: 1}
		j.StopAfterFailures = model.MachineLimit{Machines: 1}
	})
	failFirstOf := func(machines ...string) {
		launch := h.launchManually("j", nil, machines...)
		h.endTargets(launch, 1)
		h.applyAsLeader(&LaunchBatch{Run: launch.Run, Batch: 1})
	}

	failFirstOf("m1", "m2")
	h.assertReports("failed m1 m2")

	failFirstOf("m2", "m1")
	h.assertReports("failed m2 m1")

	failFirstOf("m1", "m2")
	h.assertReports()
}

func TestCommandThatRunsDuringRestoreIsReportedAsLost(t *testing.T) {
	h := newReportingHarness(t, nil)
	parts := h.takeBackup(false)
	h.startAll(h.launchManually("j", nil, "m1"))

	mustAccept(t, h.restore("r", parts))
	mustAccept(t, h.apply(&LiftWindow{Scope: model.ScopeAll}))
	h.assertReports("failed m1")

	h.runEverywhere(0)
	h.assertReports("over")
}

func TestForeignRestoreReportsNothingDuringItsMaintenance(t *testing.T) {
	for _, test := range []struct {
		name    string
		prepare func(old *harness)
		want    []string
	}{
		{"running command", func(old *harness) {
			old.startAll(old.launchManually("j", nil, "m1"))
		}, []string{"failed m1"}},
		{"open failure", func(old *harness) { old.runEverywhere(1) }, []string{"failed m1"}},
		{"ended failure", func(old *harness) {
			old.runEverywhere(1)
			old.delaysReports = true
			old.runEverywhere(0)
		}, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			old, drill := newReportingHarness(t, nil), newHarness(t)
			drill.store.state.ClusterID = "drill"
			test.prepare(old)
			parts := old.takeBackup(false)
			drill.now = old.now + 1000

			for _, part := range parts {
				part.ID = "r"
				mustAccept(t, drill.apply(&part))
			}
			mustAccept(t, drill.apply(&Restore{ID: "r", Parts: len(parts), AllowOtherCluster: true}))
			drill.assertReports()

			mustAccept(t, drill.apply(&LiftWindow{Scope: model.ScopeAll}))
			drill.assertReports(test.want...)
		})
	}
}

func TestRetryOfFailedLaunchLeavesOutCoveredMachines(t *testing.T) {
	for name, named := range map[string][]string{"named machines": {"m1", "m2"}, "all machines": nil} {
		t.Run(name, func(t *testing.T) {
			h := newReportingHarness(t, withOneRetry)
			request := model.StartRequest{Job: "j", IdempotencyKey: "first", Machines: named}
			first := h.apply(&StartRun{Request: request}).(RunStarted).Run
			h.applyAsLeader(&EndRun{Run: first, State: model.RunLaunchFailed})
			h.runOn("m1", 0)
			h.now += 60_000

			num := h.applyAsLeader(&RetryRuns{Runs: []uint64{first}}).(RetryRunsResult).Runs[0]
			matched := h.run(num).Machines
			if named == nil {
				matched = []string{"m1", "m2"}
			}
			retry := h.launchNext(h.resolveTo(num, matched...))
			if !slices.Equal(retry.Machines, []string{"m2"}) {
				t.Fatalf("the retry runs on %q, want m2", retry.Machines)
			}

			h.endTargets(retry, 0)
			h.assertReports()
			h.assertStartsAfterSuccess(boolToInt(named == nil))
		})
	}
}

func TestRepairOfPartialStartIsNoSuccessOfTheJob(t *testing.T) {
	h := newReportingHarness(t, nil)

	h.runOn("m1", 1)
	h.runOn("m1", 0)

	h.assertReports("failed m1", "over")
	h.assertStartsAfterSuccess(0)
	h.assertJobStats("a repaired test", 0, 0)
}

func TestStartThatSkippedFailingMachineWaitsForItsRepair(t *testing.T) {
	h := newReportingHarness(t, nil)
	h.runEverywhere(1, 0)
	rerun := h.launchManually("j", []string{"m1"})
	h.requestGrant(rerun, 0, 1)

	h.endTargets(h.launchManually("j", nil, "m1", "m2"), 0)
	h.assertStartsAfterSuccess(0)

	h.report(targetRef(rerun, 0), 1, resultUpdate(1, 0))
	h.assertStartsAfterSuccess(1)
}

func TestOnlyFailureOfAutomaticStartNeedsDefaultParametersToEnd(t *testing.T) {
	tests := []struct {
		name      string
		rules     Command // at the time of the failure
		scheduled bool
	}{
		{"scheduled", NewestRules(), true},
		{"manual", NewestRules(), false},
		{"scheduled under Rules6", &Rules6{}, true},
		{"manual under Rules6", &Rules6{}, false},
		{"manual under Rules5", &Rules5{}, false},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarnessWithRules(t, test.rules)
			j := notifyingJob("j", 0, "ops")
			j.Parameters = map[string]string{"DRY": "yes|no"}
			j.Env = map[string]string{"DRY": "no"}
			h.configure(model.DefaultSettings(), j)
			run := func(dry string, code int) {
				h.endAll(h.launchNext(h.resolveTo(h.startManually("j", map[string]string{"DRY": dry}), "m1")), code)
			}
			if test.scheduled {
				_, launch := h.launchRun("j", t0+1, "m1")
				h.endAll(launch, 1)
			}
			run("no", 1)
			if test.rules.Code() >= CodeRules6 {
				h.assertReports("failed m1")
			}
			if test.rules.Code() != NewestRules().Code() {
				h.apply(NewestRules())
			}

			run("yes", 0)

			if test.scheduled {
				h.assertReports()
				run("no", 0)
			}
			h.assertReports("over")
		})
	}
}

func TestMarkCoversOnlyOpenProblems(t *testing.T) {
	h := newReportingHarness(t, nil)
	mustReject(t, h.apply(&MarkKnown{Job: "j"}), model.CodeConflict)
	h.runEverywhere(1, 0)
	mustAccept(t, h.apply(&MarkKnown{Job: "j"}))
	h.assertReports("failed m1")

	h.runEverywhere(1, 1)
	h.assertReports("failed m2 m1")
	if known := h.jobStatus("j").Known; known != nil {
		t.Errorf("the job is shown as known (%+v), although nobody has marked m2", known)
	}

	h.runEverywhere(1, 0)
	h.assertReports("update m1")
	if h.jobStatus("j").Known == nil {
		t.Error("the mark on m1 is gone")
	}
}

func TestProblemIsReportedAgainWhenMarkExpires(t *testing.T) {
	h := newReportingHarness(t, nil)
	h.runEverywhere(1)
	mustAccept(t, h.apply(&MarkKnown{Job: "j", ForMillis: 60_000}))

	h.now += 59_999
	h.reportProblems(ReportPace{})
	h.assertReports("failed m1")

	h.now++
	h.reportProblems(ReportPace{})
	h.assertReports("failed m1")
}

func TestFailureThatEndsBeforeTheReportIsStillReported(t *testing.T) {
	h := newReportingHarness(t, nil)
	h.delaysReports = true

	h.runEverywhere(1)
	h.runEverywhere(0)
	h.reportProblems(ReportPace{})

	h.assertReports("failed m1", "over")
}

func TestUnsteadyJobRecoversOnlyWhenItSettles(t *testing.T) {
	h := newReportingHarness(t, nil)
	h.delaysReports = true
	unsteady := ReportPace{PauseMillis: 1}

	h.runEverywhere(1)
	h.reportProblems(unsteady)
	h.runEverywhere(0)
	h.reportProblems(unsteady)
	h.assertReports("failed m1", "update")

	h.reportProblems(ReportPace{})
	h.assertReports("over")
}

func TestRecoveryWaitsForRetryOfOtherFailure(t *testing.T) {
	h := newReportingHarness(t, withOneRetry)
	first := h.runEverywhere(1, 0)
	mustAccept(t, h.apply(&Kill{Run: first.Run}))
	h.assertReports("failed m1")

	second := h.runEverywhere(0, 1)
	h.assertReports()

	h.now += 60_000
	_, retry := h.launchRetry(second.Run)
	h.endTargets(retry, 0)
	h.assertReports("over")
}

func TestRemovedJobReportsFailureThatAwaitedItsRetry(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) {
		withOneRetry(j)
		j.NotifyAfter = 2
	})
	h.runEverywhere(1)

	h.configure(model.DefaultSettings())

	h.assertReports("failed m1")
}

func TestRemovedJobStartsNoFurtherBatch(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) { j.Batch.Size = 1 })
	launch := h.launchManually("j", nil, "m1", "m2")
	h.configure(model.DefaultSettings())
	h.endTargets(launch, 0)

	if next := h.launchNext(launch.Run); next != nil {
		t.Errorf("the next batch starts on %q, want no batch", next.Machines)
	}
	h.assertReports("failed m2")
}

func TestNewChannelIsNotifiedOfOpenProblems(t *testing.T) {
	h := newReportingHarness(t, nil)
	h.runEverywhere(1)

	h.configure(model.DefaultSettings(), notifyingJob("j", 0, "dba"))
	h.runEverywhere(0)

	h.assertAlerts("alert-raised failed j ops", "alert-raised failed j dba", "alert-ended failed j dba")
}

func TestFailedPlannedStartIgnoresNotifyAfter(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) { j.NotifyAfter = 2 })
	at := h.now/1000 + 60
	id := h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k", At: at}}).(RunStarted).RunID

	h.endAll(h.launchNext(h.resolveTo(h.startPlanned(id, at*1000).Num, "m1")), 1)

	h.assertReports("failed m1")
}

func TestJobThatPicksMachinesHasOneProblem(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) { j.NumberOfTargets = 1 })

	for _, machine := range []string{"m1", "m2", "m3"} {
		h.endTargets(h.launchManually("j", nil, machine), 1)
	}
	h.assertReports("failed m1")
	h.assertFailing("j", 0, "m3")

	h.endTargets(h.launchManually("j", nil, "m1"), 0)
	h.assertReports("over")
}

// openHangs acts as a leader for which any run hangs that has blocked three starts.
func (h *harness) openHangs() {
	h.store.View().RunsInProgress(func(r RunInProgress) bool {
		if r.BlockedStarts >= minBlockedStarts {
			h.applyAsLeader(&MarkLate{Hanging: []uint64{r.Run.Num}})
		}
		return true
	})
}

func TestLateRunDoesNotRepeatFailure(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) { j.FinishWithin = time.Minute })

	for range 3 {
		launch := h.launchManually("j", nil, "m1")
		h.now += 61_000
		h.applyAsLeader(&MarkLate{Runs: h.store.View().LateRuns(h.now, 9)})
		h.endTargets(launch, 1)
	}

	h.assertReports("late", "failed m1")
}

func TestLostMachineBlocksJobThatPicksMachines(t *testing.T) {
	tests := []struct {
		name    string
		release func(*harness, *model.Launch)
	}{
		{"its result", func(h *harness, lost *model.Launch) {
			h.report(targetRef(lost, 0), 1, resultUpdate(1, 1))
			h.assertReports("failed m1")
		}},
		{"a kill", func(h *harness, lost *model.Launch) { mustAccept(h.t, h.apply(&Kill{Run: lost.Run})) }},
		{"a reboot", func(h *harness, lost *model.Launch) { h.endByReboot(targetRef(lost, 0), model.Lost) }},
		{"the timeout", func(h *harness, _ *model.Launch) { h.now += 2 * time.Hour.Milliseconds() }},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newReportingHarness(t, func(j *model.Job) {
				j.NumberOfTargets = 1
				j.Timeout = time.Hour
			})
			lost := h.launchManually("j", nil, "m1", "m2")
			h.endTargets(lost, asLost)
			h.now += 1000

			manual := &StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "x"}}
			mustReject(t, h.apply(manual), model.CodeConflict)
			if result := h.claim("j", h.now/1000); result.Skip != model.SkipOverlap {
				t.Fatalf("claim = %+v, want it skipped", result)
			}
			h.assertReports("failed m1", "blocked m1")

			test.release(h, lost)
			h.endTargets(h.launchManually("j", nil, "m2"), 0)
			h.assertReports("over")
		})
	}
}

// failWithOutput lets the job "j" fail on m1.
func (h *harness) failWithOutput(chunks ...string) {
	launch := h.launchManually("j", nil, "m1")
	h.requestGrant(launch, 0, 1)
	for i, chunk := range chunks {
		h.report(targetRef(launch, 0), 1, outputUpdate(uint64(i+1), chunk))
	}
	h.report(targetRef(launch, 0), 1, resultUpdate(uint64(len(chunks)+1), 1))
}

func TestUpgradeKeepsMarkUntilAnotherSaltStateFails(t *testing.T) {
	const ntp, sshd = "failed service.running ntp: no\n", "failed service.running sshd: no\n"
	tests := []struct {
		name      string
		viaRules6 bool
		output    string
		want      []string
	}{
		{"same state", false, ntp, nil},
		{"same state, by way of Rules6", true, ntp, nil},
		{"another state", false, ntp + sshd, []string{"failed m1"}},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarnessWithRules(t, &Rules5{})
			j := notifyingJob("j", 0, "ops")
			j.Function = "state.apply"
			h.configure(model.DefaultSettings(), j)
			h.failWithOutput(ntp)
			mustAccept(t, h.apply(&MarkKnown{Job: "j"}))
			if test.viaRules6 {
				h.apply(&Rules6{})
			}

			for _, command := range h.store.CommandsForMinimumRules() {
				h.apply(command)
			}
			h.failWithOutput(test.output)

			h.assertReports(test.want...)
			if isKnown := h.jobStatus("j").Known != nil; isKnown != (test.want == nil) {
				t.Errorf("known = %t, want the opposite", isKnown)
			}
		})
	}
}

func TestEachFailedSaltStateIsAProblem(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) { j.Function = "state.apply" })

	h.failWithOutput("failed service.running ntp: at 10:00\n")
	h.failWithOutput("changed file.managed motd\nfailed service.run", "ning ntp: at 11:00\n")
	h.assertReports("failed m1")

	h.failWithOutput("failed service.running ntp: at 12:00\nfailed service.running sshd: no\n")
	h.assertReports("failed m1")

	h.failWithOutput("failed service.running sshd: no\n")
	h.assertReports("update m1")

	h.failWithOutput("error: the states can't be rendered\n")
	h.assertReports("failed m1")
}

func TestRestoreKeepsProblemsAndMarksOfTheCluster(t *testing.T) {
	h := newReportingHarness(t, nil)
	h.runEverywhere(1, 0)
	mustAccept(t, h.apply(&MarkKnown{Job: "j"}))
	parts := h.takeBackup(false)
	h.runEverywhere(0, 1)
	h.assertReports("failed m1", "failed m2")

	mustAccept(t, h.restore("r", parts))
	mustAccept(t, h.apply(&LiftWindow{Scope: model.ScopeAll}))
	h.runOn("m1", 0)

	h.assertReports()
	h.assertStartsAfterSuccess(0)
	if status := h.jobStatus("j"); !slices.Equal(status.FailsOn, []string{"m2"}) || status.Known != nil {
		t.Errorf("the job fails on %q with the mark %+v, want m2 and none", status.FailsOn, status.Known)
	}
}

func TestRestoreTakesProblemsFromNewerBackup(t *testing.T) {
	newer, rolledBack := newReportingHarness(t, nil), newReportingHarness(t, nil)
	rolledBack.runEverywhere(1, 0)
	newer.runEverywhere(1, 0)
	newer.runEverywhere(0, 1)

	mustAccept(t, rolledBack.restore("r", newer.takeBackup(false)))

	if got := rolledBack.jobStatus("j").FailsOn; !slices.Equal(got, []string{"m2"}) {
		t.Errorf("the job fails on %q, want m2", got)
	}
}

func TestRestoreForgetsReportThatOnlyTheBackupNeeded(t *testing.T) {
	h := newReportingHarness(t, nil)
	h.delaysReports = true
	h.runEverywhere(1)
	parts := h.takeBackup(false)
	h.delaysReports = false
	h.runEverywhere(0)

	mustAccept(t, h.restore("r", parts))

	if got := h.store.state.unreportedJobs.Keys(); len(got) > 0 {
		t.Errorf("jobs that may need a report = %q, want none", got)
	}
}

func TestUpgradeRepeatsNoAlertAndKeepsRetry(t *testing.T) {
	h := newHarnessWithRules(t, &Rules5{})
	j := notifyingJob("j", 0, "ops")
	withOneRetry(j)
	h.configure(model.DefaultSettings(), dependentJob("b"), j)
	mustAccept(t, h.apply(&Kill{Run: h.runEverywhere(1, 0).Run}))
	waiting := h.runEverywhere(1, 1)
	h.runOn("m2", 0)

	mustAccept(t, h.apply(NewestRules()))
	h.assertReports()

	h.now += 60_000
	retry, launch := h.launchRetry(waiting.Run)
	h.endTargets(launch, 0)
	if !slices.Equal(retry.Machines, []string{"m1"}) {
		t.Errorf("the retry ran on %q, want m1", retry.Machines)
	}
	h.assertReports("over")
	h.assertStartsAfterSuccess(1)
}

func TestUpgradeTriggersNothingForStartThatIsOver(t *testing.T) {
	h := newHarnessWithRules(t, &Rules5{})
	h.configure(model.DefaultSettings(), dependentJob("b"), testJob("j"))
	h.runEverywhere(1, 0)
	h.runOn("m2", 1)
	h.runOn("m1", 0)

	mustAccept(t, h.apply(NewestRules()))
	h.configure(model.DefaultSettings(), dependentJob("b"), notifyingJob("j", 0, "ops"))

	h.assertStartsAfterSuccess(0)
}

func TestReminderListsOnlyUnmarkedProblems(t *testing.T) {
	h := newReportingHarness(t, nil)
	h.runEverywhere(1, 0)
	mustAccept(t, h.apply(&MarkKnown{Job: "j"}))
	h.apply(&ReportProblems{RemindChannels: []string{"ops"}})
	h.assertReports("failed m1")

	h.runEverywhere(1, 1)
	h.apply(&ReportProblems{RemindChannels: []string{"ops"}})
	h.assertReports("failed m2 m1", "reminder m2")
}

func TestHangingRunStaysProblemWhileItBlocksStarts(t *testing.T) {
	h := newHarness(t)
	j := notifyingJob("j", 0, "ops")
	j.NumberOfTargets = 1
	h.configure(model.DefaultSettings(), j)
	h.requestGrant(h.launchManually("j", nil, "m1"), 0, 1)
	skipStarts := func() {
		for range minBlockedStarts {
			h.now += time.Minute.Milliseconds()
			h.claim("j", h.now/1000)
		}
		h.openHangs()
	}
	skipStarts()
	h.assertReports("blocked m1")

	h.runOn("m2", 0)
	h.assertReports()

	h.configure(model.DefaultSettings())
	h.assertReports("over")
	h.configure(model.DefaultSettings(), j)
	skipStarts()
	h.assertReports("blocked m1")
}

func TestRetryThatMissesFailedMachineIsNotOK(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) {
		j.Retry = model.Retry{Times: 2, Delay: time.Minute}
		j.MaxUnreachable = model.FullShare
	})
	first := h.runEverywhere(0, 1)
	h.now += 60_000
	_, retry := h.launchRetry(first.Run)

	h.endTargets(retry, asUnreachable)

	if r, _ := h.store.state.runs.Get(retry.Run); r.State != model.RunFailed {
		t.Fatalf("the retry is %s, want failed", r.State)
	}
	h.now += 120_000
	_, retry = h.launchRetry(retry.Run)
	h.endTargets(retry, 0)
	h.assertStartsAfterSuccess(1)
}

func TestRetryThatMissedFailedMachineStaysFailedAfterLateResult(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) {
		withOneRetry(j)
		j.MaxUnreachable = model.FullShare
	})
	first := h.runEverywhere(asLost, 1)
	h.now += 60_000
	_, retry := h.launchRetry(first.Run)
	h.endTargets(retry, asUnreachable)
	h.now += (48 * time.Hour).Milliseconds()
	h.runEverywhere(0, 0)
	if j, _ := h.store.state.jobs.Get("j"); j.startOf(retry.Run) != nil {
		t.Fatal("the start is still stored")
	}

	h.report(targetRef(first, 0), 1, resultUpdate(1, 0))

	const want = "1 of 2 machines ok; 100% needed, after a retry"
	if r, _ := h.store.state.runs.Get(retry.Run); r.State != model.RunFailed || r.Text != want {
		t.Fatalf("the retry is %s (%s), want failed (%s)", r.State, r.Text, want)
	}
}

// The next start cancels a retry that is still waiting for a dead machine.
func TestCanceledRetryKeepsEarlierResult(t *testing.T) {
	h := newReportingHarness(t, withOneRetry)
	first := h.runEverywhere(0, asUnreachable)
	h.now += 60_000
	h.launchRetry(first.Run)

	second := h.runEverywhere(0, asUnreachable)
	h.assertReports("failed m2")

	h.now += 60_000
	_, retry := h.launchRetry(second.Run)
	h.endTargets(retry, asUnreachable)
	h.assertReports()
}

func TestRunThatCompletesTwoStartsTriggersOnce(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) { j.OverlapScope = model.OverlapMachine })
	h.runEverywhere(0, 1)
	slow := h.launchManually("j", nil, "m1", "m2")
	h.endTargets(slow, 0)
	h.endTargets(h.launchManually("j", nil, "m1", "m2"), 0) // skips m2
	h.assertStartsAfterSuccess(0)

	h.requestGrant(slow, 1, 2)
	h.report(targetRef(slow, 1), 2, resultUpdate(1, 0))

	h.assertStartsAfterSuccess(1)
}

func TestRunThatWaitsForNodesDoesNotHang(t *testing.T) {
	h := newHarness(t)
	j := notifyingJob("j", 0, "ops")
	j.NumberOfTargets = 1
	h.configure(model.DefaultSettings(), j)
	launch := h.launchManually("j", nil, "m1")
	h.requestGrant(launch, 0, 1)
	status, _ := h.store.View().Job("j")
	claimStarts := func(claim model.Claim) (last model.SkipReason) {
		claim.Job = "j"
		claim.Digest = status.Digest
		for range minBlockedStarts {
			h.now += time.Minute.Milliseconds()
			claim.Tick = h.now / 1000
			last = h.applyAsLeader(&ClaimRuns{Claims: []model.Claim{claim}}).(ClaimRunsResult).Results[0].Skip
		}
		h.openHangs()
		return last
	}

	claimStarts(model.Claim{DelayedRun: launch.Run})
	if got := claimStarts(model.Claim{Skip: model.SkipOverload}); got != model.SkipOverload {
		t.Errorf("the recorded reason is %s, want overload", got)
	}
	h.assertReports()

	claimStarts(model.Claim{DelayedRun: launch.Run + 1})
	h.assertReports("blocked m1")
}
