package summary

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/plain"
	"github.com/syscollective/saltpeter/internal/suggest"
)

// Limits on the search by name.
const (
	maxNameMatches  = 6
	maxQueryWords   = 8
	maxCommandBytes = 100
)

// SearchTerms holds the lowercase words of a user's search text. They match in any order and in any case.
type SearchTerms []string

// ParseSearchTerms splits text into lowercase words. It keeps only the first maxQueryWords.
func ParseSearchTerms(text string) SearchTerms {
	words := strings.Fields(strings.ToLower(text))
	return words[:min(len(words), maxQueryWords)]
}

// Match reports whether text contains all the words, ignoring case.
func (words SearchTerms) Match(text string) bool {
	text = strings.ToLower(text)
	return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
}

// bestNameMatches holds up to maxNameMatches names, best match first. A lower rank is better, and a shorter name breaks
// a tie.
type bestNameMatches []rankedName

type rankedName struct {
	rank int
	name string
}

func (b *bestNameMatches) add(rank int, name string) {
	pos, _ := slices.BinarySearchFunc(*b, rankedName{rank, name}, func(x, y rankedName) int {
		return cmp.Or(cmp.Compare(x.rank, y.rank), cmp.Compare(len(x.name), len(y.name)), cmp.Compare(x.name, y.name))
	})
	if pos < maxNameMatches {
		*b = slices.Insert((*b)[:min(len(*b), maxNameMatches-1)], pos, rankedName{rank, name})
	}
}

// rank returns 0 if name begins with the first word, and 1 otherwise, so that prefix matches sort first.
func (words SearchTerms) rank(name string) int {
	return boolToInt(len(words) > 0 && !strings.HasPrefix(strings.ToLower(name), words[0]))
}

// SearchNames returns the jobs, machines and runs that match a user's search text. Jobs match by name, command or
// description, machines by name, runs by ID or job name, and planned starts by ID. If text is empty, it returns only
// unfinished runs.
func (s *Summarizer) SearchNames(ctx context.Context, text string) (api.Names, error) {
	out := api.Names{Jobs: []api.NamedJob{}, Machines: []string{}, Runs: []api.RunSummary{}}
	words := ParseSearchTerms(text)
	addRun := func(r *saltpeter.Run) bool {
		if r != nil &&
			!slices.ContainsFunc(out.Runs, func(existing api.RunSummary) bool { return existing.ID == r.ID }) {
			out.Runs = append(out.Runs, s.summarizeRun(r, 0))
		}
		return len(out.Runs) < maxNameMatches
	}
	if r, ok := s.View.RunByID(strings.TrimSpace(text)); ok {
		addRun(r)
	}
	if p, ok := s.View.PlannedStart(strings.TrimSpace(text)); ok {
		out.Runs = append(out.Runs, api.RunSummary{
			ID: p.ID, Job: p.Request.Job, Group: p.Group, State: p.State, Started: unixSecondsToAPITime(p.Request.At),
			Cause: saltpeter.CauseManual, Actor: p.Actor, Note: p.Request.Note,
		})
	}
	s.View.Unfinished(func(r *saltpeter.Run) bool { return !words.Match(r.Job) || addRun(r) })
	if len(words) == 0 {
		return out, nil
	}
	var jobs, machines bestNameMatches
	s.View.Jobs("", func(j saltpeter.JobStatus) bool {
		switch {
		case words.Match(j.Job.Name):
			jobs.add(words.rank(j.Job.Name), j.Job.Name)
		case len(jobs) == maxNameMatches && jobs[maxNameMatches-1].rank <= 1:
			return true // the list is full of matches by name, which rank higher
		case words.Match(j.Job.Command):
			jobs.add(2, j.Job.Name)
		case j.Job.Description != "" && words.Match(j.Job.Name+"\n"+j.Job.Description):
			jobs.add(3, j.Job.Name)
		}
		return true
	})
	for i, match := range jobs {
		j, _ := s.View.Job(match.name)
		out.Jobs = append(out.Jobs, namedJobOf(&j))
		if i == 0 {
			addRun(j.LastRun)
		}
	}
	for _, j := range RemovedJobs(s.View) {
		if words.Match(j.Name) && len(out.RemovedJobs) < maxNameMatches {
			out.RemovedJobs = append(out.RemovedJobs, j.Name)
		}
	}
	err := s.service.index.ForEachMachine(ctx, s.View.Index(), func(m *index.Machine) {
		if words.Match(m.Name) {
			machines.add(words.rank(m.Name), m.Name)
		}
	})
	for _, match := range machines {
		out.Machines = append(out.Machines, match.name)
	}
	return out, err
}

// SimilarNames returns the jobs and machines that a user may have meant by a mistyped name.
func (s *Summarizer) SimilarNames(ctx context.Context, text string) api.Names {
	out := api.Names{Machines: suggest.Similar(text, s.MachineNames(ctx))}
	for _, name := range suggest.Similar(text, s.JobNames()) {
		if j, ok := s.View.Job(name); ok {
			out.Jobs = append(out.Jobs, namedJobOf(&j))
		} else {
			out.RemovedJobs = append(out.RemovedJobs, name)
		}
	}
	return out
}

func namedJobOf(j *saltpeter.JobStatus) api.NamedJob {
	return api.NamedJob{
		Name:        j.Job.Name,
		Group:       j.Job.Group,
		Command:     plain.SingleLine(j.Job.Command, maxCommandBytes),
		Paused:      j.Paused != nil,
		Description: abbreviateDescription(j.Job),
	}
}
