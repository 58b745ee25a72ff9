package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// In these scenarios, m1 begins with the role, and m2 without it. m3 has the role all along.

const pillarTargets, grainTargets = "I@role:db", "G@role:db"

func newRolePlan(job testJob) *plan {
	job.name = "role"
	job.roleTargets = cmp.Or(job.roleTargets, pillarTargets)
	job.script.onSIGTERM = "exit"
	p := newScenarioPlan(3, []testJob{job})
	p.machines = []string{"m1", "m2", "m3"}
	p.salt.withoutRole = []string{"m2"}
	p.keepsWrapperBinary = true
	return p
}

// runRoleScenario begins with a run on the role's first holders.
func runRoleScenario(t *testing.T, p *plan, steps func(t *testing.T, w *world)) {
	t.Helper()
	runScenarioPlan(t, p, func(t *testing.T, w *world) {
		w.waitForNewestRules()
		w.assertRoleRun("m1 m3", "")
		steps(t, w)
	})
}

func (w *world) waitForNewestRules() {
	w.waitFor(time.Minute, "the newest rules", func() bool {
		return w.hasCommitted(matchCommand(func(*fsm.Rules10) bool { return true }))
	})
}

// forEachKindOfJob runs a scenario for each way in which a job gets its machines.
func forEachKindOfJob(t *testing.T, adjust func(*plan), steps func(t *testing.T, w *world)) {
	kinds := []struct {
		name string
		job  testJob
	}{
		{"plain", testJob{}},
		{"without the wrapper", testJob{lacksWrapper: true}},
		{"batches", testJob{extraYAML: []string{"batch_size: 1"}}},
		{"number_of_targets", testJob{extraYAML: []string{"number_of_targets: 2"}}},
	}
	for i, kind := range kinds {
		t.Run(kind.name, func(t *testing.T) {
			p := newRolePlan(kind.job)
			p.salt.omitsUncached = i%2 == 0
			if adjust != nil {
				adjust(p)
			}
			runRoleScenario(t, p, steps)
		})
	}
}

// startRoleJob returns a function that waits for the run, and returns its targets.
func (w *world) startRoleJob() (awaitEnd func() []*targetHistory) {
	before := len(w.commits.targetHistories())
	w.operator.startJobVia(event{kind: "start", choice2: 2}, w.operator.randomRunningNode)
	return func() (targets []*targetHistory) {
		w.waitFor(20*time.Minute, "the run", func() bool {
			targets = w.commits.targetHistories()[before:]
			isOpen := func(t *targetHistory) bool { return !t.latest.State.Final() }
			return len(targets) > 0 && !slices.ContainsFunc(targets, isOpen)
		})
		return targets
	}
}

// describeRun returns the machines that have executed a run's command, and the texts of its failures.
func (w *world) describeRun(targets []*targetHistory) (executed, failures string) {
	hasRun := w.executedTargets()
	var machines []string
	for _, target := range targets {
		if hasRun[targetKey{target.run, target.machine}] {
			machines = append(machines, target.machine)
		}
		if state := target.latest.State; state != model.OK && !state.IsSkipped() {
			failures += target.machine + ": " + target.latest.Text + "\n"
		}
	}
	slices.Sort(machines)
	return strings.Join(machines, " "), failures
}

// assertRoleRun starts the job. wantFailure is a part of its failures, or "" for none.
func (w *world) assertRoleRun(wantExecuted, wantFailure string) {
	w.t.Helper()
	executed, failures := w.describeRun(w.startRoleJob()())
	if executed != wantExecuted || !strings.Contains(failures, wantFailure) || (failures == "") != (wantFailure == "") {
		w.t.Errorf("the command ran on %q, with the failures %q; want %q and %q",
			executed, failures, wantExecuted, wantFailure)
	}
}

// moveRole gives m1's role to m2, and then has both refresh or run a highstate.
func (w *world) moveRole(isHighstate bool) {
	w.salt.setRole(w.machineByName("m1"), otherRole, isHighstate)
	w.salt.setRole(w.machineByName("m2"), wantedRole, isHighstate)
}

func (s *fakeSalt) setRole(m *machine, role string, isHighstate bool) {
	s.changeSources(m, isHighstate, func() { s.roles[m.name] = role })
}

// makeSourcesDiffer keeps later changes of roles from the second master's pillar.
func (s *fakeSalt) makeSourcesDiffer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outdatedMaster = s.masters[1].Name()
}

