package scheduler

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/optional"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// Some expressions use Salt's grains or pillar, which are data about a machine. Salt lets each machine (minion) check
// such an expression itself. A launch that goes straight to a standby wrapper bypasses that check, so the prefetcher
// asks the machines in advance to confirm the match.
//
// A standby wrapper ends when its minion reloads that data. So a confirmation counts only for wrappers that were
// already connected when the machine was asked. It also counts only until a nodegroup in the expression is redefined.

const (
	// grainsConfirmationInterval is how often machines are asked to confirm that their own Salt grains or pillar data
	// match a job's target expression.
	grainsConfirmationInterval = 8 * time.Minute
	// maxGrainsConfirmationAge is how long to trust a machine's confirmation that its Salt grains or pillar data match
	// a job. While the launcher is unresponsive, the limit is maxFallbackAge instead.
	maxGrainsConfirmationAge = 10 * time.Minute
	// unconfirmedRetryInterval is how often a machine that didn't renew its confirmation is asked again.
	// A minion that doesn't match stays silent, and so does one that is busy.
	unconfirmedRetryInterval = 30 * time.Second
	// standbyConnectTime is how long the prefetcher waits for new standby wrappers before it asks their machines again.
	standbyConnectTime = maxStandbyConnectSpread + 2*time.Second
	// confirmationWait is how long a launch waits for a machine's confirmation, before it goes to Salt instead.
	confirmationWait = 5 * time.Second
)

// matchQuestion records when a machine was asked to confirm its match.
type matchQuestion struct {
	connections uint64 // the value of targetPrefetcher.connections
	at          time.Time
	targets     string // the result of expandedTargets
}

