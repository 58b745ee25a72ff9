package summary

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/failure"
)

// maxCauseReads limits how many machines' failure messages are read to find a run's most frequent cause of failure.
const maxCauseReads = 300

// mainFailureCause is the most frequent cause among the failures of a run. It is not modified once it is built.
type mainFailureCause struct {
	*failure.Cause
	others     int  // number of other causes
	isComplete bool // all failed machines were read
	isTimedOut bool // the deadline passed while the machines were read
}

// mainCauseOf returns the most frequent cause of failure among the machines of the failed run r. If the reader's
// deadline has passed, the result covers only the machines read so far, and its message may be empty.
func (l *lastOutputLineReader) mainCauseOf(r *saltpeter.Run) mainFailureCause {
	key := runResultsCacheKeyOf(r)
	if cause, ok := l.service.tails.mainCauses.Get(key); ok {
		return cause
	}
	var tally failure.CauseCounter
	reads, isReadable := 0, true
	isFailure := func(state saltpeter.TargetState) bool { return index.IsFailureInRun(r, state) }
	findTargetsInState(l.view, r.Num, isFailure, func(t saltpeter.Target) bool {
		if failure.WasCanceledBeforeStart(&t) {
			return true
		}
		_, isReadable = l.outputTailOf(&t)
		if isReadable || reads == 0 {
			tally.Add(t.Machine, t.State.String(), t.Code, l.messageOf(&t))
		}
		reads++
		return isReadable && reads < maxCauseReads
	})
	if reads == 0 {
		tally.Add("", r.State.String(), 0, sanitizeLine(r.Text))
	}
	causes := tally.Causes()
	cause := mainFailureCause{
		Cause: causes[0], others: len(causes) - 1, isComplete: isReadable && reads < maxCauseReads,
		isTimedOut: !isReadable && !time.Now().Before(l.deadline),
	}
	if isReadable {
		l.service.tails.mainCauses.Add(key, cause)
	}
	return cause
}

// mainCauseWithinDeadline returns the most frequent cause of failure in r. After the reader's deadline, it returns a
// placeholder for large runs that are not cached. Merely listing the failed machines of a large run takes about a
// millisecond.
func (l *lastOutputLineReader) mainCauseWithinDeadline(r *saltpeter.Run) mainFailureCause {
	_, isCached := l.service.tails.mainCauses.Get(runResultsCacheKeyOf(r))
	if !isCached && r.Counts.Total() >= minCachedRunSize && time.Now().After(l.deadline) {
		return placeholderFailureCause(r)
	}
	return l.mainCauseOf(r)
}

// placeholderFailureCause returns a placeholder cause for the failed run r. It is used when there was no time to read
// r's failure messages.
func placeholderFailureCause(r *saltpeter.Run) mainFailureCause {
	return mainFailureCause{Cause: failure.NewCause("", r.State.String(), 0, ""), isTimedOut: true}
}

// runWithCause is a failed run and its main cause.
type runWithCause struct {
	run   *saltpeter.Run
	cause mainFailureCause
}

// unifyEquivalentCauses makes equivalent causes of failure compare equal across the runs of each job. Without it,
// "cannot reach db1" would count as a different cause when db1 itself prints it. See [failure.UnifyEquivalentCauses].
func unifyEquivalentCauses(runs []runWithCause) {
	causesByJob := map[string][]*failure.Cause{}
	for _, r := range runs {
		causesByJob[r.run.Job] = append(causesByJob[r.run.Job], r.cause.Cause)
	}
	for _, causes := range causesByJob {
		failure.UnifyEquivalentCauses(causes)
	}
	for i, r := range runs {
		runs[i].cause.Cause = causesByJob[r.run.Job][0]
		causesByJob[r.run.Job] = causesByJob[r.run.Job][1:]
	}
}

// sameCauseFailures holds the failed runs of a job that have the same main cause.
type sameCauseFailures struct {
	event api.TimelineEvent
	cause failure.Cause
}

// timelineFailureEvents turns failed runs into timeline events. Runs with the same job and cause of failure share one
// event.
//
// Time is limited, so it visits the jobs round-robin, newest run first. This keeps one constantly failing job from
// hiding the rest. Runs still unread at the deadline share one event per job.
func (s *Summarizer) timelineFailureEvents(ctx context.Context, lanes []*timelineJobHistory) []api.TimelineEvent {
	type seriesKey struct {
		job    string
		kind   failure.Kind
		unread bool
	}
	lastLines := s.newLastOutputLineReader(ctx)
	var runs []runWithCause
	lanes = slices.Clone(lanes)
	for round := 0; len(lanes) > 0 && len(runs) < maxFailureReads; round++ {
		lanes = slices.DeleteFunc(lanes, func(lane *timelineJobHistory) bool { return len(lane.failedRuns) <= round })
		for _, lane := range lanes[:min(len(lanes), maxFailureReads-len(runs))] {
			r, _ := s.View.Run(lane.failedRuns[round])
			runs = append(runs, runWithCause{r, lastLines.mainCauseWithinDeadline(r)})
		}
	}
	unifyEquivalentCauses(runs)
	byKey := map[seriesKey]*sameCauseFailures{}
	var ordered []*sameCauseFailures
	for _, r := range runs {
		if r.cause.isTimedOut {
			r.cause = placeholderFailureCause(r.run)
		}
		key := seriesKey{r.run.Job, r.cause.Kind, r.cause.isTimedOut}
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

func (s *sameCauseFailures) addOlderRun(r *saltpeter.Run, cause mainFailureCause) {
	e := &s.event
	at := cmp.Or(unixSecondsToAPITime(r.Tick), api.Time(r.ClaimedMillis))
	if e.N == 0 {
		*e = api.TimelineEvent{
			State: cause.State, Last: at, Jobs: []string{r.Job}, JobCount: 1, Run: r.ID, Failed: true,
			Unread: cause.isTimedOut,
		}
	}
	e.N++
	e.First = at
	e.OtherMessages = max(e.OtherMessages, cause.others)
	s.cause.Merge(cause.Cause)
	e.Line = s.cause.Text()
	isCountTrue := e.N == 1 && cause.isComplete
	if isCountTrue || !s.cause.SeveralMachines {
		e.Line = joinMachineAndMessage(s.cause.DescribeMachines(), e.Line)
	}
}

func joinMachineAndMessage(machine, message string) string {
	if machine == "" || message == "" {
		return machine + message
	}
	return machine + ": " + message
}

func causeOfFirstFailure(f *api.FirstFailure) *failure.Cause {
	return failure.NewCause(f.Machine, f.State, f.Code, f.Line)
}

// SameFailure reports whether two runs failed with the same state and exit code, and with similar messages.
func SameFailure(a, b *api.FirstFailure) bool {
	return a != nil && b != nil && causeOfFirstFailure(a).Kind == causeOfFirstFailure(b).Kind
}

// CommonFailure merges failures into a single description. They must all be alike, as [SameFailure] defines it. The
// result names a machine only if they all happened on that machine.
func CommonFailure(failures []*api.FirstFailure) *api.FirstFailure {
	var cause failure.Cause
	for _, f := range failures {
		cause.Merge(causeOfFirstFailure(f))
	}
	common := &api.FirstFailure{State: cause.State, Code: cause.Code, Line: cause.Text()}
	if !cause.SeveralMachines {
		common.Machine = cause.Machine
	}
	return common
}