func (s *fakeSalt) countRenewals() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.renewalSteps
}

const byHighstate, byRefresh = true, false

func TestRoleThatHighstateMovesFailsUntilRefresh(t *testing.T) {
	forEachKindOfJob(t, nil, func(t *testing.T, w *world) {
		w.moveRole(byHighstate)

		w.assertRoleRun("m3", "m2: Salt disagrees on whether m2 matches the targets: its minion says no, the master")
		w.assertRoleRun("m3", "run saltutil.refresh_pillar on the role's old and new holders")

		w.moveRole(byRefresh)
		w.assertRoleRun("m2 m3", "")
	})
}

func TestLastingDisputeIsNotRenewedAgain(t *testing.T) {
	runRoleScenario(t, newRolePlan(testJob{}), func(t *testing.T, w *world) {
		w.moveRole(byHighstate)
		w.assertRoleRun("m3", "m2: Salt disagrees")
		renewals := w.salt.countRenewals()

		for range 2 {
			w.sleep(6 * time.Minute)
			w.assertRoleRun("m3", "m2: Salt disagrees")
		}

		if more := w.salt.countRenewals() - renewals; more > 0 {
			t.Errorf("the dispute has cost %d more calls for renewals", more)
		}
	})
}

// A highstate reloads no grains in the running minion, but a renewal does.
func TestGrainThatSaltCallReportsNeedsNoRefresh(t *testing.T) {
	runRoleScenario(t, newRolePlan(testJob{roleTargets: grainTargets}), func(_ *testing.T, w *world) {
		w.moveRole(byHighstate)

		w.assertRoleRun("m2 m3", "")
	})
}

// spoilCaches does what a dry run with another pillar environment does before Salt 3008.
func spoilCaches(m *salttest.Minion) {
	for _, master := range m.Masters {
		m.CompilePillar(master, salttest.Data{Grains: m.Grains, Pillar: map[string]string{"role": otherRole}})
	}
}

func TestWrongCacheIsRenewed(t *testing.T) {
	forEachKindOfJob(t, nil, func(_ *testing.T, w *world) {
		w.salt.changeMinion("m1", spoilCaches)

		w.assertRoleRun("m1 m3", "")
	})
}

func TestMastersWithDifferentSourcesRunNeitherHolder(t *testing.T) {
	forEachKindOfJob(t, nil, func(_ *testing.T, w *world) {
		w.salt.makeSourcesDiffer()

		w.moveRole(byRefresh)

		w.assertRoleRun("m3", "give the masters the same pillar sources")
	})
}

func TestSuspectThatMissesQuestionIsAskedAgainBeforeItStarts(t *testing.T) {
	runRoleScenario(t, newRolePlan(testJob{}), func(_ *testing.T, w *world) {
		w.salt.makeSourcesDiffer()
		w.moveRole(byRefresh)

		w.salt.changeMinion("m1", func(m *salttest.Minion) { m.MissedJobs = len(m.Masters) })

		w.assertRoleRun("m3", "m1: Salt disagrees")
	})
}

func TestMasterThatReturnsWithOldDataFailsNothing(t *testing.T) {
	forEachKindOfJob(t, nil, func(_ *testing.T, w *world) {
		fault := salttest.Fault{Err: saltclient.ErrUnreachable}
		w.salt.stopMaster(event{kind: "master-dead", duration: time.Minute}, w.salt.masters[1], fault)
		w.moveRole(byRefresh)
		w.sleep(90 * time.Second)

		w.assertRoleRun("m2 m3", "")
		w.assertRoleRun("m2 m3", "")
	})
}

func TestStandbyWithOldDataHidesNoHolder(t *testing.T) {
	useFailover := func(p *plan) { p.salt.usesFailover = true }
	forEachKindOfJob(t, useFailover, func(t *testing.T, w *world) {
		active, standby := w.salt.masters[0], w.salt.masters[1]
		w.salt.failOver("m2", standby)
		w.moveRole(byRefresh)
		fault := salttest.Fault{Err: saltclient.ErrUnreachable}
		w.salt.stopMaster(event{kind: "master-dead", duration: time.Hour}, active, fault)
		w.sleep(30 * time.Second)

		w.assertRoleRun("m2 m3", "")
	})
}

