package summary

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/failure"
)

// failedRunsReadTimeout limits how long [Summarizer.FailedRuns] spends reading failure messages. The limit is generous
// because a command-line client asks only once, unlike a web page, which refreshes.
const failedRunsReadTimeout = 5 * time.Second

// FailedRuns returns the failed runs that match q, grouped by job and failure message. See [api.Run.CountsAsFailed] for
// what counts as failed.
//
// It reads the messages of only a limited number of runs. The remaining runs go into one "unread" group per job.
func (s *Summarizer) FailedRuns(ctx context.Context, q RunQuery) (api.FailedRuns, error) {
	lastLines := s.newLastOutputLineReader(ctx)
	lastLines.deadline = time.Now().Add(failedRunsReadTimeout)
	openByJob := map[string]openFailures{}
	reads := 0
	causeOf := func(r *model.Run) mainFailureCause {
		open, isLoaded := openByJob[r.Job]
		if !isLoaded {
			if j, exists := s.View.Job(r.Job); exists {
				open = openFailuresOf(s.View, &j)
			}
			openByJob[r.Job] = open
		}
		reads++
		if reads > maxFailureReads || ctx.Err() != nil || time.Now().After(lastLines.deadline) {
			return mainFailureCause{Cause: &failure.Cause{}, isUnread: true}
		}
		return lastLines.causeOnStillFailingMachines(r, open)
	}

	out := api.FailedRuns{Groups: []api.FailedRunGroup{}}
	newestOpenRun := map[uint64]uint64{} // by the number of a group's newest run
	for _, g := range groupRunsByCause(s.View, s.listFailedRunsByJob(ctx, q), math.MaxInt, causeOf) {
		open := openByJob[g.runs[0].Job]
		out.Groups = append(out.Groups, s.failedRunGroupToAPI(g, open))
		if !g.isUnread {
			newestOpenRun[g.runs[0].Num] = s.findNewestRunWithOpenFailure(g.runs, open)
		}
	}
	sortFailedRunGroups(out.Groups, newestOpenRun)

	for i := range out.Groups {
		g := &out.Groups[i]
		isFirstOfJob := i == 0 || out.Groups[i-1].Job != g.Job
		if j, exists := s.View.Job(g.Job); exists && isFirstOfJob {
			g.JobFailsElsewhere = machinesFailingFromOtherRuns(s.View, &j, g.Newest.Num)
			g.JobKnown = KnownFailureOf(j.Known)
		}
	}
	return out, ctx.Err()
}

// causeOnStillFailingMachines returns the run's most frequent cause of failure. It ignores machines that have since
// recovered, because their old errors could hide a current problem.
func (l *lastOutputLineReader) causeOnStillFailingMachines(r *model.Run, open openFailures) mainFailureCause {
	cause := l.mainCauseOf(r)
	if cause.others == 0 || len(open) == 0 || open.isWholeJob() {
		return cause
	}
	if current, readFailed := l.readMainCause(r, open); !readFailed && current.Machine != "" {
		cause.Cause = current.Cause // the other fields still describe the whole run
	}
	return cause
}

// findNewestRunWithOpenFailure returns the number of the newest of the runs that failed where the job still fails, or
// 0.
func (s *Summarizer) findNewestRunWithOpenFailure(newestFirst []*model.Run, open openFailures) (num uint64) {
	for i := 0; i < len(newestFirst) && num == 0 && len(open) > 0; i++ {
		r := newestFirst[i]
		if open.isWholeJob() && r.Counts.Counted() == 0 && r.FailsJob() {
			return r.Num
		}
		s.View.FindMachinesByState(r.Num, r.CountsAsFailure, func(machine string) {
			if open.find(machine) != nil {
				num = r.Num
			}
		})
	}
	return num
}

