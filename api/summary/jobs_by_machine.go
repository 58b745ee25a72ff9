package summary

import (
	"context"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// machineSet is a set of machine names. It can tell which jobs run on those machines, without querying Salt.
type machineSet struct {
	view  View
	names []string
	has   map[string]bool
	// usedByCache is keyed by target type and expression, because thousands of jobs share a few expressions.
	usedByCache map[[2]string]bool
	comparisons int
}

// maxTargetComparisons limits how many names a machineSet compares with target expressions. Beyond the limit, the set
// finds only jobs that name a machine explicitly.
const maxTargetComparisons = 2_000_000

func (s *Summarizer) newMachineSet() *machineSet {
	return &machineSet{view: s.View, has: map[string]bool{}, usedByCache: map[[2]string]bool{}}
}

func (s *machineSet) add(name string) {
	if !s.has[name] {
		s.has[name] = true
		s.names = append(s.names, name)
	}
}

// literalTargets returns the job's targets if they are machine names: a list, or a glob without wildcards. Otherwise
// it returns nil.
func literalTargets(j *saltpeter.Job) []string {
	if j.TargetType == "list" || (j.TargetType == "glob" && !slices.ContainsFunc(j.Targets, saltpeter.IsPattern)) {
		return j.Targets
	}
	return nil
}

// isUsedByJob reports whether the job runs on any machine in the set. For target expressions that only Salt can
// evaluate, it checks the machines of the job's last run instead.
func (s *machineSet) isUsedByJob(j *saltpeter.JobStatus) (uses bool) {
	targetType := j.Job.TargetType
	targets := j.Job.Targets
	if len(s.names) == 0 || len(targets) == 0 {
		return false
	}
	if names := literalTargets(j.Job); names != nil {
		return slices.ContainsFunc(names, func(name string) bool { return s.has[name] })
	}
	key := [2]string{targetType, targets[0]}
	if uses, cached := s.usedByCache[key]; cached || s.comparisons > maxTargetComparisons {
		return uses
	}
	switch {
	case targetType == "glob":
		uses = slices.ContainsFunc(s.names, func(name string) bool {
			s.comparisons++
			return saltpeter.MatchPattern(targets[0], name)
		})
	case j.LastEnd == nil:
		return false
	default:
		s.view.Outcomes(j.LastEnd.Num, func(_ uint32, name string, _ saltpeter.TargetState) bool {
			s.comparisons++
			uses = s.has[name]
			return !uses
		})
		if !uses && (j.Job.NumberOfTargets > 0 || len(j.LastEnd.Machines) > 0) {
			return false // don't cache this, because the run had only some of the matching machines
		}
	}
	s.usedByCache[key] = uses
	return uses
}

// newJobMatcher returns a function that reports whether a job matches every word of query. A word matches if it occurs
// in the job's searchable text, or names a machine that the job runs on.
func (s *Summarizer) newJobMatcher(ctx context.Context, query string) func(*jobWithHistory) bool {
	words := strings.Fields(strings.ToLower(query))
	if len(words) == 0 {
		return func(*jobWithHistory) bool { return true }
	}
	fleet := s.knownMachines(ctx, false)
	machines := make([]*machineSet, len(words))
	return func(j *jobWithHistory) bool {
		text := searchableText(j)
		for i, word := range words {
			if strings.Contains(text, word) {
				continue
			}
			if machines[i] == nil {
				machines[i] = s.machinesMatching(word, fleet)
			}
			if !machines[i].isUsedByJob(&j.JobStatus) {
				return false
			}
		}
		return true
	}
}

// maxSubstringMatches limits how many machine names a search word may match as a substring. Without this limit, a word
// such as "net" would find every job.
const maxSubstringMatches = 5

// machinesMatching returns the machines in fleet that match one lowercase search word. The word may be a machine name,
// with or without its domain, or a wildcard pattern. If that matches no machine, the result is the machines whose names
// contain the word, provided that there are at most maxSubstringMatches.
func (s *Summarizer) machinesMatching(word string, fleet []string) *machineSet {
	set := s.newMachineSet()
	isPattern := saltpeter.IsPattern(word)
	var partialMatches []string
	for _, name := range fleet {
		lower := strings.ToLower(name)
		host, _, _ := strings.Cut(lower, ".")
		isExact := word == lower || word == host
		if isExact || (isPattern && saltpeter.MatchPattern(word, lower)) {
			set.add(name)
		} else if strings.Contains(lower, word) {
			partialMatches = append(partialMatches, name)
		}
	}
	if len(set.names) == 0 && len(partialMatches) <= maxSubstringMatches {
		for _, name := range partialMatches {
			set.add(name)
		}
	}
	return set
}

// searchableText returns the lowercase text that job searches are matched against.
func searchableText(j *jobWithHistory) string {
	parts := slices.Concat([]string{
		j.Job.Name, j.Job.Group, cronexpr.CompileCached(&j.Job.Schedule).Description(), j.Job.AfterFailure,
		j.Job.Command, j.Job.Description,
	}, j.Job.Predecessors(), j.Job.Targets)
	if j.LastEnd != nil {
		parts = append(parts, j.LastEnd.State.String())
	}
	return strings.ToLower(strings.Join(parts, "\n"))
}
