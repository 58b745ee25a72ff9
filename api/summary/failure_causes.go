package summary

import (
	"cmp"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/failure"
)

// A run can fail on many machines, and for different reasons. Failures have the same cause if they have the same state
// and exit code, and similar messages. The main cause of a run is the one that affects the most machines.

// maxCauseReads limits how many failed machines are examined to find a run's most frequent cause of failure.
const maxCauseReads = 300

// mainFailureCause is the most frequent cause among the failures of a run. It is not modified once it is built.
type mainFailureCause struct {
	*failure.Cause
	others     int  // the number of other causes in the run
	isComplete bool // true if all failed machines were examined
	isUnread   bool // true if the messages were not read in time, so that Cause has only the run's state
}

func unreadCauseOf(r *model.Run) mainFailureCause {
	const noMachine, noExitCode, noMessage = "", 0, ""
	return mainFailureCause{Cause: failure.NewCause(noMachine, r.State.String(), noExitCode, noMessage), isUnread: true}
}

// mainCauseOf returns the most frequent cause of failure among a failed run's machines.
func (l *lastOutputLineReader) mainCauseOf(r *model.Run) mainFailureCause {
	key := runResultsCacheKeyOf(r)
	if cause, ok := l.service.tails.mainCauses.Get(key); ok {
		return cause
	}
	// Merely listing the failed machines of a large run takes about a millisecond.
	if r.Counts.Total() >= minCachedRunSize && time.Now().After(l.deadline) {
		return unreadCauseOf(r)
	}

	cause, readFailed := l.readMainCause(r, nil)
	switch {
	case !readFailed:
		l.service.tails.mainCauses.Add(key, cause)
		return cause
	case time.Now().Before(l.deadline):
		return cause // a later request may get further
	default:
		return unreadCauseOf(r)
	}
}

// readMainCause examines up to maxCauseReads of r's failed machines, and stops early if it can't read an output. Unless
// only is nil, it leaves out the machines that are not in it.
func (l *lastOutputLineReader) readMainCause(
	r *model.Run, only openFailures,
) (_ mainFailureCause, readFailed bool) {
	var tally failure.CauseCounter
	examined := 0
	reasonOfRun := r.Text
	findTargetsInState(l.view, r.Num, r.CountsAsFailure, func(t model.Target) (more bool) {
		reasonOfRun = cmp.Or(reasonOfRun, t.Text) // for a run whose machines were all canceled
		if failure.WasCanceledBeforeStart(&t) || (only != nil && only.find(t.Machine) == nil) {
			return true
		}
		examined++
		_, readable := l.outputTailOf(&t) // caches the output's summary for wholeMessageOf
		readFailed = !readable

		// Count the first machine even without its output, so that there is a cause.
		if readable || examined == 1 {
			tally.Add(t.Machine, t.State.String(), t.Code, l.wholeMessageOf(&t))
		}
		return readable && examined < maxCauseReads
	})
	if examined == 0 {
		addFailureOfWholeRun(&tally, r.State, reasonOfRun)
	}

	causes := tally.Causes() // never empty, most frequent first
	isComplete := !readFailed && examined < maxCauseReads
	return mainFailureCause{Cause: causes[0], others: len(causes) - 1, isComplete: isComplete}, readFailed
}

// addFailureOfWholeRun counts the failure of a run that failed as a whole, rather than on a machine.
func addFailureOfWholeRun(tally *failure.CauseCounter, state model.RunState, reason string) {
	const noMachine, noExitCode = "", 0
	tally.Add(noMachine, state.String(), noExitCode, sanitizeLine(reason))
}

// sameCauseRuns holds failed runs of one job that have the same main cause.
type sameCauseRuns struct {
	runs []*model.Run // newest first
	// The cause is the sum of the runs' causes. Its field others is the largest of theirs.
	mainFailureCause
}

// groupRunsByCause groups each list of runs by the cause that causeOf returns. A list holds the numbers of failed runs
// of one job, newest first. The lists take turns, so that a job that fails constantly can't use up the time or the
// limit on runs.
func groupRunsByCause(
	v View, lists [][]uint64, limit int, causeOf func(*model.Run) mainFailureCause,
) (groups []*sameCauseRuns) {
	singles := make([][]*sameCauseRuns, len(lists))
	var unfinished []int // indexes of lists
	for i := range lists {
		unfinished = append(unfinished, i)
	}
	for len(unfinished) > 0 {
		unfinished = slices.DeleteFunc(unfinished, func(i int) bool {
			if len(singles[i]) == len(lists[i]) || limit == 0 {
				return true
			}
			r, _ := v.Run(lists[i][len(singles[i])])
			singles[i] = append(singles[i], &sameCauseRuns{[]*model.Run{r}, causeOf(r)})
			limit--
			return false
		})
	}

	for _, ofJob := range singles {
		groups = append(groups, mergeSameCauses(ofJob)...)
	}
	return groups
}

// mergeSameCauses merges the groups that have equivalent causes, and keeps their order.
func mergeSameCauses(groups []*sameCauseRuns) (merged []*sameCauseRuns) {
	// Messages are compared with the machine's own name masked. So "cannot reach db1" looks different when db1 itself
	// prints it. failure.UnifyEquivalentCauses corrects that by replacing elements of the slice.
	causes := make([]*failure.Cause, len(groups))
	for i, g := range groups {
		causes[i] = g.Cause
	}
	failure.UnifyEquivalentCauses(causes)

	type groupKey struct {
		failure.Kind
		isUnread bool
	}
	byKey := map[groupKey]*sameCauseRuns{}
	for i, g := range groups {
		key := groupKey{causes[i].Kind, g.isUnread}
		sum := byKey[key]
		if sum == nil {
			sum = &sameCauseRuns{mainFailureCause: g.mainFailureCause}
			sum.Cause = &failure.Cause{}
			byKey[key] = sum
			merged = append(merged, sum)
		}
		sum.runs = append(sum.runs, g.runs...)
		sum.others = max(sum.others, g.others)
		sum.Merge(causes[i])
	}
	return merged
}

// SameFailure reports whether two runs failed with the same state and exit code, and with similar messages.
func SameFailure(a, b *api.FirstFailure) bool {
	// Kind holds the state, the exit code, and the message without values such as numbers and IDs.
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

func causeOfFirstFailure(f *api.FirstFailure) *failure.Cause {
	return failure.NewCause(f.Machine, f.State, f.Code, f.Line)
}
