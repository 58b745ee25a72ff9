package scheduler

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// Some expressions use Salt's grains or pillar, which are data about a machine. Salt lets each machine (minion) check
// such an expression itself. A launch that goes straight to a standby wrapper bypasses that check, so the prefetcher
// asks the machines in advance to confirm the match.
//
// A standby wrapper ends when its minion reloads that data, but it misses a reload during its own startup. So a
// confirmation is valid only for wrappers that were already connected when the machine was asked, and only until a
// nodegroup in the expression is redefined.
//
// While Salt fails, a machine's last confirmation or run is used instead, unless the machine owes an answer. A machine
// owes an answer if it didn't confirm when asked, or if Salt started its wrapper shortly before the job was due.

const (
	// grainsConfirmationInterval is how often machines are asked to confirm that their own Salt grains or pillar data
	// match a job's target expression.
	grainsConfirmationInterval = 8 * time.Minute
	// maxGrainsConfirmationAge is how long to trust a machine's confirmation that its Salt grains or pillar data match
	// a job. While Salt fails, the limit is maxFallbackAge instead.
	maxGrainsConfirmationAge = 10 * time.Minute
	// unconfirmedRetryInterval is how often a machine with a standby wrapper is asked again if it hasn't confirmed.
	unconfirmedRetryInterval = 30 * time.Second
	// confirmationWait is how long a launch waits for the next confirmation, before it goes to Salt instead.
	confirmationWait = 5 * time.Second
	// questionInterval is how often the machines whose new wrappers have connected are asked.
	questionInterval = 2 * time.Second
)

// matchQuestion records when a machine was asked to confirm its match.
type matchQuestion struct {
	connections uint64 // the value of targetPrefetcher.connections
	at          time.Time
	targets     string // the result of expandedTargets
}

// expandedTargets returns a text that changes when a nodegroup in the job's targets is redefined.
func (p *targetPrefetcher) expandedTargets(job *model.Job) string {
	if launcher := p.leader.launcherFor(p.leader.state.View().Settings()); launcher != nil {
		return launcher.ExpandedTargets(job)
	}
	return ""
}

// standbyConnection records when a machine's newest standby wrapper connected.
type standbyConnection struct {
	number uint64 // the value of targetPrefetcher.connections
	at     time.Time
}

// recordNewStandby makes the machine's confirmations outdated.
func (p *targetPrefetcher) recordNewStandby(machine string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.connections++
	p.connected[machine] = standbyConnection{p.connections, time.Now()}
}

// isCurrentLocked reports whether a question is younger than maxAge, and is about the machine's newest wrapper and
// the current nodegroup definitions.
func (p *targetPrefetcher) isCurrentLocked(q matchQuestion, machine, targets string, maxAge time.Duration) bool {
	return time.Since(q.at) < maxAge && q.targets == targets && q.connections >= p.connected[machine].number
}

// confirmAsStandbysConnect repeats confirmMatchOnMinions while new standby wrappers may connect, for at most
// standbyConnectTime. The calls overlap, so that a silent machine delays no other.
func (p *targetPrefetcher) confirmAsStandbysConnect(
	ctx context.Context, launcher StandbyLauncher, job *model.Job, matched []model.ResolvedMachine,
) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for range standbyConnectTime/questionInterval + 1 {
		hasRecentStart := p.recordRecentStarts(job, launcher.StandbyKey(job), matched)
		wg.Go(func() { p.confirmMatchOnMinions(ctx, launcher, job, matched) })
		if !hasRecentStart || !sleep.For(ctx, questionInterval) {
			return
		}
	}
}

// recordRecentStarts records that the machines on which Salt has just started a wrapper owe an answer. It reports
// whether there has been any recent attempt, even one that Salt hasn't accepted.
func (p *targetPrefetcher) recordRecentStarts(
	job *model.Job, wrapperPath string, matched []model.ResolvedMachine,
) (hasRecentStart bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	entry := p.entryLocked(targetExpressionCacheKey(job))
	for _, m := range matched {
		start := p.recentStartLocked(m.Machine, wrapperPath, standbyConnectTime)
		hasRecentStart = hasRecentStart || start != nil
		if start != nil && start.isPublished && entry.confirmed[m.Machine].at.Before(start.startedAt) {
			entry.awaited[m.Machine] = start.startedAt
		}
	}
	return hasRecentStart
}

