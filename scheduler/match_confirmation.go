package scheduler

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/optional"
	"github.com/syscollective/saltpeter/internal/sets"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// Some expressions use Salt's grains or pillar, which are data about a machine. Salt lets each machine (minion) check
// such an expression itself. A launch that goes straight to a standby wrapper bypasses that check, so the prefetcher
// asks the machines in advance to confirm the match.
//
// A standby wrapper ends when its minion reloads that data. So a confirmation counts only for a wrapper that was
// started before the machine was asked, or by the same call. It also counts only until a nodegroup in the expression is
// redefined.

const (
	// grainsConfirmationInterval is how often machines are asked to confirm that their own Salt grains or pillar data
	// match a job's target expression.
	grainsConfirmationInterval = 8 * time.Minute
	// maxGrainsConfirmationAge is how long to trust a machine's confirmation that its Salt grains or pillar data match
	// a job. While the launcher is unresponsive, the limit is maxFallbackAge instead.
	maxGrainsConfirmationAge = 10 * time.Minute
	// unconfirmedRetryInterval is how often a machine with a standby wrapper is asked again if it hasn't confirmed.
	unconfirmedRetryInterval = 30 * time.Second
	// confirmationWait is how long a launch waits for the next confirmation, before it goes to Salt instead.
	confirmationWait = 5 * time.Second
)

// matchQuestion records when a machine was asked to confirm its match.
type matchQuestion struct {
	at      time.Time
	targets string // the result of expandedTargets
}

// expandedTargets returns a text that changes when a nodegroup in the job's targets is redefined.
func (p *targetPrefetcher) expandedTargets(job *saltpeter.Job) string {
	launcher := p.leader.launcherFor(p.leader.state.View().Settings())
	if expander, ok := abilityOf[optional.TargetExpander](launcher); ok {
		return expander.ExpandedTargets(job)
	}
	return ""
}

// standbyTimes describes a machine's newest standby wrapper. A time before this term is zero.
type standbyTimes struct {
	startedAt, connectedAt time.Time
	summonedAt             time.Time // when Salt started the last one that has connected, or its predecessor
}

func (p *targetPrefetcher) recordNewStandby(machine string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	times := p.standbys[machine]
	if times.connectedAt.After(times.startedAt) { // its predecessor has started it
		times.startedAt = time.Now()
	} else {
		times.summonedAt = times.startedAt
	}
	times.connectedAt = time.Now()
	p.standbys[machine] = times
}

// isCurrentLocked reports whether a question is younger than maxAge, and is about the machine's newest wrapper and
// today's nodegroups.
func (p *targetPrefetcher) isCurrentLocked(q matchQuestion, machine, targets string, maxAge time.Duration) bool {
	return time.Since(q.at) < maxAge && q.targets == targets && !p.standbys[machine].startedAt.After(q.at)
}

// confirmMatchOnMinions asks the machines whose standby wrappers lack a current answer, and all machines now and then.
// With startsStandbys, it also starts the job's standby wrappers, and that call is the question for their machines.
func (p *targetPrefetcher) confirmMatchOnMinions(
	ctx context.Context, prestarter Prestarter, job *saltpeter.Job, matched []saltpeter.ResolvedMachine,
	startsStandbys bool,
) {
	p.mu.Lock()
	entry := p.entryLocked(targetExpressionCacheKey(job))
	p.mu.Unlock()
	entry.confirming <- struct{}{}
	defer func() { <-entry.confirming }()
	var summoned []string
	if startsStandbys {
		summoned = p.selectStandbyStarts(ctx, prestarter.Place(job), matched)
	}
	waits := make([]bool, len(matched)) // Waiters calls recordNewStandby, so p.mu must not be held here
	for i, m := range matched {
		waits[i] = p.leader.options.Waiters.Waits(m.Machine, prestarter.Place(job))
	}
	p.mu.Lock()
	defer p.mu.Unlock()

	start := time.Now()
	asksAll := start.Sub(entry.confirmedAt) > grainsConfirmationInterval
	targets := p.expandedTargets(job)
	isSummoned := sets.Of(summoned)
	var asked []string
	for i, m := range matched {
		if isSummoned[m.Machine] || p.isCurrentLocked(entry.asked[m.Machine], m.Machine, targets, prefetchLeadTime) {
			continue
		}
		question, maxAge := entry.asked[m.Machine], unconfirmedRetryInterval
		if answered, isConfirmed := entry.confirmed[m.Machine]; isConfirmed {
			question, maxAge = answered, maxGrainsConfirmationAge
		}
		// A wrapper misses a reload that comes while it starts, so its machine is asked again for the next tick.
		standby := p.standbys[m.Machine]
		isOutdated := standby.connectedAt.After(question.at) || !p.isCurrentLocked(question, m.Machine, targets, maxAge)
		hasStandby := waits[i] || start.Sub(standby.startedAt) < standbyConnectTime
		if asksAll || (hasStandby && isOutdated) {
			asked = append(asked, m.Machine)
		}
	}
	if asksAll { // including the machines that only other jobs have
		asked = append(asked, withoutMatched(slices.Sorted(maps.Keys(entry.confirmed)), matched)...)
	}
	if len(asked)+len(summoned) == 0 {
		entry.confirmFailed = false
		return
	}

	err := p.askMachinesLocked(ctx, prestarter, entry, job, asked, summoned)
	entry.confirmFailed = err != nil
	if err == nil && asksAll {
		entry.confirmedAt = start
		maps.DeleteFunc(entry.asked, func(_ string, q matchQuestion) bool { return start.Sub(q.at) > prefetchLeadTime })
	}
	if err != nil {
		clear(entry.asked)
	} else {
		entry.dropConfirmationsBefore(start, slices.Concat(asked, summoned))
	}
}

