package fsm

import "cmp"

// The state machine's rules determine what it accepts, computes and writes. All nodes must apply each entry under the
// same rules, even while they run different versions. Each new set of rules is therefore activated by its own command,
// which changes nothing else. The leader proposes that command automatically once every member supports it. Earlier
// entries are always applied under the old rules, including when the log is replayed.

// Rules1 is the command that activates version 1 of the rules. Among other changes, this version adds limits on
// maintenance windows and on manual runs. It also allows wildcards in the names of maintenance windows.
type Rules1 struct{}

// Rules2 is the command that activates version 2 of the rules. Among other changes, this version adds alerts, and lets
// users assign a group of jobs to an external scheduler.
type Rules2 struct{}

// Rules3 is the command that activates version 3 of the rules. From then on, the state tracks the machines on which
// each job is failing.
type Rules3 struct{}

// Rules4 is the command that activates version 4 of the rules, which makes it possible to keep a month of history:
//
//   - Snapshots store finished runs in compact form.
//   - Output can be deleted without deleting its run.
//   - The default history limits rise (see state.updateHistoryLimits).
type Rules4 struct{}

// Rules5 is the command that activates version 5 of the rules:
//
//   - It fixes bugs in jobs that combine settings such as "uses", "after", "parameters" and "number_of_targets".
//   - Runs and targets record the reason why they ended.
//   - Some stored messages are reworded.
//   - SetTargets can also launch the first batch.
type Rules5 struct{}

// Rules6 is the command that activates version 6 of the rules:
//
//   - Starts have records, and jobs have problems that are reported by difference (see DESIGN.md).
//   - A run that ended during an outage doesn't turn the starts that were missed into overlaps.
//   - A lost machine can block its job, and a removed job starts no further batch.
//   - notify_output also sends the output of failed machines, and a failing channel is reported on the others.
//   - Revoking a token cancels only the starts that this token planned.
//   - Each caller has its own idempotency keys, and a user's command is applied only once.
//   - The limits on planned starts apply to each group of jobs separately.
//   - Revisions name the jobs and keys that they change, and a kill of single machines names its user.
type Rules6 struct{}

// Rules7 is the command that activates version 7 of the rules. Each change has a method at the end of this file.
type Rules7 struct {
	// FailedStates completes the failures from before Rules6, which didn't record Salt states (see [Store.NewRules7]).
	FailedStates []failedSaltStates `cbor:"1,keyasint,omitempty"`
}

// Rules8 is the command that activates version 8 of the rules. Each change has a method at the end of this file.
type Rules8 struct{}

// Rules9 is the command that activates version 9 of the rules. Each change has a method at the end of this file.
type Rules9 struct{}

// Rules10 is the command that activates version 10 of the rules. Each change has a method at the end of this file.
type Rules10 struct{}

// AllRules returns the commands that activate each version of the rules, from Rules1 to the newest.
func AllRules() []Command {
	return []Command{
		&Rules1{}, &Rules2{}, &Rules3{}, &Rules4{}, &Rules5{}, &Rules6{}, &Rules7{}, &Rules8{}, &Rules9{}, &Rules10{},
	}
}

// NewestRules returns the command that activates the newest version of the rules.
func NewestRules() Command { return &Rules10{} }

// RulesCommandForFeature returns the command, such as Rules3, that a cluster must apply before it can use a feature.
// The argument is the code from the `since` struct tag on the feature's field.
func RulesCommandForFeature(code Code) Command {
	for _, rules := range AllRules() {
		if rules.Code() >= code {
			return rules
		}
	}
	return NewestRules()
}

// Code implements [Command].
func (*Rules1) Code() Code { return CodeRules1 }

// Code implements [Command].
func (*Rules2) Code() Code { return CodeRules2 }

// Code implements [Command].
func (*Rules3) Code() Code { return CodeRules3 }

// Code implements [Command].
func (*Rules4) Code() Code { return CodeRules4 }

// Code implements [Command].
func (*Rules5) Code() Code { return CodeRules5 }

// Code implements [Command].
func (*Rules6) Code() Code { return CodeRules6 }

// Code implements [Command].
func (*Rules7) Code() Code { return CodeRules7 }

// Code implements [Command].
func (*Rules8) Code() Code { return CodeRules8 }

// Code implements [Command].
func (*Rules9) Code() Code { return CodeRules9 }

// Code implements [Command].
func (*Rules10) Code() Code { return CodeRules10 }

// The commands have little or nothing to do when they are applied. Store.applyCommand records the highest code of all
// commands, and that alone activates the rules.

