package untidy

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/fsm"
)

// The checker accepts any reading of the manual. These tests pin its thresholds, from both sides.

var onM1 = []string{"m1"}

func TestCertainFailureWaitsAMinuteAndFurtherOnesAnHour(t *testing.T) {
	s := newQuietWorld(t, 1, jobKeys{})
	s.failOn("m1", "m2", "m3")
	s.machines["m2"].takes = 5 * time.Minute
	s.machines["m3"].takes = 70 * time.Minute
	s.machines["m5"].takes = 80 * time.Minute

	s.start()

	s.expect(40 * time.Second)
	s.expect(20*time.Second, "failed on 1 of 5 machines: m1\n.*not finished on m2, m3, m5")
	s.expectFailingOn("m1")
	s.expect(59 * time.Minute)
	s.expect(2*time.Minute, "failed on 2 of 5 machines: m2, m1\n")
	s.expect(17 * time.Minute)
	s.expect(2*time.Minute, "failed on 3 of 5 machines: m3, m1, m2\n")
}

func TestKnownFailureDoesNotMakeNewOneWait(t *testing.T) {
	s := newQuietWorld(t, 1, jobKeys{})
	s.play([]string{"m1", "m3"}, "failed")
	s.machines["m2"].takes = 5 * time.Minute
	s.machines["m5"].takes = day / 2

	s.play([]string{"m1", "m2"}, "still fails.*Ok again on m3")

	s.expect(5*time.Minute, "New on m2")
}

func TestUncertainFailureWaitsForOtherMachines(t *testing.T) {
	for name, keys := range map[string]jobKeys{
		"tolerated":    {successPercent: 75},
		"with a retry": {retries: 1, retryDelay: time.Minute},
		"notify_after": {notifyAfter: 2},
	} {
		t.Run(name, func(t *testing.T) {
			s := newQuietWorld(t, 1, keys)
			s.machines["m5"].takes = 3 * time.Hour

			s.play(onM1)
			s.failOn()

			s.expect(4 * time.Hour)
		})
	}
}

func TestLostMachineMayStillSucceed(t *testing.T) {
	s := newQuietWorld(t, 1, jobKeys{})
	s.machines["m1"].off = []period{{5 * time.Second, 10 * time.Minute}}
	s.machines["m5"].takes = time.Hour

	s.start()

	s.expect(2 * time.Hour)
}

// runFor lets the next start of an hourly job take the given time on m1. The time must be just before the hour.
func (s *quietWorld) runFor(d time.Duration) {
	s.machines["m1"].takes = d
	s.pass(10 * time.Minute)
	s.machines["m1"].takes = 0
}

func newHourlyScene(t *testing.T, keys jobKeys) *quietWorld {
	keys.every = time.Hour
	s := newQuietWorld(t, 1, keys)
	s.pass(55 * time.Minute)
	return s
}

// restOfDay takes a quietWorld from the end of runFor to just before the same hour of the next day.
const restOfDay = day - 10*time.Minute

func TestRunHangsAfterThreeBlockedStarts(t *testing.T) {
	s := newHourlyScene(t, jobKeys{retries: 1, retryDelay: time.Minute})
	s.failOn("m2")

	s.runFor(never / 2)

	s.expect(170 * time.Minute)
	s.expect(10*time.Minute, "is blocked: .* still running on m1\n.*has failed on m2.*since 02:00")
	s.expect(2 * day)
}

func TestSecondLongRunMakesItsDurationUsualFor35Days(t *testing.T) {
	s := newHourlyScene(t, jobKeys{targets: onM1})
	s.expect(day)
	for range 2 {
		s.runFor(5 * time.Hour)
		s.expect(restOfDay, "is blocked", "ok again")
	}

	s.expect(33 * day)
	s.runFor(11 * time.Hour)
	s.expect(590 * time.Minute)
	s.expect(20*time.Minute, "is blocked")
	s.expect(restOfDay-610*time.Minute+36*day, "ok again")

	s.runFor(4 * time.Hour)
	s.expect(restOfDay, "is blocked", "ok again")
}

func TestFailedRunsCountAsUsual(t *testing.T) {
	s := newHourlyScene(t, jobKeys{notifyAfter: 2})
	for range 2 {
		s.failOn("m1")
		s.runFor(150 * time.Minute)
		s.failOn()
		s.expect(restOfDay)
	}

	s.runFor(290 * time.Minute)

	s.expect(day)
}

func TestFirstSuccessIsUsualHoweverLong(t *testing.T) {
	s := newQuietWorld(t, 1, jobKeys{every: time.Hour, targets: onM1})
	s.machines["m1"].takes = 5 * time.Hour

	s.expect(2*day, "is blocked", "ok again")
}

func TestTimeoutsNeverBecomeUsual(t *testing.T) {
	s := newHourlyScene(t, jobKeys{timeout: 5 * time.Hour, notifyAfter: 2})

	for range 3 {
		s.runFor(day)
		s.expect(restOfDay, "is blocked", "ok again")
	}
}

