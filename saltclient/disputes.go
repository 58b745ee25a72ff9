package saltclient

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
)

// Salt has several copies of a machine's grains and pillar: each master's cache, and the minion's memory, with a pillar
// for each master. A machine is a suspect if one copy is known to refuse it, and another may match it. This file
// remembers the suspects and their rulings, and implements scheduler.DisputeSettler. inquiry.go makes the rulings.

const (
	// rulingLifetime is how long a ruling is reused while the masters' caches have the same answers. A silent minion
	// may be failing over, so its ruling has silentRulingLifetime instead.
	rulingLifetime       = 10 * time.Minute
	silentRulingLifetime = time.Minute
	// rulingRefreshLead is how long before its end a ruling is made again ahead of a run.
	rulingRefreshLead = 30 * time.Second
	// maxDisputeRecords is the size at which a disputeMemory is cleared. Matches then find the suspects again.
	maxDisputeRecords = 100_000
)

// disputeMemory holds everything that is remembered about disputes.
type disputeMemory struct {
	mu        sync.Mutex // guards the fields below, and the records that they point to
	byTargets map[string]*disputesOfTargets
	renewals  map[string]renewal // the last one of each machine
	size      int                // counts the records in byTargets; a renewed machine has had one
}

// disputesOfTargets is the record for one target expression.
type disputesOfTargets struct {
	byMachine  map[string]*dispute
	searchedAt time.Time // see Masters.SearchForUnmatchedSuspects
}

// dispute is the record for one machine and one target expression.
type dispute struct {
	caches      verdicts  // as last seen
	isIncluded  bool      // by the table in membership.go, which decides if the minion is silent
	suspectedAt time.Time // when a match last needed the ruling
	pending     *inquiry  // nil if none is in progress

	ruling        targeting.Ruling // a silent minion keeps the one from its last answer, and also ruledOn
	ruledOn       copies
	validUntil    time.Time // zero if there is no ruling, or it is known to be outdated
	validOn       verdicts  // the caches during the last inquiry
	nextRenewalAt time.Time // until then, the same copies get the same ruling
}

// hasRuling reports whether the ruling will hold for at least the given time. A master that goes down outdates all
// rulings except a permission to start, which the minion checks anyway.
func (d *dispute) hasRuling(lead time.Duration) bool {
	isPermission := d.ruling.State == model.Launched
	return time.Until(d.validUntil) > lead &&
		(maps.Equal(d.caches, d.validOn) || (isPermission && !d.caches.contradicts(d.validOn)))
}

// isReusable reports whether the ruling holds without a question. A disputed minion may have been refreshed since.
func (d *dispute) isReusable(lead time.Duration) bool {
	return d.hasRuling(lead) && d.ruling.State != model.NotStarted && !d.ruling.IsGuess
}

func (mem *disputeMemory) findLocked(e TargetExpression) map[string]*dispute {
	if record := mem.byTargets[e.cacheKey()]; record != nil {
		return record.byMachine
	}
	return nil
}

// findOrAddLocked returns the record of an expression. It may clear all records first.
func (mem *disputeMemory) findOrAddLocked(e TargetExpression) *disputesOfTargets {
	if mem.byTargets == nil || mem.size >= maxDisputeRecords {
		mem.byTargets = make(map[string]*disputesOfTargets)
		mem.renewals = make(map[string]renewal)
		mem.size = 0
	}
	key := e.cacheKey()
	if mem.byTargets[key] == nil {
		mem.byTargets[key] = &disputesOfTargets{byMachine: make(map[string]*dispute)}
		mem.size++
	}
	return mem.byTargets[key]
}

func (mem *disputeMemory) findOrAddMachineLocked(record *disputesOfTargets, machine string) *dispute {
	if record.byMachine[machine] == nil {
		record.byMachine[machine] = &dispute{isIncluded: true}
		mem.size++
	}
	return record.byMachine[machine]
}

// suspect makes the machines need a new ruling.
func (mem *disputeMemory) suspect(e TargetExpression, machines []string) {
	mem.mu.Lock()
	defer mem.mu.Unlock()
	record := mem.findOrAddLocked(e)
	for _, machine := range machines {
		mem.findOrAddMachineLocked(record, machine).validUntil = time.Time{}
	}
}