func (*Rules1) apply(*applier) any { return Done{} }
func (*Rules2) apply(*applier) any { return Done{} }
func (*Rules3) apply(*applier) any { return Done{} }
func (*Rules4) apply(*applier) any { return Done{} }
func (*Rules6) apply(*applier) any { return Done{} }
func (*Rules8) apply(*applier) any { return Done{} }
func (*Rules9) apply(*applier) any { return Done{} }

func (*Rules5) apply(a *applier) any {
	a.wakeAllWaitingRuns() // the new rules may change the order of the resource queues
	return Done{}
}

func (c *Rules7) apply(a *applier) any {
	for _, failed := range c.FailedStates {
		a.s.addMissingSaltStates(failed)
	}
	return Done{}
}

func (*Rules10) apply(a *applier) any {
	a.wakeAllWaitingRuns() // runs that keep their order reserve fewer slots from now on
	a.s.Rules10Millis = cmp.Or(a.s.Rules10Millis, a.env.Millis)
	return Done{}
}

// Rules10Millis returns when the cluster activated Rules10, or 0. Alerts from before keep their labels in Alertmanager.
func (v *View) Rules10Millis() int64 { return v.s.Rules10Millis }

// rulesActive reports whether the cluster has activated the given version of the state machine's rules, such as
// CodeRules3. A check for one change in Rules1 to Rules6 passes that change's name from rules_early.go.
func (s *state) rulesActive(rulesCode Code) bool {
	// Any command with a higher code also activates the rules: a release that knows the command supports them too.
	return s.HighestCode >= rulesCode
}

// raiseHighestCommandCode raises s.HighestCode to the given command code, and never lowers it. A higher code can turn
// on new features of the state machine. The method also initializes the data for those features.
func (s *state) raiseHighestCommandCode(code Code) {
	hadRules3 := s.rulesActive(CodeRules3)
	hadRules4 := s.rulesActive(CodeRules4)
	hadRules5 := s.rulesActive(CodeRules5)
	hadRules6 := s.rulesActive(CodeRules6)
	hadRules7 := s.rulesActive(CodeRules7)
	s.HighestCode = max(s.HighestCode, min(code, CodeRules6-1)) // the steps up to Rules5 need the older rules

	if !hadRules3 && s.rulesActive(CodeRules3) {
		s.rebuildOpenFailures()
	}
	if !hadRules4 && s.rulesActive(CodeRules4) {
		s.updateHistoryLimits()
	}
	if !hadRules5 && s.rulesActive(CodeRules5) {
		s.rebuildResourceUsage()
		s.rebuildJobStats()
	}

	s.HighestCode = max(s.HighestCode, code)
	if !hadRules6 && s.rulesActive(CodeRules6) {
		s.convertToStarts()
	}
	if !hadRules7 && s.rulesActive(CodeRules7) {
		s.convertFailuresOfManualJobs()
		s.convertMarks()
	}
}

// usesStarts reports whether the state has records of starts and problems. If not, legacy_*.go takes their place.
func (s *state) usesStarts() bool { return s.rulesActive(CodeRules6) }

// RulesActive reports whether the cluster has activated the given version of the rules. A version is identified by its
// command code, such as CodeRules3.
func (v *View) RulesActive(rules Code) bool { return v.s.rulesActive(rules) }

// recordsJobChanges reports whether revisions name the jobs and keys that they change.
func (s *state) recordsJobChanges() bool { return s.rulesActive(CodeRules6) }

// repairsManualStartsWithAnyValues reports whether a success with any parameters repairs a start that a user made.
func (s *state) repairsManualStartsWithAnyValues() bool { return s.rulesActive(CodeRules7) }

// reportsUnmatchedPlannedStartOnce reports whether a planned start that matches no machine is reported only as a
// failure, and not also as skipped.
func (s *state) reportsUnmatchedPlannedStartOnce() bool { return s.rulesActive(CodeRules7) }

// forgetsDepartedMachines reports whether a run on named machines ends the failures of machines that have left the job.
func (s *state) forgetsDepartedMachines() bool { return s.rulesActive(CodeRules7) }

// recordsBacklog reports whether claims can say that the nodes have too much work.
func (s *state) recordsBacklog() bool { return s.rulesActive(CodeRules7) }

// addsChannelsToClusterAlerts reports whether the leader can name further channels for an alert about the cluster.
func (s *state) addsChannelsToClusterAlerts() bool { return s.rulesActive(CodeRules7) }

// ordersStreakByStart reports whether the success of a superseded start leaves the job's count of failures alone.
func (s *state) ordersStreakByStart() bool { return s.rulesActive(CodeRules7) }

// endsFailuresInKilledRuns reports whether a success in a killed run ends that machine's failure, also in a job with
// number_of_targets.
func (s *state) endsFailuresInKilledRuns() bool { return s.rulesActive(CodeRules7) }

