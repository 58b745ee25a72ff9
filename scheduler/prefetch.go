package scheduler

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

const (
	// prefetchLeadTime is how far ahead of a job's scheduled time the leader resolves its targets and starts its
	// standby wrappers.
	prefetchLeadTime = 15 * time.Second
	// prefetchIntervalSeconds is the minimum time between two prefetches for the same job.
	prefetchIntervalSeconds = 10
	// matchRefreshAge decides when a job's cached list of machines is refreshed. The list is fetched again if it would
	// be older than this when the job is due.
	matchRefreshAge = 20 * time.Second
	// maxCachedMatchAge is how long a cached list of matching machines stays usable for runs.
	maxCachedMatchAge = 30 * time.Second
	// maxFallbackAge limits the age of the machine list that a job falls back on while the launcher is unavailable. The
	// list may come from the job's last run, for example.
	maxFallbackAge = time.Hour
	// grainsConfirmationInterval is how often machines are asked to confirm that their own grains or pillar match a
	// job.
	grainsConfirmationInterval = 8 * time.Minute
	// maxGrainsConfirmationAge is how long to trust a machine's answer that its Salt grains or pillar match a job.
	// While the launcher is unresponsive, maxFallbackAge applies instead.
	maxGrainsConfirmationAge = 10 * time.Minute
	// maxConcurrentPrefetches is the number of target expressions that are prefetched at the same time.
	maxConcurrentPrefetches = 8
	// maxStandbyConnectSpread is the longest period over which newly started standby wrappers spread their connections.
	maxStandbyConnectSpread = 5 * time.Second
	// connectSpreadPerStandby staggers the connections of newly started standby wrappers. For example, 500 wrappers
	// spread their connections over one second.
	connectSpreadPerStandby = 2 * time.Millisecond
	// maxStandbysForSubsetJob avoids starting many standby wrappers for a job that picks only a few machines
	// (number_of_targets). If the job has more candidate machines than this, it gets no standby wrappers.
	maxStandbysForSubsetJob = 50
)

// standbyStartBackoffs lists the delays between attempts to start a standby wrapper on one machine. Attempts fail when
// the machine is down or its wrapper has no standby mode.
var standbyStartBackoffs = [...]time.Duration{30 * time.Second, 2 * time.Minute, 10 * time.Minute, 30 * time.Minute}

// targetPrefetcher prepares for runs shortly before they are due. It finds each job's machines and starts a standby
// wrapper on each machine. A standby wrapper connects ahead of time and waits for the launch.
//
// Prefetching is only an optimization. Without it, a run goes through the launcher as usual.
type targetPrefetcher struct {
	leader    *leaderTermState
	upcoming  *inbox[*upcomingTick]
	semaphore chan struct{}

	mu         sync.Mutex                        // guards the fields below
	matches    map[string]*targetMatchCacheEntry // keyed by targetExpressionCacheKey
	backoffs   map[standbyWrapperKey]*standbyStartBackoff
	lastPruned time.Time // when unused entries were last removed
}

// upcomingTick is a scheduled time of a job that will be due soon.
type upcomingTick struct {
	digest saltpeter.Digest
	tick   int64
}

// targetMatchCacheEntry caches the machines that one target expression matches.
type targetMatchCacheEntry struct {
	machines     []saltpeter.ResolvedMachine
	settings     *saltpeter.Settings // of the last successful query; nil if there was none
	resolvedAt   time.Time           // start of the last successful query; zero if there was none
	lastQueryAt  time.Time           // start of the most recent query
	querying     bool
	failed       bool      // whether the last query failed with a temporary error
	failingSince time.Time // start of the first of the consecutive failed queries; zero if the last query didn't fail

	// confirmed holds the machines that confirmed that their own grains or pillar match. It is used only for
	// expressions that depend on that data.
	confirmed map[string]bool
	// confirmedAt is the start of the last successful confirmation, or zero if there was none.
	confirmedAt time.Time
	// confirmingSince is the start of the confirmation that is in progress, or zero if there is none.
	confirmingSince time.Time
	// confirmFailed reports whether the last confirmation failed because the machines could not be queried.
	confirmFailed bool
}

// standbyWrapperKey identifies a standby wrapper by its machine and its install path (see [Prestarter.Place]).
type standbyWrapperKey struct{ machine, wrapperPath string }

