package untidy

import (
	"maps"
	"slices"
)

// answer is what the product said about a job at one moment. The maps are keyed by the name of the view.
type answer struct {
	at                   instant
	isFailing            map[string]bool
	failsOn, failsOnPage []string
	failedStarts         map[string]int // since the beginning, including killed ones
}

// checkAnswer compares the views with each other, and with what the commands did.
func (j *jobChecker) checkAnswer(a *answer) {
	isFailing, agree := sameValue(a.isFailing)
	if !agree {
		j.object(ruleSameAnswer, a.at, "is the job failing? %v", a.isFailing)
	}
	failedStarts, agree := sameValue(a.failedStarts)
	if !agree {
		j.object(ruleSameAnswer, a.at, "how many starts have failed? %v", a.failedStarts)
	}
	if !slices.Equal(slices.Sorted(slices.Values(a.failsOn)), slices.Sorted(slices.Values(a.failsOnPage))) {
		j.object(ruleSameAnswer, a.at, "the job fails on %v, but its page lists %v", a.failsOn, a.failsOnPage)
	}

	for _, p := range j.certainProblems() {
		// docs/notifications.md: "A failure ends when the job succeeds on that machine again, when the machine has left
		// the job, or when you remove the job."
		isOpen := j.deadline(p.from) < a.at && a.at < p.to && !j.wasRemovedDuring(period{p.from, a.at})
		isListed := p.machine == wholeJob || slices.Contains(a.failsOn, p.machine)
		if isOpen && !(isFailing && isListed) {
			j.object(ruleTrueAnswer, a.at, "failing is %t on %v, despite %s", isFailing, a.failsOn, p)
		}
	}
	for _, machine := range a.failsOn {
		if !j.mayFailDuring(machine, period{a.at, a.at}) {
			j.object(ruleTrueAnswer, a.at, "the job is said to fail on %s, but it doesn't", machine)
		}
	}

	if least, most := j.countFailedStarts(a.at); failedStarts < least || failedStarts > most {
		j.object(ruleTrueAnswer, a.at, "%d starts are said to have failed, but it is %d to %d",
			failedStarts, least, most)
	}
}

// countFailedStarts returns how many starts had certainly failed by t, and how many may have failed or been killed.
func (j *jobChecker) countFailedStarts(t instant) (least, most int) {
	for _, s := range j.starts {
		if s.first().began > t {
			break
		}
		decided := j.decidedBy(s)
		if decided <= t && len(j.certainFailures(s, decided)) > 0 && !s.hasLateResultBy(t) && !j.wasExcused(s) {
			least++
		}
		isPlainSuccess := s.first().ended <= t && len(s.attempts) == 1 && !s.wasKilledBy(t) &&
			!s.hasLateResultBy(never) && s.isCertainSuccess(t) && s.first().began >= j.checkedFrom
		if !isPlainSuccess {
			most++
		}
	}
	return least, most
}

// sameValue returns the value that all views have, if they agree.
func sameValue[T comparable](byView map[string]T) (value T, agree bool) {
	values := slices.Compact(slices.Collect(maps.Values(byView)))
	return values[0], len(values) == 1
}
