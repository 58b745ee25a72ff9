package scheduler

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
)

// Some expressions use Salt's grains or pillar, which are data about a machine. Salt lets each machine (minion) check
// such an expression itself. A launch that goes straight to a standby wrapper bypasses that check, so the prefetcher
// asks the machines in advance to confirm the match.
//
// A standby wrapper ends when its minion reloads that data. So a confirmation counts only for wrappers that were
// already connected when the machine was asked.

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
)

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
	defer p.mu.Unlock()
	entry := p.matches[key]
	if entry == nil {
		return nil
	}

	start := time.Now()
	asksAll := start.Sub(entry.confirmedAt) > grainsConfirmationInterval
	isRetryDue := start.Sub(entry.askedAt) >= unconfirmedRetryInterval
	var asked []string
	for _, m := range matched {
		number, wasConfirmed := entry.confirmed[m.Machine]
		isOutdated := wasConfirmed && number < p.connected[m.Machine].number
		if asksAll || isOutdated || (entry.unrenewed[m.Machine] && isRetryDue) {
			asked = append(asked, m.Machine)
		}
	}
	if len(asked) == 0 {
		entry.confirmFailed = false
	} else {
		entry.askedAt = start
		ctx, cancel := context.WithTimeout(ctx, prefetchLeadTime)
		defer cancel()
		number := p.connections
		p.mu.Unlock()
		confirmed, err := prestarter.Judge(ctx, job, asked)
		p.mu.Lock()

		entry.confirmFailed = err != nil
		if err == nil {
			previous := entry.confirmed
			if asksAll {
				entry.confirmed = make(map[string]uint64, len(confirmed))
				entry.unrenewed = make(map[string]bool)
				entry.confirmedAt = start
			}
			entry.replaceConfirmations(previous, asked, confirmed, number)
		}
	}
	return slices.DeleteFunc(slices.Clone(matched), func(m saltpeter.ResolvedMachine) bool {
		_, isConfirmed := entry.confirmed[m.Machine]
		return !isConfirmed
	})
}

func (e *targetMatchCacheEntry) replaceConfirmations(
	previous map[string]uint64, asked, confirmed []string, connectionNumber uint64,
) {
	for _, machine := range asked {
		if _, wasConfirmed := previous[machine]; wasConfirmed {
			delete(e.confirmed, machine)
			e.unrenewed[machine] = true
		}
	}
	for _, machine := range confirmed {
		e.confirmed[machine] = connectionNumber
		delete(e.unrenewed, machine)
	}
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
	if age := time.Since(entry.confirmedAt); age > maxFallbackAge || (age > maxGrainsConfirmationAge && !cannotAsk) {
		return nil, cannotAsk
	}

	confirmed = make(map[string]bool, len(machines))
	for _, machine := range machines {
		number, wasConfirmed := entry.confirmed[machine]
		confirmed[machine] = wasConfirmed && (cannotAsk || number >= p.connected[machine].number)
	}
	return confirmed, cannotAsk
}