// standbyStartBackoff tracks the attempts to start a standby wrapper on one machine.
type standbyStartBackoff struct {
	attempts  int
	notBefore time.Time
}

func newTargetPrefetcher(l *leaderTermState) *targetPrefetcher {
	return &targetPrefetcher{
		leader:    l,
		upcoming:  newInbox[*upcomingTick](),
		semaphore: make(chan struct{}, maxConcurrentPrefetches),
		matches:   make(map[string]*targetMatchCacheEntry),
		backoffs:  make(map[standbyWrapperKey]*standbyStartBackoff),
	}
}

// run prefetches for upcoming ticks until ctx is done.
func (p *targetPrefetcher) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	// inFlight holds the expressions that are being prefetched, so that queries don't pile up while the masters hang.
	var inFlight sync.Map
	p.upcoming.consume(ctx, func(due []*upcomingTick) {
		p.pruneUnusedCacheEntries()
		for key, task := range p.groupByTargetExpression(due) {
			if _, running := inFlight.LoadOrStore(key, true); !running {
				wg.Go(func() {
					defer inFlight.Delete(key)
					p.runTask(ctx, key, task)
				})
			}
		}
	})
}

// prefetchTask is the work for all upcoming jobs that share one target expression.
type prefetchTask struct {
	due  time.Time
	jobs map[string]*saltpeter.Job // one job for each wrapper path
}

// groupByTargetExpression returns one task for each target expression among the upcoming ticks. It omits jobs that
// would not benefit from prefetching.
func (p *targetPrefetcher) groupByTargetExpression(due []*upcomingTick) map[string]*prefetchTask {
	view := p.leader.state.View()
	settings := view.Settings()
	launcher := p.leader.launcherFor(settings)
	tasks := make(map[string]*prefetchTask)
	for _, upcoming := range due {
		job, ok := view.Definition(upcoming.digest)
		if !ok || view.Keeps(job, upcoming.tick*1000) {
			continue
		}
		_, wrapperPath := p.leader.standbyLauncherFor(settings, job)
		if launcher == nil {
			continue
		}
		// Without standby wrappers, prefetching doesn't help if the launcher matches instantly, or if the run must ask
		// which machines are up anyway.
		needsUp := job.NumberOfTargets > 0 || job.Batch.Size > 0
		if wrapperPath == "" && (launcher.Certain() || needsUp) {
			continue
		}
		key := targetExpressionCacheKey(job)
		dueAt := time.Unix(upcoming.tick, 0)
		task := tasks[key]
		if task == nil {
			task = &prefetchTask{due: dueAt, jobs: make(map[string]*saltpeter.Job)}
			tasks[key] = task
		}
		if dueAt.Before(task.due) {
			task.due = dueAt
		}
		if old := task.jobs[wrapperPath]; old == nil || old.NumberOfTargets > 0 {
			task.jobs[wrapperPath] = job
		}
	}
	return tasks
}

func targetExpressionCacheKey(job *saltpeter.Job) string {
	return job.TargetType + " " + strings.Join(job.Targets, ",")
}

// runTask resolves the task's target expression unless the cached result is fresh, and then starts standby wrappers.
func (p *targetPrefetcher) runTask(ctx context.Context, key string, task *prefetchTask) {
	select {
	case p.semaphore <- struct{}{}:
		defer func() { <-p.semaphore }()
	case <-ctx.Done():
		return
	}
	var anyJob *saltpeter.Job
	for _, job := range task.jobs {
		anyJob = job
	}
	matched, ok := p.resolveTargets(ctx, key, anyJob, task.due)
	if !ok {
		return
	}
	prestarter, wrapperPath := p.leader.standbyLauncherFor(p.leader.state.View().Settings(), anyJob)
	if wrapperPath != "" && prestarter.Judged(anyJob) {
		matched = p.confirmMatchOnMinions(ctx, prestarter, key, anyJob, matched)
	}
	for wrapperPath, job := range task.jobs {
		if wrapperPath != "" && (job.NumberOfTargets == 0 || len(matched) <= maxStandbysForSubsetJob) {
			p.startStandbyWrappers(ctx, job, wrapperPath, matched)
		}
	}
}

