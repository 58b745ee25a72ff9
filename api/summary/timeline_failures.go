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
func (s *Summarizer) timelineFailureEvents(ctx context.Context, lanes []*timelineJobHistory) []api.TimelineEvent {
	runs := s.readFailureCauses(ctx, lanes)
	unifyEquivalentCauses(runs)

	type seriesKey struct {
		job    string
		kind   failure.Kind
		unread bool
	}
	byKey := map[seriesKey]*sameCauseFailures{}
	var ordered []*sameCauseFailures
	for _, r := range runs {
		// Runs that were not read in time are grouped by their job and state only.
		if r.cause.isTimedOut {
			r.cause = placeholderFailureCause(r.run)
		}
		key := seriesKey{job: r.run.Job, kind: r.cause.Kind, unread: r.cause.isTimedOut}
		if byKey[key] == nil {
			byKey[key] = &sameCauseFailures{}
			ordered = append(ordered, byKey[key])
		}
		byKey[key].addOlderRun(r.run, r.cause)
	}

	events := make([]api.TimelineEvent, len(ordered))
	for i, series := range ordered {
		events[i] = series.event
	}
	return events
}

// readFailureCauses returns the failed runs of the given jobs, each with its main cause of failure. It returns at most
// maxFailureReads runs in total. Each job's runs are listed newest first.
func (s *Summarizer) readFailureCauses(ctx context.Context, lanes []*timelineJobHistory) (runs []runWithCause) {
	lastLines := s.newLastOutputLineReader(ctx)

	// Time is limited, so read one run of each job per round. This keeps one constantly failing job from hiding the
	// rest.
	remaining := slices.Clone(lanes)
	for round := 0; len(remaining) > 0 && len(runs) < maxFailureReads; round++ {
		isExhausted := func(lane *timelineJobHistory) bool { return len(lane.failedRuns) <= round }
		remaining = slices.DeleteFunc(remaining, isExhausted)
		for _, lane := range remaining {
			if len(runs) == maxFailureReads {
				break
			}
			r, _ := s.View.Run(lane.failedRuns[round])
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
	causesByJob := map[string][]*failure.Cause{}
	for _, r := range runs {
		causesByJob[r.run.Job] = append(causesByJob[r.run.Job], r.cause.Cause)
	}
	for _, causes := range causesByJob {
		failure.UnifyEquivalentCauses(causes)
	}

	// Copy the causes back. Each job's list is in the same order as its runs.
	for i, r := range runs {
		runs[i].cause.Cause = causesByJob[r.run.Job][0]
		causesByJob[r.run.Job] = causesByJob[r.run.Job][1:]
	}
}

// sameCauseFailures is one timeline event that stands for several failed runs. The runs belong to the same job and
// failed for the same reason.
type sameCauseFailures struct {
	event api.TimelineEvent
	cause failure.Cause
}

// addOlderRun adds the failed run r to the event. r must be older than the runs added so far.
func (s *sameCauseFailures) addOlderRun(r *saltpeter.Run, cause mainFailureCause) {
	event := &s.event
	at := cmp.Or(unixSecondsToAPITime(r.Tick), api.Time(r.ClaimedMillis)) // Tick is the scheduled time, if any
	if event.N == 0 {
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
	event.OtherMessages = max(event.OtherMessages, cause.others)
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