// confirmMatchOnMinions asks the machines whose standby wrappers lack a current answer. Every
// grainsConfirmationInterval, it asks all machines that have a standby wrapper.
func (p *targetPrefetcher) confirmMatchOnMinions(
	ctx context.Context, launcher StandbyLauncher, job *model.Job, matched []model.ResolvedMachine,
) {
	machines := namesOfMatched(matched)
	p.mu.Lock()
	entry := p.entryLocked(targetExpressionCacheKey(job))
	asksAll := time.Since(entry.askedAllAt) > grainsConfirmationInterval
	if asksAll { // including the machines that only other jobs have
		machines = append(machines, withoutMatched(slices.Sorted(maps.Keys(entry.confirmed)), matched)...)
	}
	p.mu.Unlock() // Waiters calls recordNewStandby
	wrapperPath := launcher.StandbyKey(job)
	machines = slices.DeleteFunc(machines, func(machine string) bool {
		return !p.leader.options.Standbys.HasStandby(machine, wrapperPath)
	})

	p.mu.Lock()
	defer p.mu.Unlock()
	start := time.Now()
	targets := p.expandedTargets(job)
	machines = slices.DeleteFunc(machines, func(machine string) bool {
		return !asksAll && p.isCurrentLocked(entry.confirmed[machine], machine, targets, maxGrainsConfirmationAge)
	})
	entry.confirmFailed = entry.confirmFailed && len(machines) > 0
	machines = slices.DeleteFunc(machines, func(machine string) bool {
		return p.isCurrentLocked(entry.asked[machine], machine, targets, unconfirmedRetryInterval)
	})
	if len(machines) == 0 {
		return
	}

	entry.confirmFailed = p.askMachinesLocked(ctx, launcher, entry, job, machines) != nil
	if entry.confirmFailed {
		p.leader.newStandbys.add(machines) // their pending launches may now use older evidence
	} else if asksAll {
		entry.askedAllAt = start
		isExpired := func(_ string, q matchQuestion) bool { return time.Since(q.at) > maxFallbackAge }
		maps.DeleteFunc(entry.asked, isExpired)
		maps.DeleteFunc(entry.confirmed, isExpired)
		maps.DeleteFunc(entry.awaited, func(_ string, at time.Time) bool { return time.Since(at) > maxFallbackAge })
	}
}

// askMachinesLocked asks machines to confirm their match, and sends them the launches that wait for it. Those that
// don't confirm lose their older confirmations, unless the call fails. It releases p.mu meanwhile.
func (p *targetPrefetcher) askMachinesLocked(
	ctx context.Context, launcher StandbyLauncher, entry *targetMatchCacheEntry, job *model.Job, machines []string,
) error {
	question := matchQuestion{p.connections, time.Now(), p.expandedTargets(job)}
	for _, machine := range machines {
		entry.asked[machine] = question
	}
	onConfirmed := func(machine string) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !question.at.Before(entry.confirmed[machine].at) {
			entry.confirmed[machine] = question
		}
		if !question.at.Before(entry.awaited[machine]) {
			delete(entry.awaited, machine)
		}
		p.answeredAt = time.Now()
		p.leader.newStandbys.add([]string{machine})
	}

	p.mu.Unlock()
	askCtx, cancel := context.WithTimeout(ctx, prefetchLeadTime)
	err := launcher.ConfirmMatch(askCtx, job, machines, onConfirmed)
	cancel()
	p.mu.Lock()
	if err != nil {
		clear(entry.asked)
		return err
	}
	for _, machine := range machines {
		if entry.confirmed[machine].at.Before(question.at) {
			delete(entry.confirmed, machine)
			entry.awaited[machine] = question.at
		}
	}
	return nil
}