func TestSettledDisputeCostsLaterRunsNothing(t *testing.T) {
	p := newRolePlan(testJob{})
	p.salt.usesFailover = true
	runRoleScenario(t, p, func(t *testing.T, w *world) {
		w.moveRole(byRefresh) // each standby keeps the old role
		w.assertRoleRun("m2 m3", "")
		w.sleep(time.Minute)
		start := time.Now()

		targets := w.startRoleJob()()

		for _, target := range targets {
			took := target.changes[len(target.changes)-1].at.Sub(start)
			if target.machine == "m1" || took > time.Second {
				t.Errorf("%s is %s after %s", target.machine, target.latest.State, took)
			}
		}
		if count := w.salt.countRenewals(); count > 0 {
			t.Errorf("the standbys' old data has cost %d calls for renewals", count)
		}
	})
}

func TestFailureNamesStandbyThatMatchesMachineThatIsOff(t *testing.T) {
	p := newRolePlan(testJob{})
	p.salt.usesFailover = true
	runRoleScenario(t, p, func(_ *testing.T, w *world) {
		w.moveRole(byRefresh)
		w.salt.setPower("m1", false)

		w.assertRoleRun("m2 m3", "the master "+w.salt.masters[1].Name()+" says yes")
	})
}

func TestBrokenPillarEndsNoDispute(t *testing.T) {
	forEachKindOfJob(t, nil, func(_ *testing.T, w *world) {
		w.moveRole(byHighstate)
		w.salt.mu.Lock()
		w.salt.isBroken["m2"] = true
		w.salt.mu.Unlock()

		w.assertRoleRun("m3", "its pillar has errors")
		w.assertRoleRun("m3", "its pillar has errors")
	})
}

func TestRefusalFromPillarCacheFailsRun(t *testing.T) {
	runRoleScenario(t, newRolePlan(testJob{}), func(_ *testing.T, w *world) {
		w.salt.masters[0].SetHealth(saltclient.Health{HasPillarCache: true})
		w.sleep(15 * time.Second) // until the next health check

		w.salt.setRole(w.machineByName("m1"), otherRole, byHighstate)

		w.assertRoleRun("m3", "m1: Salt disagrees on whether m1 matches the targets: its minion says yes")
	})
}

func TestRoleThatMovesUnderFrequentJobFailsNothing(t *testing.T) {
	for _, lacksWrapper := range []bool{false, true} {
		for tenths := 0; tenths < 20; tenths += 10 {
			t.Run(fmt.Sprint(lacksWrapper, "/", tenths), func(t *testing.T) {
				p := newRolePlan(testJob{seconds: "*/2", lacksWrapper: lacksWrapper})
				runScenarioPlan(t, p, func(t *testing.T, w *world) {
					w.sleep(20*time.Second + time.Duration(tenths)*100*time.Millisecond)
					w.moveRole(byHighstate) // a refresh changes the masters' caches first
					w.sleep(700 * time.Millisecond)
					w.moveRole(byRefresh)
					movedAt := time.Now()
					w.sleep(30 * time.Second)

					assertOnlyNewHoldersRanSince(t, w, movedAt)
				})
			})
		}
	}
}

// assertOnlyNewHoldersRanSince checks that nothing has failed, and that hardly a start has been skipped.
func assertOnlyNewHoldersRanSince(t *testing.T, w *world, movedAt time.Time) {
	t.Helper()
	isRecent := func(target *targetHistory) bool { return time.Since(target.claimedAt) < 2*time.Second }
	targets := slices.DeleteFunc(w.commits.targetHistories(), isRecent)
	_, failures := w.describeRun(targets)

	isEarlier := func(target *targetHistory) bool { return target.claimedAt.Before(movedAt) }
	executed, _ := w.describeRun(slices.DeleteFunc(targets, isEarlier))
	starts := strings.Count(executed, "m3")
	want := strings.TrimSpace(strings.Repeat("m2 ", starts) + strings.Repeat("m3 ", starts))
	if failures != "" || executed != want || starts < 12 {
		t.Errorf("the later commands ran on %q, with the failures %q", executed, failures)
	}
}

func TestRoleThatMovesJustBeforeStartCounts(t *testing.T) {
	runScenarioPlan(t, newRolePlan(testJob{seconds: "50"}), func(t *testing.T, w *world) {
		w.sleep(time.Until(time.Now().Truncate(time.Minute).Add(49 * time.Second)))

		w.moveRole(byRefresh)

		w.sleep(10 * time.Second)
		if executed, failures := w.describeRun(w.commits.targetHistories()); executed != "m2 m3" || failures != "" {
			t.Errorf("the command ran on %q, with the failures %q; want m2 and m3", executed, failures)
		}
	})
}

