package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file describes a job's problems, for its status and for the events that report them.

// maxListedMachines is how many machines the description of a problem names.
const maxListedMachines = 20

// summarizeProblems describes problems of one kind. Those in news come first. It also returns the problem that
// represents them all, which is the newest of news if there are any. The two lists must not both be empty.
func summarizeProblems(news, others []*problem) (summary model.JobProblem, newest *problem) {
	candidates := others
	if len(news) > 0 {
		candidates = news
	}
	newest = slices.MaxFunc(candidates, func(a, b *problem) int { return cmp.Compare(a.Run, b.Run) })
	summary = model.JobProblem{
		Kind:      newest.Kind.alertKind(),
		Run:       newest.RunID,
		Blocked:   newest.Kind == problemBlocked,
		Known:     true,
		DueMillis: newest.DueSecond * 1000,
	}

	// A stopped rollout names the machines that failed, before those that it spared.
	all := slices.Concat(news, others)
	for _, canceled := range [...]bool{false, true} {
		for i, p := range all {
			summary.Known = summary.Known && p.isKnown()
			if p.Machine == noMachine || p.Canceled != canceled {
				continue
			}
			summary.MachineCount++
			summary.UnreportedCount += boolToInt(i < len(news))
			summary.CanceledCount += boolToInt(canceled)
			if len(summary.Machines) < maxListedMachines {
				summary.Machines = append(summary.Machines, p.exportMachine())
			}
		}
	}
	return summary, newest
}

func (p *problem) exportMachine() model.ProblemMachine {
	return model.ProblemMachine{Name: p.Machine, Ref: p.Ref, State: p.State, Code: int(p.Code), End: p.End}
}

// newAlertEvent returns the event that reports problems of one kind. The caller must address it.
func (j *job) newAlertEvent(news, others []*problem, report model.ProblemReport) model.Event {
	var newest *problem
	report.Problem, newest = summarizeProblems(news, others)
	e := model.Event{
		Type:    model.EventAlertRaised,
		State:   string(report.Problem.Kind),
		Run:     newest.RunID,
		Ref:     model.TargetRef{Run: newest.Run},
		Text:    newest.Text,
		Code:    int(newest.DueSecond),
		Counted: newest.Count,
		Report:  &report,
	}
	if newest.Kind != problemFailed {
		return e
	}

	// For a failure, Code stores Event.FailureStreak. "2 of 10 machines" is true only of a single start.
	e.Code = max(newest.Streak, j.FailureStreak)
	isFromOtherRun := func(p *problem) bool { return p.Run != newest.Run }
	if slices.ContainsFunc(news, isFromOtherRun) || slices.ContainsFunc(others, isFromOtherRun) {
		e.Counted = 0
	}
	if report.Problem.MachineCount == 0 {
		e.Counted = 0
	}
	e.OKCount = max(e.Counted-report.Problem.MachineCount, 0)
	return e
}

// openProblemsOfKind returns the job's open problems of one kind for which matches returns true.
func (j *job) openProblemsOfKind(kind problemKind, matches func(*problem) bool) (problems []*problem) {
	for i := range j.Problems {
		if p := &j.Problems[i]; p.Kind == kind && p.isOpen() && matches(p) {
			problems = append(problems, p)
		}
	}
	return problems
}

// openProblemsOfWorstKind is like openProblemsOfKind, for the first kind that has any.
func (j *job) openProblemsOfWorstKind(matches func(*problem) bool) []*problem {
	for kind := range numProblemKinds {
		if problems := j.openProblemsOfKind(kind, matches); len(problems) > 0 {
			return problems
		}
	}
	return nil
}

// currentAlertEvent returns an event that describes the job's current problems. The job must have an alert.
func (j *job) currentAlertEvent(report model.ProblemReport) model.Event {
	// Problems that are marked or were held back are named only if nothing else keeps the alert open.
	for _, matches := range [...]func(*problem) bool{isReportedAndUnmarked, anyProblem} {
		if problems := j.openProblemsOfWorstKind(matches); len(problems) > 0 {
			return j.newAlertEvent(nil, j.withReportedOfSameKind(problems), report)
		}
	}
	report.HasOnlyEnded = true
	return model.Event{Type: model.EventAlertRaised, State: string(j.Alert.Kind), Report: &report}
}

// withReportedOfSameKind adds the open problems of the same kind that were reported and have been marked since.
func (j *job) withReportedOfSameKind(problems []*problem) []*problem {
	if !isReportedAndUnmarked(problems[0]) {
		return problems
	}
	isMarked := func(p *problem) bool { return p.Reported && p.isKnown() }
	return append(problems, j.openProblemsOfKind(problems[0].Kind, isMarked)...)
}

