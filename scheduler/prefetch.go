package scheduler

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// Asking Salt for a job's machines and starting wrappers on them takes time. To start jobs punctually, the leader does
// both shortly before a job's scheduled time (its tick). This is called prefetching. The leader caches the list of
// machines (see match_cache.go), and starts standby wrappers, which connect early and wait for the launch (see
// standby_start.go).

const (
	// prefetchLeadTime is how long before a job is due the leader looks up the job's machines and starts wrappers on
	// them.
	prefetchLeadTime = 15 * time.Second
	// prefetchIntervalSeconds is the minimum time between two prefetches for the same job.
	prefetchIntervalSeconds = 10
	// maxConcurrentPrefetches is the number of tasks that look up their machines at the same time.
	maxConcurrentPrefetches = 8
	// maxStandbysForSubsetJob limits the wrappers that are started in advance for a job that sets number_of_targets.
	// Such a job runs on only a few of the machines that it matches. If it matches more machines than this, no wrappers
	// are started in advance, because most would go unused.
	maxStandbysForSubsetJob = 50
)

// targetPrefetcher prepares the jobs that are due soon. It looks up their machines and starts wrappers there in
// advance.
//
// This is only an optimization. Without it, a run goes through the launcher as usual.
type targetPrefetcher struct {
	leader      *leaderTermState
	upcoming    *inbox[*upcomingTick] // ticks to prepare for
	unconfirmed *inbox[*model.Job]    // jobs whose launches need confirmations
	semaphore   chan struct{}         // enforces maxConcurrentPrefetches
	hadRuns     bool                  // some job had run before this term

	freshMatches singleflight.Group // by prefetchKey

	mu          sync.Mutex                        // guards the fields below
	matches     map[string]*targetMatchCacheEntry // keyed by targetExpressionCacheKey
	backoffs    map[standbyWrapperKey]*standbyStartBackoff
	connected   map[string]standbyConnection // keyed by machine
	connections uint64                       // counts the calls of recordNewStandby
	answeredAt  time.Time                    // when any machine last confirmed a match
	lastPruned  time.Time                    // when unused entries were last removed
}

// upcomingTick is a scheduled time of a job that will be due soon.
type upcomingTick struct {
	digest model.Digest // identifies the job's definition
	tick   int64        // in Unix seconds
}

func newTargetPrefetcher(l *leaderTermState) *targetPrefetcher {
	hadRuns := false
	l.state.View().Jobs("", func(job model.JobStatus) bool {
		hadRuns = job.LastRun != nil
		return !hadRuns
	})
	return &targetPrefetcher{
		hadRuns:     hadRuns,
		leader:      l,
		upcoming:    newInbox[*upcomingTick](),
		unconfirmed: newInbox[*model.Job](),
		semaphore:   make(chan struct{}, maxConcurrentPrefetches),
		matches:     make(map[string]*targetMatchCacheEntry),
		backoffs:    make(map[standbyWrapperKey]*standbyStartBackoff),
		connected:   make(map[string]standbyConnection),
	}
}

// run prepares for the jobs that arrive in p.upcoming, until ctx is done.
func (p *targetPrefetcher) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()

	// inFlight holds the tasks that are being prefetched. It keeps match queries from piling up while Salt hangs.
	var inFlight sync.Map
	p.upcoming.consume(ctx, func(due []*upcomingTick) {
		p.pruneUnusedCacheEntries()
		for key, task := range p.groupIntoTasks(due) {
			if _, running := inFlight.LoadOrStore(key, true); running {
				continue
			}
			wg.Go(func() {
				defer inFlight.Delete(key)
				// If no job has run yet, hardly any wrapper can be waiting.
				if p.hadRuns && p.leader.clock.now() < standbyReportTime {
					p.runTask(ctx, &wg, task, withoutStandbyStarts)
					sleep.For(ctx, standbyReportTime-p.leader.clock.now())
				}
				p.runTask(ctx, &wg, task, withStandbyStarts)
			})
		}
	})
}

// prefetchKey is equal for the jobs that match the same machines.
type prefetchKey struct {
	expression    string // see targetExpressionCacheKey
	members       targeting.MembersKey
	picksMachines bool // such a match may include the machines that were picked last
}

// targetPrefetchTask is a group of upcoming jobs that the leader prepares together.
type targetPrefetchTask struct {
	prefetchKey
	jobNames []string
	due      time.Time // when the first of the jobs is due
	queuedAt time.Time // when the task began to wait for its turn to match
	// jobs holds one job per wrapper path, because jobs with the same path share their standby wrappers. The path is ""
	// for jobs that can't use standby wrappers.
	jobs map[string]*model.Job
}

