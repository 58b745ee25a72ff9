package summary

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/cache"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// Config holds the dependencies of a [Service]. Node, Now and Log are required.
type Config struct {
	Node     Node
	Launcher TargetMatcher // nil if the node starts no jobs
	// Touched tracks which runs have changed. If it is nil, all cached summaries are rebuilt after every change.
	Touched *index.ChangeTracker
	Now     func() time.Time
	// Show formats a configuration problem as several lines of text that include the offending line. If it is nil,
	// [saltpeter.Problem.String] is used.
	Show func(saltpeter.Problem) string
	Log  *slog.Logger
}

// Service holds the caches that one node uses to build API summaries. It creates a [Summarizer] for each view of the
// replicated state.
type Service struct {
	Config
	index      *index.Index
	tickCounts scheduledStartCountCache
	tails      outputTailCache
	slowdowns  jobSlowdownCache

	failedMachines *failedMachineCache
	searchLimiter  searchLimiter
	actionEvents   userActionEventCache
}

// New returns a Service for cfg. It starts no goroutines.
func New(cfg Config) *Service {
	if cfg.Show == nil {
		cfg.Show = saltpeter.Problem.String
	}
	return &Service{
		Config:         cfg,
		tails:          newOutputTailCache(),
		searchLimiter:  newSearchLimiter(),
		failedMachines: cache.New[runResultsCacheKey, []string](maxCachedRuns),
		index: index.New(cfg.Touched, func(ctx context.Context) (index.View, error) {
			return cfg.Node.Read(ctx, true)
		}),
	}
}

// RefreshIndex keeps the cached job and machine summaries up to date until ctx is done. It requires the change tracker
// in [Config.Touched].
func (s *Service) RefreshIndex(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { s.prefetchFailedMachinesLoop(ctx) })
	return s.index.RefreshLoop(ctx)
}

// TargetMatcher resolves a target expression to machines, by asking the launcher (such as Salt).
type TargetMatcher interface {
	Match(ctx context.Context, kind string, targets []string, ping bool) (api.Matched, error)
}

// Summarizer builds summaries from one view of the replicated state, at one point in time.
type Summarizer struct {
	service *Service
	View    View
	Now     time.Time
	Stale   bool // true if no leader has confirmed that the view is current
	// IgnoreLeftOut makes Machines and Machine count no failure for a machine that a stopped run left out. The pages
	// set it, because they show which machines are at fault. The API counts every result that is a failure.
	IgnoreLeftOut bool
	// RankingTimeout limits how long Machines and Machine read large runs from disk, as they must soon after a node has
	// started. They then count only the newer failures. Zero means no limit.
	RankingTimeout time.Duration

	windows         *maintenanceWindowIndex
	failingByGroup  func() map[string]failingJobCounts // computed on first use
	directFollowers func() map[string][]string         // computed on first use

	jobListsMu sync.Mutex      // guards jobLists
	jobLists   *sortedJobLists // built on first use

	rankingsMu sync.Mutex                              // guards rankings
	rankings   map[string]*weeklyMachineFailureRanking // keyed by group; each is built on first use

	maintenanceCounts sync.Map // from maintenanceCountCacheKey to the result of MachinesInMaintenanceAt
}

// SummarizerFor returns a Summarizer for the view v at the current time.
func (s *Service) SummarizerFor(v View) *Summarizer {
	now := s.Now()
	summarizer := &Summarizer{service: s, View: v, Now: now, windows: newMaintenanceWindowIndex(v, now)}
	summarizer.failingByGroup = sync.OnceValue(summarizer.countFailingJobs)
	summarizer.directFollowers = sync.OnceValue(summarizer.indexDependentJobs)
	return summarizer
}

// isFailing reports whether a job has a failure that no later success has cleared. The failure may be on one machine,
// or of the job as a whole. Every list and count of failing jobs uses it.
func isFailing(j *saltpeter.JobStatus) bool {
	if j.LastEnd == nil {
		return false
	}
	// A run on named machines that left no failure behind has failed only on names that the job doesn't match.
	last := j.LastEnd
	failedOnWrongNames := last.Counts[saltpeter.NotStarted] > 0 && len(last.Machines) > 0 && len(j.FailsOn) == 0
	return (index.IsJobFailure(last) && !failedOnWrongNames) || len(failingMachineNames(j)) > 0
}

// NextStartTimes returns the time of each job's next start, or 0 for a job without one. Use it when the full job
// summaries are not needed.
func (s *Summarizer) NextStartTimes(ctx context.Context, jobs []*saltpeter.JobStatus) ([]api.Time, error) {
	names := make([]string, len(jobs))
	for i, j := range jobs {
		names[i] = j.Job.Name
	}
	histories, err := s.service.index.Jobs(ctx, names, s.View.Index())
	if err != nil {
		return nil, err
	}
	next := make([]api.Time, len(jobs))
	for i, j := range jobs {
		next[i] = s.nextStartOf(j, histories[i].Usual)
	}
	return next, nil
}

// nextStartOf returns the job's next start that is not expected to be skipped, or 0 if there is none. It accounts for
// maintenance windows and pauses, and assumes that an unfinished run takes the usual duration.
func (s *Summarizer) nextStartOf(j *saltpeter.JobStatus, usual time.Duration) api.Time {
	after := s.Now.Unix()
	r := j.LastRun
	hasUnfinishedFullRun := r != nil && !r.State.Final() && len(r.Machines) == 0
	if hasUnfinishedFullRun && j.Active > 0 && !j.Job.MayOverlap() && usual > 0 {
		after = max(after, (index.RunStartMillis(r)+usual.Milliseconds())/1000)
	}
	next, due := nextStartOutsideMaintenance(cronexpr.CompileCached(&j.Job.Schedule),
		s.windows.forJob(j.Job.Name, j.Job.Group), after)
	if !due {
		return 0
	}
	return unixSecondsToAPITime(next)
}