// resolveTargets returns the machines that a job matches, or false if they are unknown. It answers from the cache if a
// query is already in progress, or if the cached list will still be fresh when the job is due. Otherwise it queries the
// launcher.
func (p *targetPrefetcher) resolveTargets(
	ctx context.Context, key string, job *saltpeter.Job, dueAt time.Time,
) (matched []saltpeter.ResolvedMachine, ok bool) {
	settings := p.leader.state.View().Settings()
	p.mu.Lock()
	entry := p.matches[key]
	if entry == nil {
		entry = new(targetMatchCacheEntry)
		p.matches[key] = entry
	}
	now := time.Now()
	cached := entry.isValidForSettings(settings)
	ageWhenDue := func() time.Duration { return now.Sub(entry.resolvedAt) + max(0, dueAt.Sub(p.leader.options.Wall())) }
	if entry.querying || (cached && ageWhenDue() <= matchRefreshAge) {
		defer p.mu.Unlock()
		return entry.machines, cached
	}
	entry.querying = true
	entry.lastQueryAt = now
	p.mu.Unlock()
	matched, err := p.leader.resolveMachinesViaLauncher(ctx, settings, job, nil, false)
	p.mu.Lock()
	defer p.mu.Unlock()
	entry.querying = false
	entry.failed = err != nil && !isPermanentError(err)
	switch {
	case !entry.failed:
		entry.failingSince = time.Time{}
	case entry.failingSince.IsZero():
		entry.failingSince = now
	}
	if err != nil {
		p.leader.log.Debug("failed to prefetch targets", "job", job.Name, "err", err)
		return nil, false
	}
	entry.machines = matched
	entry.settings = settings
	entry.resolvedAt = now
	return matched, true
}

// confirmMatchOnMinions asks the given machines whether they match the job's target expression, and returns those that
// do. Each machine checks its own Salt grains or pillar data. Recent answers are reused.
func (p *targetPrefetcher) confirmMatchOnMinions(
	ctx context.Context, prestarter Prestarter, key string, job *saltpeter.Job, matched []saltpeter.ResolvedMachine,
) (result []saltpeter.ResolvedMachine) {
	p.mu.Lock()
	entry := p.matches[key]
	stale := entry != nil && time.Since(entry.confirmedAt) > grainsConfirmationInterval
	p.mu.Unlock()
	if stale && len(matched) > 0 {
		machines := make([]string, len(matched))
		for i := range matched {
			machines[i] = matched[i].Machine
		}
		callCtx, cancel := context.WithTimeout(ctx, prefetchLeadTime)
		defer cancel()
		start := time.Now()
		p.mu.Lock()
		entry.confirmingSince = start
		p.mu.Unlock()
		confirmed, err := prestarter.Judge(callCtx, job, machines)
		p.mu.Lock()
		entry.confirmingSince = time.Time{}
		entry.confirmFailed = err != nil
		if err == nil {
			entry.confirmed = toSet(confirmed)
			entry.confirmedAt = start
		}
		p.mu.Unlock()
	}
	isConfirmed := p.machinesWithConfirmedMatch(job)
	for i := range matched {
		if isConfirmed[matched[i].Machine] {
			result = append(result, matched[i])
		}
	}
	return result
}

// machinesWithConfirmedMatch returns the machines that recently confirmed that they match the job's target expression.
// Each machine checked its own Salt grains or pillar data. The caller must not modify the map.
//
// The result is nil if there are no recent answers. Older answers are accepted while the launcher is unresponsive.
func (p *targetPrefetcher) machinesWithConfirmedMatch(job *saltpeter.Job) map[string]bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	entry := p.matches[targetExpressionCacheKey(job)]
	if entry == nil || time.Since(entry.confirmedAt) > maxFallbackAge {
		return nil
	}
	if time.Since(entry.confirmedAt) > maxGrainsConfirmationAge && !entry.isLauncherUnresponsive() {
		return nil
	}
	return entry.confirmed
}

// isMinionMatchCheckFailing reports whether the job's minion match check has failed or is taking too long. In that
// check, each machine compares the job's target with its own Salt grains or pillar data.
func (p *targetPrefetcher) isMinionMatchCheckFailing(job *saltpeter.Job) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	entry := p.matches[targetExpressionCacheKey(job)]
	if entry == nil {
		return false
	}
	if entry.confirmFailed || entry.isLauncherUnresponsive() {
		return true
	}
	return !entry.confirmingSince.IsZero() && time.Since(entry.confirmingSince) >= minResolveTimeout
}