// failedRunGroupToAPI converts a group of failed runs to its API form. open holds the failures that their job has now.
func (s *Summarizer) failedRunGroupToAPI(g *sameCauseRuns, open openFailures) api.FailedRunGroup {
	newest := g.runs[0]
	out := api.FailedRunGroup{
		Job:      newest.Job,
		JobState: s.currentJobState(newest),
		Count:    len(g.runs),
		First:    api.Time(newest.EndedMillis),
		Newest:   runToAPIWithJobChanges(s.View, newest),
		Unread:   g.isUnread,
	}
	for _, r := range g.runs {
		out.First = min(out.First, api.Time(r.EndedMillis))
		out.Last = max(out.Last, api.Time(r.EndedMillis))
	}
	if g.isUnread {
		return out
	}

	out.State = g.State
	out.Code = g.Code
	out.Line = g.Text()
	out.OtherMessages = g.others
	if !g.SeveralMachines {
		out.Machine = g.Machine
		// A user may have asked for a machine that is not among the job's targets. That is not the job's failure.
		t, found := s.View.FindTarget(newest.Num, g.Machine)
		hadFailed := found && newest.FailsJob() && !t.WasRequestedButUnmatched()
		out.MachineRecovered = hadFailed && len(open) > 0 && !open.isWholeJob() && open.find(g.Machine) == nil
	}
	return out
}

// listFailedRunsByJob returns the run numbers of the failed runs that match q. There is one list per job, with the
// newest run first.
func (s *Summarizer) listFailedRunsByJob(ctx context.Context, q RunQuery) (lists [][]uint64) {
	q.Unsuccessful = true
	indexByJob := map[string]int{}
	const noWorkLimit = 0
	q.Walk(s.View, fromNewestRun, noWorkLimit, func(r *model.Run, _ *model.Target) bool {
		i, ok := indexByJob[r.Job]
		if !ok {
			i = len(lists)
			indexByJob[r.Job] = i
			lists = append(lists, nil)
		}
		lists[i] = append(lists[i], r.Num)
		return ctx.Err() == nil
	})
	return lists
}

// currentJobState returns the current state of r's job, such as "failing" or "removed". [api.FailedRunGroup.JobState]
// lists the values.
func (s *Summarizer) currentJobState(r *model.Run) string {
	j, exists := s.View.Job(r.Job)
	switch {
	case r.Cause == model.CauseExec: // a one-off command has no job
		return ""
	case !exists:
		return api.JobStateRemoved
	case j.IsFailing() && j.Known != nil:
		return api.JobStateKnown
	case j.IsFailing():
		return api.JobStateFailing
	case haveFailuresEnded(&j):
		return model.RunOK.String()
	default:
		lastFinished := cmp.Or(j.StatusRun, r) // StatusRun is nil if that run is not in the history
		return lastFinished.State.String()
	}
}

// sortFailedRunGroups puts the groups in display order, with the most urgent jobs first. See [api.FailedRuns.Groups]
// for the full order.
func sortFailedRunGroups(groups []api.FailedRunGroup, newestOpenRun map[uint64]uint64) {
	lastByJob := map[string]api.Time{}
	for i := range groups {
		lastByJob[groups[i].Job] = max(lastByJob[groups[i].Job], groups[i].Last)
	}
	slices.SortFunc(groups, func(a, b api.FailedRunGroup) int {
		return cmp.Or(
			cmp.Compare(jobStateUrgency(b.JobState), jobStateUrgency(a.JobState)),
			cmp.Compare(lastByJob[b.Job], lastByJob[a.Job]),
			cmp.Compare(a.Job, b.Job),
			cmp.Compare(newestOpenRun[b.Newest.Num], newestOpenRun[a.Newest.Num]),
			cmp.Compare(b.Newest.Num, a.Newest.Num))
	})
}

// jobStateUrgency ranks the values of [api.FailedRunGroup.JobState]. A higher result needs more attention.
func jobStateUrgency(state string) int {
	switch state {
	case api.JobStateFailing:
		return 3
	case api.JobStateKnown:
		return 1
	case model.RunOK.String(), api.JobStateRemoved, "":
		return 0
	default: // the last run was killed or had no machines
		return 2
	}
}