// listEndedProblems returns the first few machines whose reported problems have ended, and the number of all.
func (j *job) listEndedProblems() (machines []model.ProblemMachine, count int) {
	for i := range j.Problems {
		p := &j.Problems[i]
		if p.isOpen() || !p.Reported || p.Kind != problemFailed || p.Machine == noMachine {
			continue
		}
		count++
		if len(machines) < maxListedMachines {
			machines = append(machines, p.exportMachine())
		}
	}
	return machines, count
}

// newestNews returns the open problem that was added to the job's alert last. It returns nil if there are only marked
// problems and those of the alert's first report.
func (j *job) newestNews() (newest *problem) {
	for i := range j.Problems {
		p := &j.Problems[i]
		if p.News != 0 && p.isOpen() && isReportedAndUnmarked(p) && (newest == nil || p.News > newest.News) {
			newest = p
		}
	}
	return newest
}

// addContextToReport adds the job's news, its other problems and its suspended failures to a report.
func (j *job) addContextToReport(report *model.ProblemReport) {
	report.LastAdditionID = j.Reports.News
	report.EndedAdditionID = j.Reports.EndedNews
	report.WasMarkedKnown = j.Reports.WasMarked
	for kind := range numProblemKinds {
		if kind.alertKind() == report.Problem.Kind && (kind == problemBlocked) == report.Problem.Blocked {
			continue
		}
		if problems := j.openProblemsOfKind(kind, isReportedAndUnmarked); len(problems) > 0 {
			other, _ := summarizeProblems(nil, problems)
			report.Others = append(report.Others, other)
		}
	}

	report.Suspended.MachineCount = len(j.Suspended)
	for i := range min(len(j.Suspended), maxListedMachines) {
		report.Suspended.Machines = append(report.Suspended.Machines, j.Suspended[i].exportMachine())
	}
}

// AlertEvent returns an event that describes the current problems of a job. It returns false if the job has no open
// alert, or if the cluster has not activated Rules6.
func (v *View) AlertEvent(job string) (model.Event, bool) {
	j, ok := v.s.jobs.Get(job)
	if !ok || j.Alert == nil || !v.s.usesStarts() {
		return model.Event{}, false
	}
	e := j.currentAlertEvent(model.ProblemReport{Unsteady: j.Reports.Pace.Unsteady()})
	if newest := j.newestNews(); newest != nil { // Alertmanager may not have passed that on yet
		isNews := func(p *problem) bool { return p.Reported && p.News == newest.News }
		others := j.openProblemsOfKind(newest.Kind, func(p *problem) bool { return p.Reported && !isNews(p) })
		e = j.newAlertEvent(j.openProblemsOfKind(newest.Kind, isNews), others, *e.Report)
	}
	e.Millis = max(j.Reports.Pace.LastMessageMillis, j.Alert.Millis)
	return v.s.addressAlertEvent(j, e, j.Alert.Channels), true
}

// maxFailingMachines is the maximum number of machines in [model.JobStatus.FailsOn].
const maxFailingMachines = 200

// addProblemsToStatus fills in the fields of a job's status that describe its open problems.
func (j *job) addProblemsToStatus(status *model.JobStatus) {
	if len(j.Suspended) > 0 && !j.hasOpenProblem(anyProblem) {
		status.Known = nil // the mark waits with the failures
	}
	if len(j.Problems) == 0 {
		return
	}
	for kind := range numProblemKinds {
		problems := j.openProblemsOfKind(kind, anyProblem)
		if len(problems) == 0 {
			continue
		}
		summary, _ := summarizeProblems(nil, problems)
		status.Problems = append(status.Problems, summary)
		if !summary.Known {
			status.Known = nil
		}
		if kind != problemFailed {
			continue
		}
		for _, p := range problems {
			status.FailureStreak = max(status.FailureStreak, p.Streak)
			if len(status.FailsOn) < maxFailingMachines {
				status.FailsOn = append(status.FailsOn, p.Machine)
			}
		}
	}
}

// OpenFailures returns all machines on which the job is failing, sorted by name. It returns none before Rules3.
func (v *View) OpenFailures(job string) (failures []model.OpenFailure) {
	v.s.eachOpenFailure(job, func(legacy openFailure) bool {
		if legacy.ConfirmedRun != 0 {
			failures = append(failures, model.OpenFailure{Machine: legacy.Machine, Run: legacy.ConfirmedRun})
		}
		return true
	})
	if j, ok := v.s.jobs.Get(job); ok {
		failures = slices.Grow(failures, len(j.Problems))
		for _, p := range j.openProblemsOfKind(problemFailed, anyProblem) {
			failures = append(failures, model.OpenFailure{
				Machine: p.Machine, Run: cmp.Or(p.Ref.Run, p.Run), State: p.State, Streak: p.Streak,
			})
		}
	}
	return failures
}