// expandedTargets returns a text that changes when a nodegroup in the job's targets is redefined.
func (p *targetPrefetcher) expandedTargets(job *saltpeter.Job) string {
	launcher := p.leader.launcherFor(p.leader.state.View().Settings())
	if expander, ok := abilityOf[optional.TargetExpander](launcher); ok {
		return expander.ExpandedTargets(job)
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

// confirmMatchOnMinions keeps only the machines that agree that the job targets them. It asks those whose answers are
// too old, outdated or missing.
func (p *targetPrefetcher) confirmMatchOnMinions(
	ctx context.Context, prestarter Prestarter, key string, job *saltpeter.Job, matched []saltpeter.ResolvedMachine,
) []saltpeter.ResolvedMachine {
	p.mu.Lock()
	entry := p.entryLocked(key)
	p.mu.Unlock()
	entry.confirming <- struct{}{}
	defer func() { <-entry.confirming }()
	p.mu.Lock()
	defer p.mu.Unlock()

	start := time.Now()
	asksAll := start.Sub(entry.confirmedAt) > grainsConfirmationInterval
	isRetryDue := start.Sub(entry.askedAt) >= unconfirmedRetryInterval
	// A machine that has never confirmed is probably off, unless it has run the job meanwhile.
	ranLastTime := sync.OnceValue(func() map[string]bool {
		view := p.leader.state.View()
		if status, ok := view.Job(job.Name); ok && status.LastRun != nil {
			return machinesThatCompleted(view, status.LastRun)
		}
		return nil
	})
	targets := p.expandedTargets(job)
	var asked []string
	for _, m := range matched {
		question, wasConfirmed := entry.confirmed[m.Machine]
		isOutdated := question.connections < p.connected[m.Machine].number || question.targets != targets
		needsRetry := isRetryDue && (entry.unrenewed[m.Machine] || (!wasConfirmed && ranLastTime()[m.Machine]))
		if asksAll || (wasConfirmed && isOutdated) || needsRetry {
			asked = append(asked, m.Machine)
		}
	}
	if asksAll { // including the machines that only other jobs have
		asked = append(asked, withoutMatched(slices.Sorted(maps.Keys(entry.confirmed)), matched)...)
	}
	if len(asked) == 0 {
		entry.confirmFailed = false
	} else {
		entry.askedAt = start
		err := p.askMachinesLocked(ctx, prestarter, entry, job, asked)
		entry.confirmFailed = err != nil
		if err == nil && asksAll {
			entry.confirmedAt = start
			clear(entry.unrenewed)
			maps.DeleteFunc(entry.asked, func(_ string, q matchQuestion) bool { return q.at.Before(start) })
		}
		if err == nil {
			entry.dropConfirmationsBefore(start, asked)
		}
	}
	return slices.DeleteFunc(slices.Clone(matched), func(m saltpeter.ResolvedMachine) bool {
		_, isConfirmed := entry.confirmed[m.Machine]
		return !isConfirmed
	})
}

func (e *targetMatchCacheEntry) dropConfirmationsBefore(start time.Time, machines []string) {
	for _, machine := range machines {
		if question, wasConfirmed := e.confirmed[machine]; wasConfirmed && question.at.Before(start) {
			delete(e.confirmed, machine)
			e.unrenewed[machine] = true
		}
	}
}

// askMachinesLocked asks machines to confirm their match, and sends them the launches that wait for it. It releases
// p.mu meanwhile.
func (p *targetPrefetcher) askMachinesLocked(
	ctx context.Context, prestarter Prestarter, entry *targetMatchCacheEntry, job *saltpeter.Job, machines []string,
) error {
	question := matchQuestion{p.connections, time.Now(), p.expandedTargets(job)}
	for _, machine := range machines {
		entry.asked[machine] = question
	}
	p.mu.Unlock()
	defer p.mu.Lock()

	onConfirmed := func(machine string) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !question.at.Before(entry.confirmed[machine].at) {
			entry.confirmed[machine] = question
		}
		delete(entry.unrenewed, machine)
		p.leader.newStandbys.add([]string{machine})
	}
	ctx, cancel := context.WithTimeout(ctx, prefetchLeadTime)
	defer cancel()
	if streamer, ok := abilityOf[optional.StreamingJudge](prestarter); ok {
		return streamer.JudgeEach(ctx, job, machines, onConfirmed)
	}
	confirmed, err := prestarter.Judge(ctx, job, machines)
	for _, machine := range confirmed {
		onConfirmed(machine)
	}
	return err
}

// requestConfirmations has those machines of a part asked whose standby wrappers lack only a confirmation, as under a
// new leader. For a small launch of this leader, Salt is as quick. part may be nil.
func (p *launchPublisher) requestConfirmations(part *saltpeter.Launch) {
	leader := p.controller.leader
	prestarter, wrapperPath := leader.standbyLauncherFor(leader.state.View().Settings(), p.job)
	if part == nil || prestarter == nil || !prestarter.Judged(p.job) || !(p.isTakenOver || p.takesTurns()) {
		return
	}
	prefetcher := leader.prefetcher
	confirmed, _ := prefetcher.machinesWithConfirmedMatch(p.job, part.Machines, false)
	machines := slices.DeleteFunc(slices.Clone(part.Machines), func(machine string) bool {
		return confirmed[machine] || !leader.options.Waiters.Waits(machine, wrapperPath)
	})

	prefetcher.mu.Lock()
	defer prefetcher.mu.Unlock()
	entry := prefetcher.entryLocked(targetExpressionCacheKey(p.job))
	for _, machine := range machines {
		last := entry.asked[machine]
		if last.connections < prefetcher.connected[machine].number || time.Since(last.at) > unconfirmedRetryInterval {
			entry.asked[machine] = matchQuestion{connections: prefetcher.connections, at: time.Now()}
			entry.toAsk = append(entry.toAsk, machine)
		}
		entry.requestedAt = time.Now()
	}
	if len(entry.toAsk) > 0 {
		prefetcher.unconfirmed.add([]*saltpeter.Job{p.job})
	}
}

// answerConfirmationRequests asks the machines from requestConfirmations until ctx is done. Jobs with the same
// expression share one question.
func (p *targetPrefetcher) answerConfirmationRequests(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	p.unconfirmed.consume(ctx, func(jobs []*saltpeter.Job) {
		for _, job := range jobs {
			wg.Go(func() {
				prestarter, _ := p.leader.standbyLauncherFor(p.leader.state.View().Settings(), job)
				p.mu.Lock()
				defer p.mu.Unlock()
				entry := p.entryLocked(targetExpressionCacheKey(job))
				machines := slices.Compact(slices.Sorted(slices.Values(entry.toAsk)))
				entry.toAsk = nil
				if prestarter == nil || len(machines) == 0 {
					return
				}
				if p.askMachinesLocked(ctx, prestarter, entry, job, machines) != nil { // the publish will report it
					clear(entry.asked)
				}
			})
		}
		sleep.For(ctx, 2*fallbackInterval)
	})
}

// targetsBeingConfirmed returns the targets whose machines have had a standby wrapper, and have just been asked.
func (p *targetPrefetcher) targetsBeingConfirmed(job *saltpeter.Job, part *saltpeter.Launch) (targets []uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	entry := p.matches[targetExpressionCacheKey(job)]
	if entry == nil || entry.confirmFailed {
		return nil
	}
	for i, machine := range part.Machines {
		if time.Since(entry.asked[machine].at) < confirmationWait && p.connected[machine].number > 0 {
			targets = append(targets, part.Targets[i])
		}
	}
	return targets
}

// machinesWithConfirmedMatch returns those of the machines whose confirmation is valid, or nil if none were asked
// recently. cannotAsk is true if the launcher is failing. Older and outdated confirmations then count too.
func (p *targetPrefetcher) machinesWithConfirmedMatch(
	job *saltpeter.Job, machines []string, hasPublishFailed bool,
) (confirmed map[string]bool, cannotAsk bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	entry := p.matches[targetExpressionCacheKey(job)]
	if entry == nil {
		return nil, false
	}
	cannotAsk = hasPublishFailed || entry.confirmFailed || entry.isLauncherUnresponsive()
	if cannotAsk && time.Since(entry.confirmedAt) > maxFallbackAge {
		return nil, cannotAsk
	}

	targets := p.expandedTargets(job)
	confirmed = make(map[string]bool, len(machines))
	for _, machine := range machines {
		question, wasConfirmed := entry.confirmed[machine]
		isCurrent := question.connections >= p.connected[machine].number
		isFresh := time.Since(question.at) <= maxGrainsConfirmationAge
		confirmed[machine] = wasConfirmed && question.targets == targets && (cannotAsk || (isCurrent && isFresh))
	}
	return confirmed, cannotAsk
}
