package summary

import (
	"context"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// machineSet answers which jobs run on some machines, without asking Salt.
type machineSet struct {
	view  View
	names []string
	has   map[string]bool
	known map[[2]string]bool // by target type and expression: thousands of jobs share a few
	work  int
}

// maxComparisons limits how many names a machineSet compares with expressions. After that it finds only jobs that name a machine.
const maxComparisons = 2_000_000

func (sc *Summarizer) machineSet() *machineSet {
	return &machineSet{view: sc.View, has: map[string]bool{}, known: map[[2]string]bool{}}
}

func (s *machineSet) add(name string) {
	if !s.has[name] {
		s.has[name], s.names = true, append(s.names, name)
	}
}

// usedBy reports whether a job runs on one of the machines. If only Salt can read the job's targets, its last run decides.
func (s *machineSet) usedBy(j *saltpeter.JobStatus) (uses bool) {
	kind, targets := j.Job.TargetType, j.Job.Targets
	if len(s.names) == 0 || len(targets) == 0 {
		return false
	}
	if kind == "list" || kind == "glob" && !saltpeter.IsPattern(targets[0]) {
		return slices.ContainsFunc(targets, func(name string) bool { return s.has[name] })
	}
	key := [2]string{kind, targets[0]}
	if uses, known := s.known[key]; known || s.work > maxComparisons {
		return uses
	}
	switch {
	case kind == "glob":
		uses = slices.ContainsFunc(s.names, func(name string) bool { s.work++; return saltpeter.MatchPattern(targets[0], name) })
	case j.LastEnd == nil:
		return false
	default:
		s.view.Outcomes(j.LastEnd.Num, func(_ uint32, name string, _ saltpeter.TargetState) bool {
			s.work++
			uses = s.has[name]
			return !uses
		})
		if !uses && (j.Job.NumberOfTargets > 0 || len(j.LastEnd.Machines) > 0) {
			return false // that run had only some of the machines
		}
	}
	s.known[key] = uses
	return uses
}

// finder gives a test for whether a job matches every word of a query: by its description, or by a machine that it runs on.
func (sc *Summarizer) finder(ctx context.Context, query string) func(*jobView) bool {
	words := strings.Fields(strings.ToLower(query))
	if len(words) == 0 {
		return func(*jobView) bool { return true }
	}
	fleet, machines := sc.fleet(ctx, false), make([]*machineSet, len(words))
	return func(j *jobView) bool {
		about := describe(j)
		for i, word := range words {
			if strings.Contains(about, word) {
				continue
			}
			if machines[i] == nil {
				machines[i] = sc.machinesCalled(word, fleet)
			}
			if !machines[i].usedBy(&j.JobStatus) {
				return false
			}
		}
		return true
	}
}

// maxMeant is how many machines a part of a name may mean. A word such as "net" would otherwise find every job.
const maxMeant = 5

// machinesCalled gives the machines that a word in lower case means: by their name, with or without the domain, by a pattern, or by a part of
// the name that few machines have.
func (sc *Summarizer) machinesCalled(word string, fleet []string) *machineSet {
	set, pattern := sc.machineSet(), saltpeter.IsPattern(word)
	var partly []string
	for _, name := range fleet {
		lower := strings.ToLower(name)
		host, _, _ := strings.Cut(lower, ".")
		if word == lower || word == host || pattern && saltpeter.MatchPattern(word, lower) {
			set.add(name)
		} else if strings.Contains(lower, word) {
			partly = append(partly, name)
		}
	}
	if len(set.names) == 0 && len(partly) <= maxMeant {
		for _, name := range partly {
			set.add(name)
		}
	}
	return set
}

// describe gives the text in which jobs are searched, in lower case.
func describe(j *jobView) string {
	parts := slices.Concat([]string{j.Job.Name, j.Job.Group, cronexpr.Of(&j.Job.Schedule).Words(), j.Job.AfterFailure, j.Job.Command}, j.Job.Before(), j.Job.Targets)
	if j.LastEnd != nil {
		parts = append(parts, j.LastEnd.State.String())
	}
	return strings.ToLower(strings.Join(parts, "\n"))
}