func TestMachineThatReloadsDuringSplayIsCheckedAgain(t *testing.T) {
	for _, killsLeader := range []bool{false, true} {
		t.Run(fmt.Sprint("leader dies: ", killsLeader), func(t *testing.T) {
			p := newRolePlan(testJob{splay: 3 * time.Minute, extraYAML: []string{"splay: 3m"}})
			runScenarioPlan(t, p, func(t *testing.T, w *world) {
				w.waitForNewestRules()
				awaitEnd := w.startRoleJob()
				w.sleep(2 * time.Second)

				w.salt.setRole(w.machineByName("m1"), otherRole, byRefresh)
				w.salt.setRole(w.machineByName("m3"), wantedRole, byRefresh)
				if killsLeader {
					w.lastLeader.Load().kill(false)
				}

				w.sleep(3 * time.Minute)
				if executed, failures := w.describeRun(awaitEnd()); executed != "m3" || failures != "" {
					t.Errorf("the command ran on %q, with the failures %q; want only m3", executed, failures)
				}
			})
		})
	}
}

// The old holder's minion still says yes, so only the new leader's own inquiry keeps the command from it.
func TestNewLeaderSettlesInheritedDispute(t *testing.T) {
	runRoleScenario(t, newRolePlan(testJob{}), func(t *testing.T, w *world) {
		w.moveRole(byHighstate)
		awaitEnd := w.startRoleJob()
		w.sleep(time.Second)

		w.transferLeadership(event{kind: "transfer"}, w.lastLeader.Load())

		executed, failures := w.describeRun(awaitEnd())
		if executed != "m3" || !strings.HasPrefix(failures, "m2: Salt disagrees") {
			t.Errorf("the command ran on %q, with the failures %q; want m3, and a dispute on m2", executed, failures)
		}
	})
}

func TestManySlowRenewalsWaitForTheirTurn(t *testing.T) {
	p := newRolePlan(testJob{})
	for i := range 40 {
		p.machines = append(p.machines, fmt.Sprint("m", 10+i))
	}
	p.salt.compileTime = 40 * time.Second
	runScenarioPlan(t, p, func(t *testing.T, w *world) {
		want, _ := w.describeRun(w.startRoleJob()())
		for _, name := range p.machines[3:] {
			w.salt.changeMinion(name, spoilCaches)
		}
		start := time.Now()

		targets := w.startRoleJob()()

		if executed, failures := w.describeRun(targets); executed != want || failures != "" {
			t.Errorf("the command ran on %q, with the failures %q; want %q", executed, failures, want)
		}
		if first := targets[0]; first.changes[len(first.changes)-1].at.Sub(start) > 2*time.Second {
			t.Errorf("%s has waited for the others' disputes", first.machine)
		}
	})
}

// The standby's old data refuses m2, whose minion hasn't failed over yet.
func TestFailedMasterDelaysNoKnownHolder(t *testing.T) {
	p := newRolePlan(testJob{seconds: "*/2"})
	p.salt.usesFailover = true
	runScenarioPlan(t, p, func(t *testing.T, w *world) {
		w.sleep(20 * time.Second)
		w.moveRole(byRefresh)
		w.sleep(20 * time.Second)
		failedAt := time.Now()

		master := w.salt.masters[1]
		defer master.outages.begin()()
		defer master.ClearFaults()
		master.InjectFault(salttest.Fault{Err: saltclient.ErrUnreachable})

		w.sleep(30 * time.Second)
		assertOnlyNewHoldersRanSince(t, w, failedAt)
	})
}

func TestSlowRenewalIsNoHang(t *testing.T) {
	p := newRolePlan(testJob{seconds: "*/2"})
	p.salt.compileTime = 30 * time.Second
	runScenarioPlan(t, p, func(t *testing.T, w *world) {
		w.sleep(20 * time.Second)

		w.salt.changeMinion("m1", spoilCaches)

		for range 12 {
			w.sleep(5 * time.Second)
			if kinds := w.problemKinds("role"); len(kinds) > 0 {
				t.Fatalf("the job has the problems %q", kinds)
			}
		}
		if w.salt.countRenewals() == 0 {
			t.Error("there was no renewal")
		}
	})
}