// isValidForSettings reports whether the entry holds a list of machines that is valid under the given settings. A
// change to the launcher's settings invalidates the list.
func (e *targetMatchCacheEntry) isValidForSettings(settings *saltpeter.Settings) bool {
	return e.settings != nil && e.settings.Launcher == settings.Launcher &&
		slices.Equal(e.settings.LocalMinions, settings.LocalMinions) &&
		slices.Equal(e.settings.SaltAPI, settings.SaltAPI)
}

// isLauncherUnresponsive reports whether the last query to the launcher failed, or the current query is overdue.
func (e *targetMatchCacheEntry) isLauncherUnresponsive() bool {
	return e.failed || (e.querying && time.Since(e.lastQueryAt) >= minResolveTimeout)
}

// pruneUnusedCacheEntries removes the entries that have been unused for maxFallbackAge. It covers both the target
// matches and the backoffs for starting standby wrappers. It runs at most once a minute.
func (p *targetPrefetcher) pruneUnusedCacheEntries() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.lastPruned) < time.Minute {
		return
	}
	p.lastPruned = time.Now()
	maps.DeleteFunc(p.matches, func(_ string, entry *targetMatchCacheEntry) bool {
		return !entry.querying && time.Since(entry.lastQueryAt) > maxFallbackAge
	})
	maps.DeleteFunc(p.backoffs, func(_ standbyWrapperKey, backoff *standbyStartBackoff) bool {
		return time.Since(backoff.notBefore) > maxFallbackAge
	})
}

// cachedTargets returns the cached list of machines that a job matches. If there is no fresh list, ok is false, and
// launcherDown reports whether the reason is an unresponsive launcher.
func (p *targetPrefetcher) cachedTargets(
	settings *saltpeter.Settings, job *saltpeter.Job,
) (matched []saltpeter.ResolvedMachine, ok, launcherDown bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	entry := p.matches[targetExpressionCacheKey(job)]
	if entry == nil {
		return nil, false, false
	}
	if entry.isValidForSettings(settings) && time.Since(entry.resolvedAt) < maxCachedMatchAge {
		return entry.machines, true, false
	}
	if !entry.isLauncherUnresponsive() {
		return nil, false, false
	}
	return nil, false, entry.failingSince.IsZero() || time.Since(entry.failingSince) < maxFallbackAge
}

// startStandbyWrappers starts a standby wrapper on each matched machine that has none and is not under maintenance.
func (p *targetPrefetcher) startStandbyWrappers(
	ctx context.Context, job *saltpeter.Job, wrapperPath string, matched []saltpeter.ResolvedMachine,
) {
	view := p.leader.state.View()
	prestarter, currentPath := p.leader.standbyLauncherFor(view.Settings(), job)
	if prestarter == nil || currentPath != wrapperPath {
		return
	}
	var machines []string
	for i := range matched {
		name := matched[i].Machine
		if p.allowStandbyStartAttempt(name, wrapperPath) &&
			view.KeptFrom(name, p.leader.options.Wall().UnixMilli()) == "" {
			machines = append(machines, name)
		}
	}
	if len(machines) == 0 {
		return
	}
	callCtx, cancel := context.WithTimeout(ctx, prefetchLeadTime)
	defer cancel()
	spread := min(maxStandbyConnectSpread, time.Duration(len(machines))*connectSpreadPerStandby)
	if err := prestarter.Summon(callCtx, job, machines, spread); err != nil && ctx.Err() == nil {
		p.leader.log.Info("can't start waiting wrappers", "job", job.Name, "machines", len(machines), "err", err)
	}
}

// allowStandbyStartAttempt reports whether to start a standby wrapper on a machine now. If so, it also delays the next
// attempt.
func (p *targetPrefetcher) allowStandbyStartAttempt(machine, wrapperPath string) bool {
	key := standbyWrapperKey{machine, wrapperPath}
	connected := p.leader.options.Waiters.Waits(machine, wrapperPath)
	p.mu.Lock()
	defer p.mu.Unlock()
	backoff := p.backoffs[key]
	switch {
	case connected:
		delete(p.backoffs, key)
		return false
	case backoff == nil:
		backoff = new(standbyStartBackoff)
		p.backoffs[key] = backoff
	case time.Now().Before(backoff.notBefore):
		return false
	}
	backoff.notBefore = time.Now().Add(standbyStartBackoffs[min(backoff.attempts, len(standbyStartBackoffs)-1)])
	backoff.attempts++
	return true
}
