package scheduler

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// The prefetcher caches which machines each target expression matches, so that a run doesn't have to wait for the
// launcher (usually Salt).

const (
	// matchRefreshAge is the age at which a job's cached list of machines needs a refresh. If the list will be older
	// than this when the job is due, it is refreshed in advance.
	matchRefreshAge = 20 * time.Second
	// maxCachedMatchAge is how long a cached list of matching machines stays usable for runs.
	maxCachedMatchAge = 30 * time.Second
	// maxFallbackAge is the maximum age of a fallback list of a job's machines. When the launcher is unavailable, the
	// scheduler falls back on an older list, such as the machines of the job's last run.
	maxFallbackAge = time.Hour
	// freshMatchWait is how long a run waits for a new match, before it uses the cached list.
	freshMatchWait = 400 * time.Millisecond
)

// cachedMatch is the result of one successful query.
type cachedMatch struct {
	machines   []model.ResolvedMachine
	settings   *model.Settings // nil if there was no query
	resolvedAt time.Time       // start of the query
}

// targetMatchCacheEntry caches the machines that one target expression matches.
type targetMatchCacheEntry struct {
	// byMembers holds a match for each set of members, because a machine that can't be checked stays only in its own
	// jobs. byJob holds the match that was prefetched for each job, whose members may have changed since.
	byMembers map[prefetchKey]cachedMatch
	byJob     map[string]cachedMatch

	lastQueryAt  time.Time // when a query last ended, or began while none was in progress
	queries      int       // in progress
	failed       bool      // whether the last query failed with a temporary error
	failingSince time.Time // when queries began to fail; zero unless failed is true
	isSlow       bool      // whether the last query took longer than freshMatchWait, including its queue

	// confirmed holds the machines that confirmed that their own grains or pillar match, and asked holds the last
	// question to each machine. They are used only for expressions that depend on that data.
	confirmed, asked map[string]matchQuestion
	// awaited holds the machines that owe an answer, and since when. Only a new confirmation counts for them.
	awaited map[string]time.Time
	// toAsk lists the machines whose launches need a confirmation. requestedAt is when the last launch did.
	toAsk       []string
	requestedAt time.Time
	// askedAllAt is the start of the last successful periodic question (see grainsConfirmationInterval), or zero.
	askedAllAt time.Time
	// confirmFailed reports whether the last confirmation failed because the machines could not be queried.
	confirmFailed bool
}

// isValidForSettings reports whether the list of machines is valid under the given settings. A change to the launcher's
// settings invalidates the list.
func (m cachedMatch) isValidForSettings(settings *model.Settings) bool {
	return m.settings != nil && m.settings.Launcher == settings.Launcher &&
		slices.Equal(m.settings.LocalMinions, settings.LocalMinions) &&
		slices.Equal(m.settings.SaltAPI, settings.SaltAPI)
}

func (m cachedMatch) isExpired() bool { return time.Since(m.resolvedAt) >= maxCachedMatchAge }

func (e *targetMatchCacheEntry) storeMatch(task *targetPrefetchTask, list cachedMatch) {
	e.byMembers[task.prefetchKey] = list
	for _, name := range task.jobNames {
		e.byJob[name] = list
	}
}

func (p *targetPrefetcher) keyOf(settings *model.Settings, job *model.Job) prefetchKey {
	key := prefetchKey{expression: targetExpressionCacheKey(job), picksMachines: job.NumberOfTargets > 0}
	if launcher := p.leader.launcherFor(settings); launcher != nil {
		key.members = launcher.LastRunMembers(job).Key()
	}
	return key
}

// isLauncherUnresponsive reports whether the last query to the launcher failed, or the current query is overdue.
func (e *targetMatchCacheEntry) isLauncherUnresponsive() bool {
	return e.failed || (e.queries > 0 && time.Since(e.lastQueryAt) >= minResolveTimeout)
}

func targetExpressionCacheKey(job *model.Job) string {
	return job.TargetType + " " + strings.Join(job.Targets, ",")
}

func (p *targetPrefetcher) entryLocked(key string) *targetMatchCacheEntry {
	if p.matches[key] == nil {
		p.matches[key] = &targetMatchCacheEntry{
			byMembers: map[prefetchKey]cachedMatch{}, byJob: map[string]cachedMatch{},
			confirmed: map[string]matchQuestion{}, asked: map[string]matchQuestion{}, awaited: map[string]time.Time{},
		}
	}
	return p.matches[key]
}

