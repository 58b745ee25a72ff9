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
)

// Bounds of what is found by name.
const (
	maxMatches = 6
	maxWords   = 8
	maxCommand = 100 // bytes
)

// Typed is what somebody has typed to find something: words in any order and case.
type Typed []string

// WordsOf splits a text.
func WordsOf(text string) Typed {
	words := strings.Fields(strings.ToLower(text))
	return words[:min(len(words), maxWords)]
}

// In reports whether a text has all the words.
func (words Typed) In(text string) bool {
	text = strings.ToLower(text)
	return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
}

// best keeps the best few of many matching names. A lower rank is better, and then a shorter name.
type best []rankedName

type rankedName struct {
	rank int
	name string
}

func (b *best) add(rank int, name string) {
	at, _ := slices.BinarySearchFunc(*b, rankedName{rank, name}, func(x, y rankedName) int {
		return cmp.Or(cmp.Compare(x.rank, y.rank), cmp.Compare(len(x.name), len(y.name)), cmp.Compare(x.name, y.name))
	})
	if at < maxMatches {
		*b = slices.Insert((*b)[:min(len(*b), maxMatches-1)], at, rankedName{rank, name})
	}
}

// rank puts names first that begin with the first word.
func (words Typed) rank(name string) int {
	return btoi(len(words) > 0 && !strings.HasPrefix(strings.ToLower(name), words[0]))
}

// Names finds jobs by name or command, machines by name, and runs by id or job. An empty text finds only unfinished runs.
func (sc *Summarizer) Names(ctx context.Context, text string) (api.Names, error) {
	out, words := api.Names{Jobs: []api.NamedJob{}, Machines: []string{}, Runs: []api.RunSummary{}}, WordsOf(text)
	addRun := func(r *saltpeter.Run) bool {
		if r != nil && !slices.ContainsFunc(out.Runs, func(had api.RunSummary) bool { return had.ID == r.ID }) {
			out.Runs = append(out.Runs, sc.told(r, 0))
		}
		return len(out.Runs) < maxMatches
	}
	if r, ok := sc.View.RunByID(strings.TrimSpace(text)); ok {
		addRun(r)
	}
	sc.View.Unfinished(func(r *saltpeter.Run) bool { return !words.In(r.Job) || addRun(r) })
	if len(words) == 0 {
		return out, nil
	}
	var jobs, machines best
	sc.View.Jobs("", func(j saltpeter.JobStatus) bool {
		if words.In(j.Job.Name) {
			jobs.add(words.rank(j.Job.Name), j.Job.Name)
		} else if (len(jobs) < maxMatches || jobs[maxMatches-1].rank > 1) && words.In(j.Job.Command) {
			jobs.add(2, j.Job.Name)
		}
		return true
	})
	for i, found := range jobs {
		j, _ := sc.View.Job(found.name)
		out.Jobs = append(out.Jobs, api.NamedJob{Name: j.Job.Name, Group: j.Job.Group, Command: plain.Line(j.Job.Command, maxCommand), Paused: j.Paused != nil})
		if i == 0 {
			addRun(j.LastRun)
		}
	}
	err := sc.m.index.Fleet(ctx, sc.View.Index(), func(m *index.Machine) {
		if words.In(m.Name) {
			machines.add(words.rank(m.Name), m.Name)
		}
	})
	for _, found := range machines {
		out.Machines = append(out.Machines, found.name)
	}
	return out, err
}