func TestJobWithDeadlineIsOnlyLate(t *testing.T) {
	s := newHourlyScene(t, jobKeys{finishWithin: 10 * time.Hour})

	s.runFor(never / 2)

	s.expect(9 * time.Hour)
	s.expect(2*day, "has not finished")
	if status, _ := s.store.View().Job("j"); len(status.Problems) != 2 || !status.Problems[0].Blocked {
		t.Errorf("problems = %+v, want the block to be shown too", status.Problems)
	}
}

func TestRunWithoutTimeoutHangsAfterADay(t *testing.T) {
	s := newHourlyScene(t, jobKeys{overlap: "allow"})
	limited := newHourlyScene(t, jobKeys{overlap: "allow", timeout: 3 * day})

	s.runFor(2 * day)
	limited.runFor(2 * day)

	s.expect(restOfDay)
	s.expect(10*time.Minute, "hangs: .* still running on m1")
	s.expect(restOfDay)
	s.expect(time.Hour, "ok again")
	limited.expect(3 * day)
}

func TestReminderNamesFailureAndHang(t *testing.T) {
	s := newHourlyScene(t, jobKeys{})
	s.failOn("m2")
	s.runFor(day)
	s.expect(4*time.Hour, "failed", "is blocked.*Besides, the job fails on m2")

	s.mustApply(&fsm.ReportProblems{RemindChannels: channelNames[:1]})

	s.expect(time.Minute, "^Open for .*: m2, and has been blocked by .* on m1\n")
}

func TestFailureOfMachineThatWasOnlyDownIsNewsDespiteMark(t *testing.T) {
	s := newQuietWorld(t, 1, jobKeys{})
	s.machines["m1"].off = []period{{0, 90 * time.Second}, {150 * time.Second, 210 * time.Second}}
	s.play(nil, "m1: unreachable")
	s.mustApply(&fsm.MarkKnown{Job: "j"})
	s.play(nil)

	s.play(onM1, "m1: ended with code 1")

	s.play(onM1) // it is down again
	s.play(onM1)
}

// newUnsteadyScene returns a job that has just become unsteady. It always fails on m1 to m3, and just now on m4.
func newUnsteadyScene(t *testing.T, keys jobKeys) *quietWorld {
	s := newQuietWorld(t, 1, keys)
	s.play(s.fleet[:3], "^j failed")
	for range 3 {
		s.play(s.fleet[:4], "^j failed")
		s.play(s.fleet[:3], "^j still fails")
	}
	s.play(s.fleet[:4], "is unsteady")
	s.play([]string{"m1", "m2", "m3", "m5"})
	return s
}

func TestUnsteadyJobReportsSpreadToAllMachines(t *testing.T) {
	s := newUnsteadyScene(t, jobKeys{})

	s.play(s.fleet, "failed on 5 of 5")
}

func TestUnsteadyJobReportsAnotherKindOfProblemOnce(t *testing.T) {
	s := newUnsteadyScene(t, jobKeys{finishWithin: 30 * time.Second})

	s.machines["m1"].takes = 40 * time.Second
	s.play(s.fleet[:3], "has not finished", "failed")

	s.play(s.fleet[:4])
}

func TestUnsteadyJobReportsEachFailedPlannedStart(t *testing.T) {
	s := newUnsteadyScene(t, jobKeys{})
	s.machines["m4"].takes = 2 * time.Minute // its end must not repeat the message

	for _, key := range []string{"first", "second"} {
		s.startAsPlanned(key)
		s.expect(4*time.Minute, "failed on 4 of 5")
	}

	s.machines["m4"].takes = 0
	s.play(s.fleet[:4])
}

func TestUnsteadyJobReportsThreeFailuresInARowAfterOK(t *testing.T) {
	s := newQuietWorld(t, 1, jobKeys{targets: onM1})
	for range 2 {
		s.play(onM1, "^j failed")
		s.play(nil, "ok again")
	}
	s.play(onM1, "is unsteady")
	s.play(nil)
	s.expect(15*time.Minute, "ok at the moment")

	s.play(onM1)
	s.play(onM1)
	s.play(onM1, "3 times in a row")
	s.play(onM1)
}

func TestPartialRecoveriesAreCombinedAfterFive(t *testing.T) {
	fleet := []string{"a", "b", "c", "d", "e", "f", "g", "h", "i"}
	s := newQuietWorld(t, 1, jobKeys{targets: fleet})
	for _, name := range fleet {
		s.machines[name] = &machine{name: name}
	}
	s.play(fleet, "^j failed")

	for i := range 5 {
		s.play(fleet[i+1:], "^j still fails")
	}
	s.play(fleet[6:])
	s.play(fleet[7:])
	s.expect(12 * time.Minute)
	s.expect(time.Minute, "^j still fails.*Ok again on f, g")
	s.play(nil, "^j is ok again")
}

