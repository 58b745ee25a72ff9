package apitest

import (
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// AddJobsWithProblems adds jobs whose last runs don't show their problems:
//   - "hung" is blocked behind a run that is in progress on web2. The method returns that run.
//   - "killed" fails on web1, in a run that a user killed on web2.
//   - "restored" fails on web1, in a run that is not in the history. The history has no run of it.
//   - "rolled-back" is like "restored", but the history has an older run that was ok.
//   - "tardy" was ok, but late.
//   - "repaired" has no problem, although its last run failed.
func (n *Node) AddJobsWithProblems() (hung *model.Run) {
	hourAgo := fromNow(-time.Hour)
	addJob := func(job string, problem model.JobProblem, machines ...string) {
		n.AddJob(job, func(j *model.JobStatus) {
			j.Problems = []model.JobProblem{}
			problem.Run = formatRunID(job, hourAgo.Unix())
			problem.MachineCount = len(machines)
			for _, machine := range machines {
				problem.Machines = append(problem.Machines, model.ProblemMachine{Name: machine})
			}
			if problem.Kind == model.AlertFailed {
				j.FailsOn = machines
			}
			if problem.Kind != "" {
				j.Problems = []model.JobProblem{problem}
			}
		})
	}
	failed := model.JobProblem{Kind: model.AlertFailed}

	blocked := model.JobProblem{Kind: model.AlertMissed, Blocked: true, DueMillis: hourAgo.UnixMilli()}
	addJob("hung", blocked, "web2")
	hung = n.AddRun("hung", hourAgo, "web2")
	n.StartTarget(hung.Num, 0)

	addJob("killed", failed, "web1")
	killed := n.AddRun("killed", hourAgo, "web1", "web2")
	n.FinishTarget(killed.Num, 0, model.Failed, 3)
	n.FinishTarget(killed.Num, 1, model.Killed, 143)
	n.EndRun(killed.Num, model.RunKilled, "")

	addJob("restored", failed, "web1")
	addJob("rolled-back", failed, "web1")
	n.FinishTarget(n.AddRun("rolled-back", fromNow(-2*time.Hour), "web1").Num, 0, model.OK, 0)

	addJob("tardy", model.JobProblem{Kind: model.AlertLate, DueMillis: hourAgo.UnixMilli()})
	n.FinishTarget(n.AddRun("tardy", hourAgo, "web1").Num, 0, model.OK, 0)

	addJob("repaired", model.JobProblem{})
	n.FinishTarget(n.AddRun("repaired", hourAgo, "web1").Num, 0, model.Failed, 1)
	return hung
}

// declaredFailures attributes each machine in the job's FailsOn to the newest failed run that did not succeed there.
func (v *fakeStateView) declaredFailures(job string) (failures []model.OpenFailure) {
	for _, machine := range slices.Sorted(slices.Values(v.jobs[job].FailsOn)) {
		f := model.OpenFailure{Machine: machine, State: model.Failed, Streak: 1}
		v.RunsOfJob(job, 0, func(r *model.Run) bool {
			t, _ := v.FindTarget(r.Num, machine)
			if r.State.Final() && (r.CountsAsFailure(t.State) || (machine == "" && r.FailsJob())) {
				f.Run = r.Num
			}
			return f.Run == 0
		})
		failures = append(failures, f)
	}
	return failures
}
