package summary

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/cache"
)

// Config holds the dependencies of a [Service]. Node, Now and Log are required.
type Config struct {
	Node     Node
	Launcher TargetMatcher // nil if the node starts no jobs
	// ChangeTracker tracks which runs have changed. If it is nil, all cached summaries are rebuilt after every change.
	ChangeTracker *index.ChangeTracker
	Now           func() time.Time
	// FormatDiagnostic formats a configuration problem as several lines of text that include the offending line. If it
	// is nil, [model.Diagnostic.String] is used.
	FormatDiagnostic func(model.Diagnostic) string
	Log              *slog.Logger
}

// Service holds the caches that one node uses to build API summaries. It creates a [Summarizer] for each view of the
// replicated state.
type Service struct {
	Config
	index      *index.Index
	tickCounts scheduledStartCountCache // how often each schedule is due in each upcoming minute
	tails      outputTailCache          // the end of each machine's output
	slowdowns  jobSlowdownCache         // the jobs that have become slower

	failedMachines *failedMachineCache
	searchLimiter  searchLimiter
	readLimiter    readLimiter
	actionEvents   userActionEventCache
}

// allowStale makes [Node.Read] return the node's local copy of the state, without waiting for the leader.
const allowStale = true

// New returns a Service for cfg. It starts no goroutines.
func New(cfg Config) *Service {
	if cfg.FormatDiagnostic == nil {
		cfg.FormatDiagnostic = model.Diagnostic.String
	}
	return &Service{
		Config:         cfg,
		tails:          newOutputTailCache(),
		searchLimiter:  newSearchLimiter(),
		readLimiter:    newReadLimiter(),
		failedMachines: cache.New[runResultsCacheKey, []string](maxCachedRuns),
		index: index.New(cfg.ChangeTracker, func(ctx context.Context) (index.View, error) {
			return cfg.Node.Read(ctx, allowStale)
		}),
	}
}

// WithNode returns a Service that reads from node, which must show the same runs. The two share their limits, and the
// caches that hold no text of jobs or output.
func (s *Service) WithNode(node Node) *Service {
	cfg := s.Config
	cfg.Node = node
	other := New(cfg)
	other.index, other.failedMachines = s.index, s.failedMachines
	other.searchLimiter, other.readLimiter = s.searchLimiter, s.readLimiter
	return other
}

// RefreshIndexLoop keeps the cached job and machine summaries up to date until ctx is done. [Config.ChangeTracker] must
// not be nil.
func (s *Service) RefreshIndexLoop(ctx context.Context) error {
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
	// IgnoreUnstartedTargets affects how [Summarizer.Machines] and [Summarizer.Machine] count failures. If it is set, a
	// machine does not count as failed when its run was stopped before the command started there. The web pages set it,
	// because they show which machines are at fault. The API doesn't.
	IgnoreUnstartedTargets bool
	// IgnoreCase makes [Summarizer.Run] search output in any case of letters, as the web pages do.
	IgnoreCase bool
	// RankingTimeout limits how long the same two methods read large runs from disk. This matters soon after a node has
	// started, while its caches are empty. If time runs out, only the newer failures are counted. Zero means no limit.
	RankingTimeout time.Duration

	windows         *maintenanceWindowIndex
	failingByGroup  func() map[string]failingJobCounts // computed on first use
	directFollowers func() followerIndex               // computed on first use

	jobListsMu sync.Mutex      // guards jobLists
	jobLists   *sortedJobLists // built on first use

	rankingsMu sync.Mutex                              // guards rankings
	rankings   map[string]*weeklyMachineFailureRanking // keyed by group; each is built on first use

	maintenanceCounts sync.Map // caches the results of MachinesInMaintenanceAt, by maintenanceCountCacheKey
}

// SummarizerFor returns a Summarizer for the view v at the current time.
func (s *Service) SummarizerFor(v View) *Summarizer {
	now := s.Now()
	summarizer := &Summarizer{service: s, View: v, Now: now, windows: newMaintenanceWindowIndex(v, now)}
	summarizer.failingByGroup = sync.OnceValue(summarizer.countFailingJobs)
	summarizer.directFollowers = sync.OnceValue(summarizer.indexDependentJobs)
	return summarizer
}

// firstN returns the first n items, or all of them if there are fewer. The result shares its array with items.
func firstN[T any](items []T, n int) []T { return items[:min(len(items), n)] }