// resolveTargets returns the machines that match the job's target expression. It uses the cached list if that list will
// still be fresh when the task is due. Otherwise it asks the launcher. ok is false if that fails.
func (p *targetPrefetcher) resolveTargets(
	ctx context.Context, task *targetPrefetchTask, job *model.Job,
) (matched []model.ResolvedMachine, ok bool) {
	settings := p.leader.state.View().Settings()
	untilDue := max(0, task.due.Sub(p.leader.options.WallClock()))

	// Answer from the cache if it is fresh enough.
	p.mu.Lock()
	entry := p.entryLocked(task.expression)
	list := entry.byMembers[task.prefetchKey]
	if list.isValidForSettings(settings) && time.Since(list.resolvedAt)+untilDue <= matchRefreshAge {
		defer p.mu.Unlock()
		entry.storeMatch(task, list)
		return list.machines, true
	}
	p.mu.Unlock()
	return p.queryLauncher(ctx, task, job)
}

// matchAgain returns the machines that match the job now, or the cached ones if Salt is slow or failing.
func (p *targetPrefetcher) matchAgain(
	ctx context.Context, settings *model.Settings, job *model.Job, cached []model.ResolvedMachine,
) []model.ResolvedMachine {
	p.mu.Lock()
	entry := p.entryLocked(targetExpressionCacheKey(job))
	isUseless := entry.isSlow || entry.isLauncherUnresponsive()
	p.mu.Unlock()
	if isUseless {
		return cached
	}

	wait, cancel := context.WithTimeout(ctx, freshMatchWait)
	defer cancel()
	task := &targetPrefetchTask{queuedAt: time.Now(), prefetchKey: p.keyOf(settings, job)}
	results := p.freshMatches.DoChan(fmt.Sprint(task.prefetchKey), func() (any, error) {
		select {
		case p.semaphore <- struct{}{}:
			defer func() { <-p.semaphore }()
		case <-wait.Done():
			return nil, wait.Err()
		}
		if matched, ok := p.queryLauncher(ctx, task, job); ok {
			return matched, nil
		}
		return nil, nil
	})
	select {
	case result := <-results:
		if matched, ok := result.Val.([]model.ResolvedMachine); ok {
			p.mu.Lock()
			defer p.mu.Unlock()
			entry.byJob[job.Name] = entry.byMembers[task.prefetchKey]
			return matched
		}
	case <-wait.Done():
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	entry.isSlow = true
	return cached
}

// queryLauncher asks the launcher for the job's machines, and caches them. ok is false if that fails.
func (p *targetPrefetcher) queryLauncher(
	ctx context.Context, task *targetPrefetchTask, job *model.Job,
) (matched []model.ResolvedMachine, ok bool) {
	settings := p.leader.state.View().Settings()
	p.mu.Lock()
	entry := p.entryLocked(task.expression)
	now := time.Now()
	if entry.queries == 0 {
		entry.lastQueryAt = now
	}
	entry.queries++
	p.mu.Unlock()

	// Query the launcher without holding the lock.
	var noSubset []string
	matched, err := p.leader.resolveMachinesViaLauncher(ctx, settings, job, noSubset, withoutUpCheck)

	// Store the result.
	p.mu.Lock()
	defer p.mu.Unlock()
	entry.queries--
	entry.lastQueryAt = time.Now()
	entry.isSlow = time.Since(task.queuedAt) > freshMatchWait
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
	entry.storeMatch(task, cachedMatch{matched, settings, now})
	return matched, true
}

// cachedTargets returns the cached list of machines that match a job. ok is false if the list is missing or stale. In
// that case, launcherDown reports whether the cause is an unresponsive launcher.
func (p *targetPrefetcher) cachedTargets(
	settings *model.Settings, job *model.Job,
) (matched []model.ResolvedMachine, ok, launcherDown bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	entry := p.matches[targetExpressionCacheKey(job)]
	if entry == nil {
		return nil, false, false
	}
	list := entry.byJob[job.Name]
	if list.isExpired() {
		p.mu.Unlock() // reading a large run takes a while
		key := p.keyOf(settings, job)
		p.mu.Lock()
		list = entry.byMembers[key]
	}
	if list.isValidForSettings(settings) && !list.isExpired() {
		return list.machines, true, false
	}

	if !entry.isLauncherUnresponsive() {
		return nil, false, false
	}
	// After a long outage, stop reporting it, so that each run asks the launcher itself.
	outageIsRecent := entry.failingSince.IsZero() || time.Since(entry.failingSince) < maxFallbackAge
	return nil, false, outageIsRecent
}