func (e *targetMatchCacheEntry) dropConfirmationsBefore(start time.Time, machines []string) {
	for _, machine := range machines {
		if e.confirmed[machine].at.Before(start) {
			delete(e.confirmed, machine)
		}
	}
}

// askMachinesLocked asks both lists of machines to confirm their match, and sends them the launches that wait for it.
// Those in summoned also get a standby wrapper. It releases p.mu meanwhile.
func (p *targetPrefetcher) askMachinesLocked(
	ctx context.Context, prestarter Prestarter, entry *targetMatchCacheEntry, job *saltpeter.Job,
	machines, summoned []string,
) (err error) {
	question := matchQuestion{time.Now(), p.expandedTargets(job)}
	for _, machine := range slices.Concat(machines, summoned) {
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
		p.answeredAt = time.Now()
		p.leader.newStandbys.add([]string{machine})
	}
	ctx, cancel := context.WithTimeout(ctx, prefetchLeadTime)
	defer cancel()
	var calls errgroup.Group
	spread := connectSpread(summoned)
	judge, canCombine := abilityOf[optional.SummoningJudge](prestarter)
	isCombined := canCombine && len(summoned) > 0
	if isCombined {
		calls.Go(func() error {
			err := judge.SummonAndJudge(ctx, job, summoned, spread, onConfirmed)
			p.recordSummonResult(ctx, prestarter, job, summoned, err)
			return err
		})
	} else {
		p.summon(ctx, prestarter, job, summoned, spread)
		machines = slices.Concat(machines, summoned)
	}
	if len(machines) > 0 {
		err = judgeEach(ctx, prestarter, job, machines, onConfirmed)
	}
	// While one call works, Salt isn't down.
	if summonErr := calls.Wait(); len(machines) == 0 || (summonErr == nil && isCombined) {
		return summonErr
	}
	return err
}

func judgeEach(
	ctx context.Context, prestarter Prestarter, job *saltpeter.Job, machines []string, onConfirmed func(string),
) error {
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
	targets := prefetcher.expandedTargets(p.job)
	for _, machine := range machines {
		if !prefetcher.isCurrentLocked(entry.asked[machine], machine, targets, unconfirmedRetryInterval) {
			entry.asked[machine] = matchQuestion{time.Now(), targets}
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
				if p.askMachinesLocked(ctx, prestarter, entry, job, machines, nil) != nil { // the publish reports it
					clear(entry.asked)
				}
			})
		}
		sleep.For(ctx, 2*fallbackInterval)
	})
}

// targetsBeingConfirmed returns the targets whose machines have a standby wrapper, and have just been asked. A question
// counts as recent while Salt still delivers other confirmations.
func (p *targetPrefetcher) targetsBeingConfirmed(job *saltpeter.Job, part *saltpeter.Launch) (targets []uint32) {
	_, wrapperPath := p.leader.standbyLauncherFor(p.leader.state.View().Settings(), job)
	if wrapperPath == "" {
		return nil
	}
	waits := make([]bool, len(part.Machines))
	for i, machine := range part.Machines {
		waits[i] = p.leader.options.Waiters.Waits(machine, wrapperPath)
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
		if isRecent && (waits[i] || !p.standbys[machine].connectedAt.IsZero()) { // it may be reconnecting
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
		confirmed[machine] = p.isCurrentLocked(question, machine, targets, maxGrainsConfirmationAge) ||
			(cannotAsk && wasConfirmed && question.targets == targets)
	}
	return confirmed, cannotAsk
}

// dropUnansweredStandbys removes the machines on which Salt has started a wrapper after their last confirmation. Their
// minions may have reloaded, so older evidence doesn't count even while Salt is failing.
func (p *targetPrefetcher) dropUnansweredStandbys(job *saltpeter.Job, machines map[string]bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if entry := p.matches[targetExpressionCacheKey(job)]; entry != nil {
		maps.DeleteFunc(machines, func(machine string, _ bool) bool {
			return p.standbys[machine].summonedAt.After(entry.confirmed[machine].at)
		})
	}
}