// requestConfirmations has those machines of a part asked whose standby wrappers lack only a confirmation, as under a
// new leader. For a small launch of this leader, Salt is as quick. part may be nil.
func (p *launchPublisher) requestConfirmations(part *model.Launch) {
	leader := p.controller.leader
	launcher, wrapperPath := leader.standbyLauncherFor(leader.state.View().Settings(), p.job)
	if part == nil || launcher == nil || !launcher.NeedsMatchConfirmation(p.job) ||
		!(p.isTakenOver || p.takesTurns()) {
		return
	}
	prefetcher := leader.prefetcher
	confirmed, _ := prefetcher.machinesWithConfirmedMatch(p.job, part.Machines, false)
	machines := slices.DeleteFunc(slices.Clone(part.Machines), func(machine string) bool {
		return confirmed[machine] || !leader.options.Standbys.HasStandby(machine, wrapperPath)
	})

	prefetcher.mu.Lock()
	defer prefetcher.mu.Unlock()
	entry := prefetcher.entryLocked(targetExpressionCacheKey(p.job))
	targets := prefetcher.expandedTargets(p.job)
	for _, machine := range machines {
		if !prefetcher.isCurrentLocked(entry.asked[machine], machine, targets, unconfirmedRetryInterval) {
			entry.asked[machine] = matchQuestion{prefetcher.connections, time.Now(), targets}
			entry.toAsk = append(entry.toAsk, machine)
		}
		entry.requestedAt = time.Now()
	}
	if len(entry.toAsk) > 0 {
		prefetcher.unconfirmed.add([]*model.Job{p.job})
	}
}

// answerConfirmationRequests asks the machines from requestConfirmations until ctx is done. Jobs with the same
// expression share one question.
func (p *targetPrefetcher) answerConfirmationRequests(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	p.unconfirmed.consume(ctx, func(jobs []*model.Job) {
		for _, job := range jobs {
			wg.Go(func() {
				launcher, _ := p.leader.standbyLauncherFor(p.leader.state.View().Settings(), job)
				p.mu.Lock()
				defer p.mu.Unlock()
				entry := p.entryLocked(targetExpressionCacheKey(job))
				machines := slices.Compact(slices.Sorted(slices.Values(entry.toAsk)))
				entry.toAsk = nil
				if launcher != nil && len(machines) > 0 {
					_ = p.askMachinesLocked(ctx, launcher, entry, job, machines) // the publish reports an error
				}
			})
		}
		sleep.For(ctx, 2*fallbackInterval)
	})
}

// targetsBeingConfirmed returns the targets whose machines have a standby wrapper, and have just been asked. A question
// counts as recent while Salt still delivers other confirmations.
func (p *targetPrefetcher) targetsBeingConfirmed(job *model.Job, part *model.Launch) (targets []uint32) {
	_, wrapperPath := p.leader.standbyLauncherFor(p.leader.state.View().Settings(), job)
	if wrapperPath == "" {
		return nil
	}
	waits := make([]bool, len(part.Machines))
	for i, machine := range part.Machines {
		waits[i] = p.leader.options.Standbys.HasStandby(machine, wrapperPath)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	entry := p.matches[targetExpressionCacheKey(job)]
	if entry == nil || entry.confirmFailed {
		return nil
	}
	for i, machine := range part.Machines {
		age := time.Since(entry.asked[machine].at)
		isRecent := min(age, time.Since(p.answeredAt)) < confirmationWait && age < prefetchLeadTime
		if isRecent && (waits[i] || p.connected[machine].number > 0) { // it may be reconnecting
			targets = append(targets, part.Targets[i])
		}
	}
	return targets
}

// machinesWithConfirmedMatch returns those of the machines whose confirmation is valid. While Salt fails, it adds those
// with an older one, and returns as unknown the machines that have none and owe no answer.
func (p *targetPrefetcher) machinesWithConfirmedMatch(
	job *model.Job, machines []string, hasPublishFailed bool,
) (confirmed map[string]bool, unknown []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	confirmed = make(map[string]bool, len(machines))
	entry := p.matches[targetExpressionCacheKey(job)]
	if entry == nil {
		return confirmed, nil
	}

	isSaltFailing := hasPublishFailed || entry.confirmFailed || entry.isLauncherUnresponsive()
	targets := p.expandedTargets(job)
	for _, machine := range machines {
		question := entry.confirmed[machine]
		_, owesAnswer := entry.awaited[machine]
		switch {
		case !isSaltFailing || owesAnswer:
			confirmed[machine] = p.isCurrentLocked(question, machine, targets, maxGrainsConfirmationAge)
		case time.Since(question.at) < maxFallbackAge:
			confirmed[machine] = question.targets == targets
		default:
			unknown = append(unknown, machine)
		}
	}
	return confirmed, unknown
}
