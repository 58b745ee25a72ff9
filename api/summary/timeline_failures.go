package summary

import (
	"cmp"
	"context"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/failure"
)

// A timeline lists failures as events. If a job failed 200 times with the same message, that is one event. This file
// finds the main cause of each failed run, and groups each job's runs by that cause.

// timelineFailureEvents returns timeline events for the failed runs of the given jobs. If several runs of a job failed
// for the same reason, they share one event.
func (s *Summarizer) timelineFailureEvents(ctx context.Context, jobs []*timelineJobHistory) []api.TimelineEvent {
	runs := s.readFailureCauses(ctx, jobs)
	unifyEquivalentCauses(runs)

	type groupKey struct {
		job        string
		kind       failure.Kind // equal for failures with the same cause
		isTimedOut bool
	}
	groupByKey := map[groupKey]*sameCauseFailures{}
	var groups []*sameCauseFailures
	for _, r := range runs {
		cause := r.cause
		if cause.isTimedOut {
			// The run's messages were not all read in time. The placeholder groups it by its job and state only.
			cause = placeholderFailureCause(r.run)
		}
		key := groupKey{job: r.run.Job, kind: cause.Kind, isTimedOut: cause.isTimedOut}
		group := groupByKey[key]
		if group == nil {
			group = &sameCauseFailures{}
			groupByKey[key] = group
			groups = append(groups, group)
		}
		group.addOlderRun(r.run, cause)
	}

	events := make([]api.TimelineEvent, len(groups))
	for i, group := range groups {
		events[i] = group.event
	}
	return events
}

// readFailureCauses returns the failed runs of the given jobs, each with its main cause of failure. It returns at most
// maxFailureReads runs in total. Each job's runs are listed newest first.
func (s *Summarizer) readFailureCauses(ctx context.Context, jobs []*timelineJobHistory) (runs []runWithCause) {
	lastLines := s.newLastOutputLineReader(ctx)

	// Time is limited, so read one run of each job per round. This keeps one constantly failing job from hiding the
	// rest.
	remaining := slices.Clone(jobs)
	for round := 0; len(remaining) > 0 && len(runs) < maxFailureReads; round++ {
		isExhausted := func(job *timelineJobHistory) bool { return len(job.failedRuns) <= round }
		remaining = slices.DeleteFunc(remaining, isExhausted)
		for _, job := range remaining {
			if len(runs) == maxFailureReads {
				break
			}
			r, _ := s.View.Run(job.failedRuns[round])
			runs = append(runs, runWithCause{run: r, cause: lastLines.mainCauseWithinDeadline(r)})
		}
	}
	return runs
}

// runWithCause is a failed run together with the most frequent cause of failure among its machines.
type runWithCause struct {
	run   *saltpeter.Run
	cause mainFailureCause
}

// unifyEquivalentCauses adjusts the causes of the given runs, so that equivalent causes within one job compare equal.
func unifyEquivalentCauses(runs []runWithCause) {
	// Messages are compared with the machine's own name masked. So "cannot reach db1" looks different when db1 itself
	// prints it. failure.UnifyEquivalentCauses corrects that.
	runsByJob := map[string][]*runWithCause{}
	for i, r := range runs {
		runsByJob[r.run.Job] = append(runsByJob[r.run.Job], &runs[i])
	}
	for _, jobRuns := range runsByJob {
		causes := make([]*failure.Cause, len(jobRuns))
		for i, r := range jobRuns {
			causes[i] = r.cause.Cause
		}
		failure.UnifyEquivalentCauses(causes) // replaces elements of the slice with corrected copies
		for i, r := range jobRuns {
			r.cause.Cause = causes[i]
		}
	}
}

// sameCauseFailures is one timeline event that stands for several failed runs. The runs belong to the same job and
// failed for the same reason.
type sameCauseFailures struct {
	event api.TimelineEvent
	cause failure.Cause // the main causes of all the runs, merged
}

// addOlderRun adds the failed run r to the event. r must be older than the runs added so far.
func (s *sameCauseFailures) addOlderRun(r *saltpeter.Run, cause mainFailureCause) {
	event := &s.event
	// Tick is the scheduled time, if any.
	at := cmp.Or(unixSecondsToAPITime(r.Tick), api.Time(r.ClaimedMillis))
	isNewestRun := event.N == 0 // N counts the runs added so far
	if isNewestRun {
		*event = api.TimelineEvent{
			State:    cause.State,
			Last:     at,
			Jobs:     []string{r.Job},
			JobCount: 1,
			Run:      r.ID,
			Failed:   true,
			Unread:   cause.isTimedOut,
		}
	}
	event.N++
	event.First = at
	event.OtherMessages = max(event.OtherMessages, cause.others) // others counts r's other causes
	s.cause.Merge(cause.Cause)

	// Begin the message with the machine's name if there is only one machine, or with the number of machines if that
	// number is exact. It is exact only for a single run that was read completely.
	event.Line = s.cause.Text()
	isMachineCountExact := event.N == 1 && cause.isComplete
	if isMachineCountExact || !s.cause.SeveralMachines {
		event.Line = joinMachineAndMessage(s.cause.DescribeMachines(), event.Line)
	}
}

func joinMachineAndMessage(machine, message string) string {
	if machine == "" || message == "" {
		return machine + message
	}
	return machine + ": " + message
}
