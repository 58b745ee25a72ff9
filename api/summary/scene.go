package summary

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// Config is what summaries are made of. Node, Now and Log are required.
type Config struct {
	Node     Node
	Launcher Matcher // nil where nothing is started
	// Touched notes which runs change. Without it all summaries are made anew after every change.
	Touched *index.Touched
	Now     func() time.Time
	// Show gives a problem of configuration files as text of some lines, the wrong one among them; nil is Problem.String.
	Show func(saltpeter.Problem) string
	Log  *slog.Logger
}

// Service makes the summaries of one node, and remembers what they have in common.
type Service struct {
	Config
	index *index.Index
	plans plans
	lines lines

	searches searches
	manual   manualEvents
}

// New starts nothing.
func New(cfg Config) *Service {
	if cfg.Show == nil {
		cfg.Show = saltpeter.Problem.String
	}
	return &Service{Config: cfg, searches: newSearches(), index: index.New(cfg.Touched, func(ctx context.Context) (index.View, error) { return cfg.Node.Read(ctx, true) })}
}

// Keep keeps what summaries are made of up to date until ctx ends. Touched has to be set.
func (m *Service) Keep(ctx context.Context) error { return m.index.Keep(ctx) }

// Matcher asks the launcher which machines there are.
type Matcher interface {
	Match(ctx context.Context, kind string, targets []string, ping bool) (api.Matched, error)
}

// Summarizer is what summaries are made of: the replicated state at one instant.
type Summarizer struct {
	m     *Service
	View  View
	Now   time.Time
	Stale bool // no leader has confirmed the state
	holds *holds
	tally func() map[string]tally // by group, once for all who ask

	listsMu sync.Mutex // guards lists
	lists   *jobLists  // once they were asked for

	ranksMu sync.Mutex        // guards ranks
	ranks   map[string]*ranks // by group, once they were asked for
}

// At gives what is made of one state, now.
func (m *Service) At(v View) *Summarizer {
	now := m.Now()
	sc := &Summarizer{m: m, View: v, Now: now, holds: holdsAt(v, now)}
	sc.tally = sync.OnceValue(sc.count)
	return sc
}

// failing reports whether a job fails: it has failed somewhere and not succeeded there since.
func failing(j *saltpeter.JobStatus) bool {
	return j.LastEnd != nil && (index.Failed(j.LastEnd.State) || len(failsOn(j)) > 0)
}

// Next gives the next starts of jobs of which nothing is known yet.
func (sc *Summarizer) Next(ctx context.Context, jobs []*saltpeter.JobStatus) ([]api.Time, error) {
	names := make([]string, len(jobs))
	for i, j := range jobs {
		names[i] = j.Job.Name
	}
	was, err := sc.m.index.Jobs(ctx, names, sc.View.Index())
	if err != nil {
		return nil, err
	}
	next := make([]api.Time, len(jobs))
	for i, j := range jobs {
		next[i] = sc.next(j, was[i].Usual)
	}
	return next, nil
}

// next gives the next start of a job that will happen, as far as that is known: after what keeps it from starting, and after the run that
// goes on, if that takes as long as usual.
func (sc *Summarizer) next(j *saltpeter.JobStatus, usual time.Duration) api.Time {
	after := sc.Now.Unix()
	if r := j.LastRun; r != nil && j.Active > 0 && !j.Job.MayOverlap() && !r.State.Final() && len(r.Machines) == 0 && usual > 0 {
		after = max(after, (index.Began(r)+usual.Milliseconds())/1000)
	}
	next, due := free(cronexpr.Of(&j.Job.Schedule), sc.holds.over(j.Job.Name, j.Job.Group), after)
	if !due {
		return 0
	}
	return tick(next)
}