// addRulings finds the suspects of a match, and adds what is known about them to their facts.
func (mem *disputeMemory) addRulings(e TargetExpression, facts map[string]machineFacts, lookups cacheLookups) {
	mem.mu.Lock()
	defer mem.mu.Unlock()
	record := mem.findOrAddLocked(e)
	for machine, f := range facts {
		d := record.byMachine[machine]
		mayMatch := f.cache == yes || f.isMember
		if !mayMatch && d == nil {
			continue
		}

		isSettled := d != nil && d.pending == nil && !d.validUntil.IsZero() && d.ruling.State != model.NotStarted
		caches := lookups.about(machine)
		isRefused := caches.has(no) || (d != nil && lookups.lacksAnyRefusal(d.ruledOn.caches))
		if !isRefused || f.id != unknown || f.isKeyGone {
			if isSettled {
				delete(record.byMachine, machine)
				mem.size--
			}
			continue
		}
		d = mem.findOrAddMachineLocked(record, machine)
		d.caches = caches
		hasLeft := !d.validUntil.IsZero() && d.ruling.State == model.Unmatched
		if hasLeft && !mayMatch {
			continue
		}

		if mayMatch { // a job with the same targets may have other members
			d.isIncluded = f.isIncluded()
		}
		d.suspectedAt = time.Now()
		switch {
		case !d.isReusable(0):
			f.isSuspect = true
		case hasLeft:
			f.ruling = no
		default:
			f.ruling = yes
		}
		facts[machine] = f
	}
}

// describeDisputes returns the text of each machine's last ruling, if it was disputed.
func (mem *disputeMemory) describeDisputes(e TargetExpression) map[string]string {
	mem.mu.Lock()
	defer mem.mu.Unlock()
	texts := make(map[string]string)
	for machine, d := range mem.findLocked(e) {
		if d.ruling.State == model.NotStarted {
			texts[machine] = d.ruling.Text
		}
	}
	return texts
}

// MatchesByMinionData reports whether the job's targets depend on grains or pillar.
func (m *Masters) MatchesByMinionData(job *model.Job) bool {
	return m.expand(jobTargetExpression(job)).hasDataTerm()
}

// FindSuspects implements scheduler.DisputeSettler.
func (m *Masters) FindSuspects(job *model.Job, machines []string) []string {
	m.disputes.mu.Lock()
	defer m.disputes.mu.Unlock()
	disputes := m.disputes.findLocked(jobTargetExpression(job))
	return slices.DeleteFunc(slices.Clone(machines), func(machine string) bool {
		d := disputes[machine]
		return d == nil || (d.isReusable(0) && d.ruling.State == model.Launched)
	})
}

// PrepareRulings implements scheduler.DisputeSettler.
func (m *Masters) PrepareRulings(ctx context.Context, job *model.Job) {
	e := jobTargetExpression(job)
	var machines []string
	m.disputes.mu.Lock()
	for machine, d := range m.disputes.findLocked(e) {
		if time.Since(d.suspectedAt) < time.Minute && !d.hasRuling(rulingRefreshLead) {
			machines = append(machines, machine)
		}
	}
	m.disputes.mu.Unlock()
	m.settle(ctx, e, sortUnique(machines), targeting.FoundByMatch, rulingRefreshLead, func(string, targeting.Ruling) {})
}

// RuleOnSuspects implements scheduler.DisputeSettler.
func (m *Masters) RuleOnSuspects(
	ctx context.Context, job *model.Job, machines []string, cause targeting.Suspicion,
	report func(string, targeting.Ruling),
) {
	m.settle(ctx, jobTargetExpression(job), machines, cause, 0, report)
}

// settle reuses rulings and joins inquiries only for the suspects of a match. The other causes are newer than those.
func (m *Masters) settle(
	ctx context.Context, e TargetExpression, machines []string, cause targeting.Suspicion, lead time.Duration,
	report func(string, targeting.Ruling),
) {
	canAsk := m.canAsk(m.expand(e))
	var wg sync.WaitGroup
	defer wg.Wait()
	m.disputes.mu.Lock()
	defer m.disputes.mu.Unlock()

	var leaving, others []*inquiry
	record := m.disputes.findOrAddLocked(e)
	for _, machine := range machines {
		d := &dispute{isIncluded: true} // without a question, no later inquiry could correct a ruling
		if canAsk {
			d = m.disputes.findOrAddMachineLocked(record, machine)
		}
		if ruling := d.ruling; cause == targeting.FoundByMatch && d.isReusable(lead) {
			wg.Go(func() { report(machine, ruling) })
			continue
		}
		if cause != targeting.FoundByMatch || d.pending == nil {
			d.pending = &inquiry{machine: machine, cause: cause, dispute: d, done: make(chan struct{})}
			d.pending.isAskedOnce = cause == targeting.FoundByMatch && d.caches.has(no) && !d.caches.has(yes)
			if d.pending.isAskedOnce {
				leaving = append(leaving, d.pending)
			} else {
				others = append(others, d.pending)
			}
		}
		q := d.pending
		wg.Go(func() {
			if <-q.done; ctx.Err() == nil {
				report(machine, q.ruling)
			}
		})
	}
	wg.Go(func() { m.inquire(ctx, e, leaving) })
	wg.Go(func() { m.inquire(ctx, e, others) })
}