// newSuspendedScene returns a job whose failure on m1 is suspended until 00:30.
func newSuspendedScene(t *testing.T, keys jobKeys, isMarked bool) *quietWorld {
	s := newQuietWorld(t, 1, keys)
	s.play(onM1, "failed")
	if isMarked {
		s.mustApply(&fsm.MarkKnown{Job: "j", ForMillis: (3 * time.Hour).Milliseconds()})
	}
	s.maintain("m1", 29*time.Minute)
	s.play(onM1, "^j: the failure on m1 is suspended")
	s.expectFailingOn()
	s.expect(27 * time.Minute)
	return s
}

func TestSuspendedFailureIsReportedAfterMaintenance(t *testing.T) {
	s := newSuspendedScene(t, jobKeys{every: 2 * time.Hour}, false)

	s.expect(2*time.Minute, "failed on 1 of 5 machines: m1")
	s.expectFailingOn("m1")
}

func TestResumedFailureAwaitsStartWithinAnHour(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*quietWorld)
		wait   time.Duration
		want   []string
	}{
		"that succeeds": {func(s *quietWorld) { s.failOn() }, day, nil},
		"that fails":    {func(*quietWorld) {}, 5 * time.Minute, []string{"m1 .2 times in a row"}},
		"that hangs":    {func(s *quietWorld) { s.machines["m1"].takes = day }, 65 * time.Minute, []string{"failed"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSuspendedScene(t, jobKeys{every: time.Hour}, false)
			s.expect(30 * time.Minute)
			s.expectFailingOn("m1")

			test.change(s)

			s.expect(test.wait, test.want...)
		})
	}
}

func TestSuspendedFailureKeepsItsMark(t *testing.T) {
	s := newSuspendedScene(t, jobKeys{}, true)

	s.expect(2 * time.Hour)
	s.expectFailingOn("m1")
	s.expect(time.Hour, "failed")
}

func TestSuspendedFailureEndsWhenMachineLeaves(t *testing.T) {
	s := newSuspendedScene(t, jobKeys{}, false)

	s.edit(s.jobs[0], "drops m1", func(keys *jobKeys) { keys.targets = s.fleet[1:] })
	s.play(onM1)

	s.expect(time.Hour)
	s.expectFailingOn()
}

func TestToleratedFailureIsNotSuspended(t *testing.T) {
	s := newQuietWorld(t, 1, jobKeys{successPercent: 75})
	s.play(s.fleet, "failed")

	s.maintain("m1", 10*time.Minute)
	s.play(onM1, "ok again")

	s.expect(time.Hour)
}

func TestRecoveryBesideSuspendedFailure(t *testing.T) {
	s := newSuspendedScene(t, jobKeys{}, false)
	s.maintain("m1", day)

	s.play([]string{"m2"}, "failed on 1 of 4 machines: m2")

	s.play(nil, "^j is ok again, but its failure on m1 stays suspended")
}

func TestNoRecoveryWhileFurtherFailureWaits(t *testing.T) {
	s := newQuietWorld(t, 1, jobKeys{overlap: "allow"})
	s.machines["m2"].takes = 2 * time.Minute
	s.machines["m5"].takes = day / 2
	s.play([]string{"m1", "m2"}, "machines: m1\n")
	s.expect(5 * time.Minute)

	s.failOn()
	s.start("m1")

	s.expect(time.Minute, "machines: m2\n.*Ok again on m1")
}

func TestFailureOfUnfinishedRunIsNewAndCanBeRepeated(t *testing.T) {
	s := newQuietWorld(t, 1, jobKeys{})
	s.play(nil)
	s.machines["m5"].takes = time.Hour
	s.play(onM1, "failed")

	overview, overviewErr := s.summarizer().Overview(t.Context(), "", time.Time{})
	parent, _, err := summary.FindFailingMachines(s.store.View(), "j")

	if overviewErr != nil || overview.Triage.NewJobs != 1 {
		t.Errorf("triage = %+v, %v, want one new failure", overview.Triage, overviewErr)
	}
	if want := s.runs[1].id; err != nil || parent != want {
		t.Errorf("a rerun takes its parameters from %q, want %q: %v", parent, want, err)
	}
}

func TestMarkedFailureDoesNotMakeFurtherOneWait(t *testing.T) {
	s := newQuietWorld(t, 1, jobKeys{})
	s.machines["m2"].takes = 2 * time.Minute
	s.machines["m5"].takes = day / 2
	s.play([]string{"m1", "m2"}, "machines: m1\n")

	s.mustApply(&fsm.MarkKnown{Job: "j"})

	s.expect(2*time.Minute, "New on m2")
}

func TestFailureOfRemovedJobDoesNotWaitForHangingMachine(t *testing.T) {
	s := newQuietWorld(t, 1, jobKeys{retries: 1, retryDelay: time.Minute})
	s.machines["m5"].takes = time.Hour
	s.play(onM1)

	s.edit(s.jobs[0], "removes the job", func(keys *jobKeys) { keys.isRemoved = true })

	s.expect(time.Minute, "failed.*no retry or recovery follows")
	s.expect(2 * time.Hour)
}