// groupIntoTasks groups the jobs that are due soon into one task per prefetchKey. It omits jobs that
// would not benefit from prefetching.
func (p *targetPrefetcher) groupIntoTasks(due []*upcomingTick) map[prefetchKey]*targetPrefetchTask {
	view := p.leader.state.View()
	settings := view.Settings()
	launcher := p.leader.launcherFor(settings)
	tasks := make(map[prefetchKey]*targetPrefetchTask)
	for _, upcoming := range due {
		job, ok := view.Definition(upcoming.digest)
		dueAt := time.Unix(upcoming.tick, 0)
		if !ok {
			continue // the job is gone
		}
		if pausedOrInMaintenance := view.JobInMaintenance(job, dueAt.UnixMilli()); pausedOrInMaintenance {
			continue
		}
		_, wrapperPath := p.leader.standbyLauncherFor(settings, job)
		if launcher == nil {
			continue
		}
		// Without standby wrappers, prefetching only saves the query for machines. That doesn't help if the launcher is
		// local (IsPublishReliable) and answers instantly, or if the run must ask which machines are up anyway.
		usesStandbys := wrapperPath != ""
		runAsksWhichAreUp := job.NumberOfTargets > 0 || job.Batch.Size > 0
		if !usesStandbys && (launcher.IsPublishReliable() || runAsksWhichAreUp) {
			continue
		}

		key := p.keyOf(settings, job)
		task := tasks[key]
		if task == nil {
			task = &targetPrefetchTask{prefetchKey: key, due: dueAt, jobs: make(map[string]*model.Job)}
			tasks[key] = task
		}
		task.jobNames = append(task.jobNames, job.Name)
		if dueAt.Before(task.due) {
			task.due = dueAt
		}
		if task.jobs[wrapperPath] == nil {
			task.jobs[wrapperPath] = job
		}
	}
	return tasks
}

const withStandbyStarts, withoutStandbyStarts = true, false

// runTask prepares for the jobs in the given task. It finds their machines, starts wrappers there in advance, and has
// the machines confirm their match as those wrappers connect. The starts and questions run in the background,
// tracked by wg, so they delay no later prefetch.
func (p *targetPrefetcher) runTask(
	ctx context.Context, wg *sync.WaitGroup, task *targetPrefetchTask, startsStandbys bool,
) {
	task.queuedAt = time.Now()
	select {
	case p.semaphore <- struct{}{}:
	case <-ctx.Done():
		return
	}

	// The jobs share their target expression, so any of them can be used to find the machines.
	anyJob := slices.Collect(maps.Values(task.jobs))[0]
	matched, ok := p.resolveTargets(ctx, task, anyJob)
	<-p.semaphore // the rest mostly waits for machines
	if !ok {
		return
	}
	if settler := p.leader.disputeSettlerFor(anyJob); settler != nil {
		taskCopy := *task
		wg.Go(func() { p.settleAhead(ctx, settler, taskCopy, anyJob) })
	}

	for wrapperPath, job := range task.jobs {
		launcher, currentPath := p.leader.standbyLauncherFor(p.leader.state.View().Settings(), job)
		if launcher == nil || currentPath != wrapperPath {
			continue // the job can't use standby wrappers, or no longer
		}
		picksFewOfMany := job.NumberOfTargets != 0 && len(matched) > maxStandbysForSubsetJob
		if startsStandbys && !picksFewOfMany {
			machines := p.selectStandbyStarts(ctx, wrapperPath, matched)
			wg.Go(func() { p.startStandbys(ctx, launcher, job, machines, connectSpread(machines)) })
		}
		switch {
		case !launcher.NeedsMatchConfirmation(job):
		case startsStandbys:
			wg.Go(func() { p.confirmAsStandbysConnect(ctx, launcher, job, matched) })
		default:
			p.confirmMatchOnMinions(ctx, launcher, job, matched)
		}
	}
}

// pruneUnusedCacheEntries removes expired matches, and the entries that have been unused for maxFallbackAge. It does so
// at most once a minute.
func (p *targetPrefetcher) pruneUnusedCacheEntries() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.lastPruned) < time.Minute {
		return
	}
	p.lastPruned = time.Now()
	maps.DeleteFunc(p.matches, func(_ string, entry *targetMatchCacheEntry) bool {
		return entry.queries == 0 && min(time.Since(entry.lastQueryAt), time.Since(entry.requestedAt)) > maxFallbackAge
	})
	for _, entry := range p.matches {
		maps.DeleteFunc(entry.byMembers, func(_ prefetchKey, m cachedMatch) bool { return m.isExpired() })
		maps.DeleteFunc(entry.byJob, func(_ string, m cachedMatch) bool { return m.isExpired() })
	}
	maps.DeleteFunc(p.connected, func(_ string, c standbyConnection) bool { return time.Since(c.at) > maxFallbackAge })
	maps.DeleteFunc(p.backoffs, func(_ standbyWrapperKey, backoff *standbyStartBackoff) bool {
		return time.Since(backoff.notBefore) > maxFallbackAge
	})
}