// opensFailuresEarly reports whether an unfinished run can have open failures.
func (s *state) opensFailuresEarly() bool { return s.rulesActive(CodeRules7) }

// leavesHangsToLeader reports whether jobs record their durations, from which the leader decides that a run hangs.
func (s *state) leavesHangsToLeader() bool { return s.rulesActive(CodeRules7) }

// suspendsFailures reports whether a machine's maintenance suspends its failures, instead of ending them.
func (s *state) suspendsFailures() bool { return s.rulesActive(CodeRules7) }

// tracksNews reports whether problems and reports record what makes them news.
func (s *state) tracksNews() bool { return s.rulesActive(CodeRules7) }

// usesReportedDurations reports whether a result that arrives late gets the time at which its command ended.
func (s *state) usesReportedDurations() bool { return s.rulesActive(CodeRules7) }

// recordsRepeatedStarts reports whether a machine's refusal to repeat a run has a reason of its own.
func (s *state) recordsRepeatedStarts() bool { return s.rulesActive(CodeRules7) }

// recordsTimeOfLoss reports whether the state remembers when segments were last given up.
func (s *state) recordsTimeOfLoss() bool { return s.rulesActive(CodeRules7) }

// recordsRestoredRevision reports whether the state remembers that its configuration came from a backup.
func (s *state) recordsRestoredRevision() bool { return s.rulesActive(CodeRules7) }

// keepsProblemsOfNewerBackup reports whether a restore takes a job's problems from a backup that has newer results.
func (s *state) keepsProblemsOfNewerBackup() bool { return s.rulesActive(CodeRules8) }

// exemptsHeldMachines reports whether stop_after_failures ignores the machines that the leader ends before any launch.
func (s *state) exemptsHeldMachines() bool { return s.rulesActive(CodeRules8) }

// stopsRolloutsForMaintenance reports whether a job's maintenance stops its runs that reboot machines.
func (s *state) stopsRolloutsForMaintenance() bool { return s.rulesActive(CodeRules8) }

// remembersEveryUnfinishedTurn reports whether a job with "reboot" remembers a machine whichever step has failed there,
// and picks such machines first.
func (s *state) remembersEveryUnfinishedTurn() bool { return s.rulesActive(CodeRules8) }

// namesInterruptingReboot reports whether a command that fails during its machine's reboot says so.
func (s *state) namesInterruptingReboot() bool { return s.rulesActive(CodeRules8) }

// detectsOutliersByDuration reports whether a run is unusual because of its duration, and not because it was reported.
func (s *state) detectsOutliersByDuration() bool { return s.rulesActive(CodeRules8) }

// recordsSkipsOfRecovery reports whether claims may have the reason SkipRecovered.
func (s *state) recordsSkipsOfRecovery() bool { return s.rulesActive(CodeRules8) }

// distinguishesHistories reports whether a restore or recovery records where its history began, and gets an ID.
func (s *state) distinguishesHistories() bool { return s.rulesActive(CodeRules9) }

// holdsBackForeignProblems reports whether the problems in another cluster's backup are reported only after the
// restore's maintenance.
func (s *state) holdsBackForeignProblems() bool { return s.rulesActive(CodeRules10) }

// keepsOrderOfBatches reports whether a run with batches waits for a named machine that lacks a resource slot.
func (s *state) keepsOrderOfBatches() bool { return s.rulesActive(CodeRules10) }

// marksPartialStarts reports whether a start on named machines is partial even if it meets number_of_targets.
func (s *state) marksPartialStarts() bool { return s.rulesActive(CodeRules10) }

// keepsSlotsOfLostMachines reports whether a lost machine holds its resource slots while its command may be running.
func (s *state) keepsSlotsOfLostMachines() bool { return s.rulesActive(CodeRules10) }

// windowsHaveOwners reports whether a maintenance or pause belongs to whoever began it, and outlasts a restore.
func (s *state) windowsHaveOwners() bool { return s.rulesActive(CodeRules10) }

// followsRenamedJobs reports whether a renamed job keeps its pause, and the maintenance that names it.
func (s *state) followsRenamedJobs() bool { return s.rulesActive(CodeRules10) }

// omitsRecoveryOfRemovedJob reports whether the report of a removed job's new failure is its last message.
func (s *state) omitsRecoveryOfRemovedJob() bool { return s.rulesActive(CodeRules10) }

// cancelsWaitingRunsAsWhole reports whether the machines of a run that is canceled before its first launch end as not
// started, if the reason is neither a maintenance nor a pause.
func (s *state) cancelsWaitingRunsAsWhole() bool { return s.rulesActive(CodeRules10) }