func TestReloadDuringSplaySurvivesRestartOfMasters(t *testing.T) {
	p := newRolePlan(testJob{splay: 40 * time.Second, extraYAML: []string{"splay: 40s"}})
	runScenarioPlan(t, p, func(t *testing.T, w *world) {
		w.waitForNewestRules()
		awaitEnd := w.startRoleJob()
		w.sleep(time.Second)
		w.salt.setRole(w.machineByName("m1"), wantedRole, byRefresh)
		w.salt.setRole(w.machineByName("m3"), wantedRole, byRefresh)

		for _, master := range w.salt.masters {
			fault := salttest.Fault{Err: saltclient.ErrUnreachable}
			w.salt.stopMaster(event{kind: "master-dead", duration: 40 * time.Second}, master, fault)
		}

		if executed, failures := w.describeRun(awaitEnd()); executed != "m1 m3" || failures != "" {
			t.Errorf("the command ran on %q, with the failures %q; want m1 and m3", executed, failures)
		}
	})
}

func TestSlowRulingStartsNothingAfterStartWithin(t *testing.T) {
	p := newRolePlan(testJob{lacksWrapper: true, startWithin: 20 * time.Second})
	p.salt.compileTime = 30 * time.Second
	runRoleScenario(t, p, func(_ *testing.T, w *world) {
		w.salt.changeMinion("m1", spoilCaches)

		w.assertRoleRun("", "start_within")
	})
}

// Salt is too slow for a match at each start, so the list that was prepared has only the old holder.
func TestSlowMatchFindsSuccessorOfSoleHolder(t *testing.T) {
	p := newRolePlan(testJob{seconds: "*/2"})
	p.salt.withoutRole = []string{"m2", "m3"}
	p.salt.matchTime = 500 * time.Millisecond
	runScenarioPlan(t, p, func(t *testing.T, w *world) {
		w.sleep(31 * time.Second)

		w.moveRole(byRefresh)

		before := len(w.commits.targetHistories())
		w.sleep(30 * time.Second)
		isOnOldHolder := func(target *targetHistory) bool { return target.machine == "m1" }
		onNewHolder := slices.DeleteFunc(slices.Clone(w.commits.targetHistories()[before:]), isOnOldHolder)
		if missed := len(w.commits.targetHistories()) - before - len(onNewHolder); missed > 1 || len(onNewHolder) == 0 {
			t.Errorf("%d runs had only the old holder, and %d the new one", missed, len(onNewHolder))
		}
	})
}

// The start comes after the old holder's pillar is compiled, and before the new holder's.
func TestStartInTheMiddleOfAMoveFindsSuccessorOfSoleHolder(t *testing.T) {
	p := newRolePlan(testJob{})
	p.salt.withoutRole = []string{"m2", "m3"}
	runScenarioPlan(t, p, func(t *testing.T, w *world) {
		w.waitForNewestRules()
		w.assertRoleRun("m1", "")
		w.salt.setRole(w.machineByName("m1"), otherRole, byHighstate)
		awaitEnd := w.startRoleJob()
		w.sleep(time.Second)

		w.moveRole(byRefresh)

		if executed, failures := w.describeRun(awaitEnd()); executed != "m2" || failures != "" {
			t.Errorf("the command ran on %q, with the failures %q; want m2", executed, failures)
		}
	})
}

func TestCommandWithoutWrapperWaitsForSilentMinion(t *testing.T) {
	tests := []struct {
		name                      string
		silentFor, startWithin    time.Duration
		wantExecuted, wantFailure string
	}{
		{"back in time", 30 * time.Second, 0, "m1 m3", ""},
		{"back after start_within", 30 * time.Second, 20 * time.Second, "m3", "start_within"},
		{"back after start_window", 3 * time.Minute, 0, "m3", "m1: no result from m1"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			p := newRolePlan(testJob{lacksWrapper: true, startWithin: test.startWithin})
			p.salt.usesFailover = true
			runRoleScenario(t, p, func(_ *testing.T, w *world) {
				w.salt.setPower("m1", false)
				w.wg.Go(func() {
					w.sleep(test.silentFor)
					w.salt.failOver("m1", w.salt.masters[0])
					w.salt.setPower("m1", true)
				})

				w.assertRoleRun(test.wantExecuted, test.wantFailure)
			})
		})
	}
}
