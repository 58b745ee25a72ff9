package summary

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/suggest"
)

const (
	// maxNameMatches limits how many jobs, machines or runs a search by name returns.
	maxNameMatches = 6
	// maxQueryWords limits how many words of a search text are used.
	maxQueryWords = 8
	// maxCommandBytes limits the length of a command or target expression in a one-line description.
	maxCommandBytes = 100
)

// These ranks order the matches of a search, from best to worst.
const (
	rankNamePrefix = iota
	rankNameContains
	rankCommand
	rankDescription
)

// SearchTerms holds the lowercase words of a user's search text. They match in any order and in any case.
type SearchTerms []string

// ParseSearchTerms splits text into lowercase words. It keeps only the first maxQueryWords.
func ParseSearchTerms(text string) SearchTerms {
	words := strings.Fields(strings.ToLower(text))
	return firstN(words, maxQueryWords)
}

// Match reports whether text contains all the words, ignoring case.
func (words SearchTerms) Match(text string) bool {
	text = strings.ToLower(text)
	for _, word := range words {
		if !strings.Contains(text, word) {
			return false
		}
	}
	return true
}

// rank returns the sort order of a matching name in search results. Lower is better, and names that begin with the
// first search term come first.
func (words SearchTerms) rank(name string) int {
	if len(words) == 0 || strings.HasPrefix(strings.ToLower(name), words[0]) {
		return rankNamePrefix
	}
	return rankNameContains
}

// SearchNames returns the jobs, machines and runs that match a user's search text. If text is empty, it returns only
// unfinished runs.
func (s *Summarizer) SearchNames(ctx context.Context, text string) (api.Names, error) {
	out := api.Names{Jobs: []api.NamedJob{}, Machines: []string{}, Runs: []api.RunSummary{}}
	words := ParseSearchTerms(text)
	addRun := func(r *model.Run) {
		isListed := slices.ContainsFunc(out.Runs, func(listed api.RunSummary) bool { return listed.ID == r.ID })
		if !isListed {
			out.Runs = append(out.Runs, s.summarizeRun(r, unknownUsualDuration))
		}
	}

	// The text may be the ID of a run, or of a start that a user has planned.
	id := strings.TrimSpace(text)
	if r, ok := s.View.RunByID(id); ok {
		addRun(r)
	}
	if p, ok := s.View.PlannedStart(id); ok {
		out.Runs = append(out.Runs, plannedStartAsRunSummary(&p))
	}

	// Unfinished runs match by the name of their job.
	s.View.UnfinishedRuns(func(r *model.Run) bool {
		if !words.Match(r.Job) {
			return true
		}
		addRun(r)
		return len(out.Runs) < maxNameMatches
	})
	if len(words) == 0 {
		return out, nil
	}

	// Add the matching jobs, and the last run of the best match.
	for i, match := range s.bestMatchingJobs(words) {
		j, _ := s.View.Job(match.name)
		out.Jobs = append(out.Jobs, s.namedJobOf(&j))
		if i == 0 && j.LastRun != nil {
			addRun(j.LastRun)
		}
	}
	for _, j := range RemovedJobs(s.View) {
		if words.Match(j.Name) && len(out.RemovedJobs) < maxNameMatches {
			out.RemovedJobs = append(out.RemovedJobs, j.Name)
		}
	}

	var machines bestNameMatches
	minRaftIndex := s.View.Index() // the machines must be at least as recent as the view
	err := s.service.index.ForEachMachine(ctx, minRaftIndex, func(m *index.Machine) {
		if words.Match(m.Name) {
			machines.add(words.rank(m.Name), m.Name)
		}
	})
	for _, match := range machines {
		out.Machines = append(out.Machines, match.name)
	}
	return out, err
}

// bestMatchingJobs returns the active jobs that match the words best, by name, command or description.
func (s *Summarizer) bestMatchingJobs(words SearchTerms) (jobs bestNameMatches) {
	for j := range jobsIn(s.View) {
		switch {
		case words.Match(j.Job.Name):
			jobs.add(words.rank(j.Job.Name), j.Job.Name)
		case len(jobs) == maxNameMatches && jobs[maxNameMatches-1].rank <= rankNameContains:
			continue // the list is full of matches by name, which rank better
		case words.Match(j.Job.Command):
			jobs.add(rankCommand, j.Job.Name)
		case j.Job.Description != "" && words.Match(j.Job.Name+"\n"+j.Job.Description):
			jobs.add(rankDescription, j.Job.Name)
		}
	}
	return jobs
}

func plannedStartAsRunSummary(p *model.PlannedStart) api.RunSummary {
	return api.RunSummary{
		ID:      p.ID,
		Job:     p.Request.Job,
		Group:   p.Group,
		State:   p.State,
		Started: unixSecondsToAPITime(p.Request.At),
		Cause:   model.CauseManual,
		Actor:   p.Actor,
		Note:    p.Request.Note,
	}
}

// SimilarNames returns the jobs and machines that a user may have meant by a mistyped name.
func (s *Summarizer) SimilarNames(ctx context.Context, text string) api.Names {
	out := api.Names{Machines: suggest.Similar(text, s.MachineNames(ctx))}
	for _, name := range suggest.Similar(text, s.JobNames()) {
		if j, ok := s.View.Job(name); ok {
			out.Jobs = append(out.Jobs, s.namedJobOf(&j))
		} else {
			out.RemovedJobs = append(out.RemovedJobs, name)
		}
	}
	return out
}

func (s *Summarizer) namedJobOf(j *model.JobStatus) api.NamedJob {
	return api.NamedJob{
		Name:        j.Job.Name,
		Group:       j.Job.Group,
		Command:     plain.SingleLine(j.Job.Command, maxCommandBytes),
		Paused:      j.PausedAt(s.Now.UnixMilli()),
		Description: abbreviateDescription(j.Job),
	}
}

// bestNameMatches holds up to maxNameMatches names, best match first. A lower rank is better. At equal rank, the
// shorter name is better.
type bestNameMatches []rankedName

type rankedName struct {
	rank int
	name string
}

// add inserts a name at its sorted position. If the list is full, the worst match is dropped.
func (b *bestNameMatches) add(rank int, name string) {
	match := rankedName{rank, name}
	pos, _ := slices.BinarySearchFunc(*b, match, func(x, y rankedName) int {
		return cmp.Or(cmp.Compare(x.rank, y.rank), cmp.Compare(len(x.name), len(y.name)), cmp.Compare(x.name, y.name))
	})
	if pos >= maxNameMatches {
		return
	}
	kept := firstN(*b, maxNameMatches-1) // leave room for match
	*b = slices.Insert(kept, pos, match)
}
