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
	usedByCache map[targetExpression]bool
	comparisons int
}

// targetExpression is the setting that selects a job's machines, such as the glob "web-*".
type targetExpression struct {
	targetType string
	text       string
}

// maxTargetComparisons limits how many names a machineSet compares with target expressions. Beyond the limit, the set
// finds only jobs that name a machine explicitly.
const maxTargetComparisons = 2_000_000

func (s *Summarizer) newMachineSet() *machineSet {
	return &machineSet{view: s.View, has: map[string]bool{}, usedByCache: map[targetExpression]bool{}}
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
	isPlainGlob := j.TargetType == "glob" && !slices.ContainsFunc(j.Targets, saltpeter.IsPattern)
	if j.TargetType == "list" || isPlainGlob {
		return j.Targets
	}
	return nil
}

// isUsedByJob reports whether the job runs on any machine in the set. If only Salt can evaluate the job's target
// expression, the answer is based on the machines of the job's last run.
func (s *machineSet) isUsedByJob(j *saltpeter.JobStatus) bool {
	if len(s.names) == 0 || len(j.Job.Targets) == 0 {
		return false
	}
	if names := literalTargets(j.Job); names != nil {
		return slices.ContainsFunc(names, func(name string) bool { return s.has[name] })
	}

	target := targetExpression{targetType: j.Job.TargetType, text: j.Job.Targets[0]}
	if isUsed, cached := s.usedByCache[target]; cached {
		return isUsed
	}
	if s.comparisons > maxTargetComparisons {
		return false
	}

	if target.targetType == "glob" {
		isUsed := s.hasNameMatching(target.text)
		s.usedByCache[target] = isUsed
		return isUsed
	}

	if j.LastEnd == nil {
		return false
	}
	isUsed := s.hasMachineOfRun(j.LastEnd)
	// A run on only some of the matching machines can't prove that the expression matches none of the set.
	ranOnAllMatches := j.Job.NumberOfTargets <= 0 && len(j.LastEnd.Machines) == 0
	if isUsed || ranOnAllMatches {
		s.usedByCache[target] = isUsed
	}
	return isUsed
}

func (s *machineSet) hasNameMatching(pattern string) bool {
	return slices.ContainsFunc(s.names, func(name string) bool {
		s.comparisons++
		return saltpeter.MatchPattern(pattern, name)
	})
}

func (s *machineSet) hasMachineOfRun(r *saltpeter.Run) (found bool) {
	s.view.Outcomes(r.Num, func(_ uint32, name string, _ saltpeter.TargetState) bool {
		s.comparisons++
		found = s.has[name]
		return !found
	})
	return found
}

// newJobMatcher returns a function that reports whether a job matches every word of query. A word matches if it occurs
// in the job's searchable text, or names a machine that the job runs on.
func (s *Summarizer) newJobMatcher(ctx context.Context, query string) func(*jobWithHistory) bool {
	words := strings.Fields(strings.ToLower(query))
	if len(words) == 0 {
		return func(*jobWithHistory) bool { return true }
	}
	fleet := s.MachineNames(ctx)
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
	scheduleText := cronexpr.CompileCached(&j.Job.Schedule).Description()
	fields := []string{j.Job.Name, j.Job.Group, scheduleText, j.Job.AfterFailure, j.Job.Command, j.Job.Description}
	parts := slices.Concat(fields, j.Job.Predecessors(), j.Job.Targets)
	if j.LastEnd != nil {
		parts = append(parts, j.LastEnd.State.String())
	}
	return strings.ToLower(strings.Join(parts, "\n"))
}
