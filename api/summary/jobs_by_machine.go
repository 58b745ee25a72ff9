package summary

import (
	"context"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file finds the jobs that run on given machines. The job search uses it, so that typing "web1" finds a job with
// the targets "web*". The reports on maintenance windows use it too.
//
// Asking Salt for each job would be too slow. Machine names and globs are compared here. For any other kind of target
// expression, the machines of the job's last run stand in for Salt's answer.

// machineSet is a set of machine names. It can tell which jobs run on those machines, without querying Salt.
type machineSet struct {
	view  View
	names []string
	has   map[string]bool
	// usedByCache holds earlier results of isUsedByJob. Thousands of jobs share a few target expressions.
	usedByCache map[targetExpression]bool
	comparisons int // work done so far; see maxTargetComparisons
}

// targetExpression is the setting that selects a job's machines, such as the glob "web-*".
type targetExpression struct {
	targetType string
	text       string
}

// maxTargetComparisons limits how often a machineSet compares a machine name with a job's target expression. Beyond
// this limit, the set uses only cached answers and exact machine names.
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

// machinesNamed returns the machines with the given names. A pattern selects the known machines that it matches.
func (s *Summarizer) machinesNamed(ctx context.Context, names []string) *machineSet {
	set := s.newMachineSet()
	for _, name := range names {
		if !model.IsPattern(name) {
			set.add(name)
			continue
		}
		for _, known := range s.MachineNames(ctx) {
			if model.MatchPattern(name, known) {
				set.add(known)
			}
		}
	}
	return set
}

// literalTargets returns the job's targets if they are machine names: a list, or a glob without wildcards. Otherwise
// it returns nil.
func literalTargets(j *model.Job) []string {
	isPlainGlob := j.TargetType == "glob" && !slices.ContainsFunc(j.Targets, model.IsPattern)
	if j.TargetType == "list" || isPlainGlob {
		return j.Targets
	}
	return nil
}

// isUsedByJob reports whether the job runs on any machine in the set. If only Salt can evaluate the job's target
// expression, the answer is based on the machines of the job's last run.
func (s *machineSet) isUsedByJob(j *model.JobStatus) bool {
	if len(s.names) == 0 || len(j.Job.Targets) == 0 {
		return false
	}
	if names := literalTargets(j.Job); names != nil {
		return slices.ContainsFunc(names, func(name string) bool { return s.has[name] })
	}

	// Only a list has more than one element in Targets.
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

	// Only Salt can evaluate the expression, so go by the last run.
	if j.StatusRun == nil {
		return false
	}
	isUsed := s.hasMachineOfRun(j.StatusRun)
	// A run on only some of the matching machines can't prove that the expression matches none of the set.
	// Run.Machines is set only if the run was limited to certain machines.
	ranOnAllMatches := j.Job.NumberOfTargets <= 0 && len(j.StatusRun.Machines) == 0
	if isUsed || ranOnAllMatches {
		s.usedByCache[target] = isUsed
	}
	return isUsed
}

func (s *machineSet) hasNameMatching(pattern string) bool {
	return slices.ContainsFunc(s.names, func(name string) bool {
		s.comparisons++
		return model.MatchPattern(pattern, name)
	})
}

func (s *machineSet) hasMachineOfRun(r *model.Run) (found bool) {
	s.view.TargetStates(r.Num, func(_ uint32, name string, _ model.TargetState) bool {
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
	machines := make([]*machineSet, len(words)) // the machines that each word names; filled on first use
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

// maxSubstringMatches is the maximum number of machine names that a search word may match as a substring. If it matches
// more, all of its substring matches are ignored. This keeps a short word such as "net" from finding every job.
const maxSubstringMatches = 5

// machinesMatching returns the machines in fleet that match one lowercase search word. The word may be a machine name
// with or without its domain, a wildcard pattern, or a part of a name.
func (s *Summarizer) machinesMatching(word string, fleet []string) *machineSet {
	set := s.newMachineSet()
	isPattern := model.IsPattern(word)
	var partialMatches []string
	for _, name := range fleet {
		lower := strings.ToLower(name)
		host, _, _ := strings.Cut(lower, ".")
		isExact := word == lower || word == host
		if isExact || (isPattern && model.MatchPattern(word, lower)) {
			set.add(name)
		} else if strings.Contains(lower, word) {
			partialMatches = append(partialMatches, name)
		}
	}

	// A part of a name counts only if nothing matches better, and only if few machines have that part.
	if len(set.names) == 0 && len(partialMatches) <= maxSubstringMatches {
		for _, name := range partialMatches {
			set.add(name)
		}
	}
	return set
}

// searchableText returns the lowercase text that job searches are matched against.
func searchableText(j *jobWithHistory) string {
	scheduleText := scheduleOf(j.Job).Description()
	fields := []string{j.Job.Name, j.Job.Group, scheduleText, j.Job.AfterFailure, j.Job.Command, j.Job.Description}
	parts := slices.Concat(fields, j.Job.Predecessors(), j.Job.Targets)
	if j.StatusRun != nil {
		parts = append(parts, j.StatusRun.State.String())
	}
	return strings.ToLower(strings.Join(parts, "\n"))
}
