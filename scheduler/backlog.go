package scheduler

import (
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/backlog"
)

// This file decides what a backlog means for a job's next starts, and reports it.

const (
	// maxOverlappingWait is how long the runs of a job with allow_overlap may queue before its starts are skipped.
	maxOverlappingWait = 10 * time.Second
	// lostStartMemory is how long a lost start is reported. Alerts are checked more often than that.
	lostStartMemory = 15 * time.Second
)

// Backlog returns the launches that wait on this node. The result is never nil.
func (s *Scheduler) Backlog() backlog.ByJob {
	shares := backlog.ByJob{}
	if l := s.current.Load(); l != nil {
		for _, q := range l.queues() {
			q.addBacklog(shares)
		}
	}
	return shares
}

func (l *leaderTermState) queues() [3]*launchQueue {
	return [...]*launchQueue{l.queue, l.newRuns, l.saltQueue}
}

// isBacklogLocked reports whether a job's machines have waited long for the nodes.
func (q *launchQueue) isBacklogLocked(job string, share backlog.JobBacklog) bool {
	return share.LaunchAge >= backlog.MinAge && (q.isOverloaded == nil || q.isOverloaded(job, share.LaunchAge))
}

func (q *launchQueue) addBacklog(shares backlog.ByJob) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.clock.now()
	for name, at := range q.lostStartAt {
		if now-at > lostStartMemory {
			delete(q.lostStartAt, name)
		} else {
			shares.Add(name, backlog.JobBacklog{CausedSkip: true})
		}
	}
	for name, job := range q.jobs {
		if share := job.share(now); q.isBacklogLocked(name, share) {
			shares.Add(name, share)
		}
	}
}

func (j *queuedJob) share(now time.Duration) (sum backlog.JobBacklog) {
	for _, ticket := range slices.Concat(j.requests, j.launches) {
		sum = sum.Plus(backlog.JobBacklog{
			Machines: ticket.waiting, LaunchAge: now - ticket.since, OldestRun: ticket.run,
		})
	}
	return sum
}

// backlogOf returns a job's share of the backlog. It also returns how long its runs queue: the time so far, or the time
// that its last machine still needs at the job's current rate.
func (q *launchQueue) backlogOf(name string) (share backlog.JobBacklog, wait time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	job := q.jobs[name]
	if job == nil {
		return backlog.JobBacklog{}, 0
	}
	now := q.clock.now()
	share = job.share(now)
	if !q.isBacklogLocked(name, share) {
		return backlog.JobBacklog{}, 0
	}
	machinesPerRun := share.Machines / max(len(job.launches), 1)
	if job.served >= min(minWindowSize, machinesPerRun) { // fewer say little about the rate
		wait = (now - job.since) / time.Duration(job.served) * time.Duration(share.Machines)
	}
	return share, max(wait, share.LaunchAge)
}

func (q *launchQueue) recordLostStart(job string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lostStartAt[job] = q.clock.now()
}

// markBackloggedClaims notes in each claim whether earlier runs of its job wait in the backlog. Only allow_overlap
// would let such runs pile up, so those claims become skips.
func (l *leaderTermState) markBackloggedClaims(view View, claims []model.Claim) {
	onAllNodes := l.options.ClusterBacklog()
	for i := range claims {
		claim := &claims[i]
		var share backlog.JobBacklog
		var wait time.Duration
		for _, q := range l.queues() {
			queued, queueWait := q.backlogOf(claim.Job)
			share = share.Plus(queued)
			wait += queueWait
		}
		if reported := onAllNodes[claim.Job]; reported.UpdateAge > 0 {
			share = share.Plus(reported)
		}
		if share.OldestRun == 0 || claim.Skip != 0 {
			continue
		}
		job, ok := view.Definition(claim.Digest)
		if !ok || !job.AllowOverlap {
			claim.DelayedRun = share.OldestRun
		} else if wait >= maxOverlappingWait {
			claim.Skip = model.SkipOverload
		}
	}
}

// recordLostStarts remembers the claims that the backlog has kept from all or some of their machines.
func (l *leaderTermState) recordLostStarts(view View, claims []model.Claim, results []model.ClaimResult) {
	for i := range claims {
		isLost := results[i].Skip == model.SkipOverload
		if claims[i].DelayedRun != 0 {
			job, ok := view.Definition(claims[i].Digest)
			skipsBusyMachines := results[i].Outcome == model.ClaimRun && ok && job.OverlapAction != model.QueueWait
			isLost = skipsBusyMachines || results[i].Skip == model.SkipOverlap
		}
		if isLost {
			l.queue.recordLostStart(claims[i].Job)
		}
	}
}
