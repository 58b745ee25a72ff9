package saltclient

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// If a minion and the masters through which it answers disagree about a job's targets, those masters compile its data
// again. If all copies then match, it runs. If all those masters refuse it, it leaves. Any other disagreement fails the
// run. A master without usable data has no say.

const (
	// rereadPause lets a refresh that is under way finish, before the copies are read a second time.
	rereadPause = time.Second
	// A dispute whose copies haven't changed gets no further renewal for renewalPause, or for failedRenewalPause if
	// the last one failed.
	renewalPause       = time.Hour
	failedRenewalPause = 10 * time.Minute
)

var (
	mayStart = targeting.Ruling{State: model.Launched}
	hasLeft  = targeting.Ruling{State: model.Unmatched, Text: "it no longer matches the targets"}
)

// inquiry is one attempt to make a ruling on one machine.
type inquiry struct {
	machine string
	cause   targeting.Suspicion
	dispute *dispute
	// isAskedOnce is true until the first answer of a machine that all masters refuse. That is how most roles end, so
	// its minion gets only one call. It then doesn't show all its masters.
	isAskedOnce bool

	copies  copies
	renewal renewal // zero before it

	done   chan struct{} // closed once ruling is set
	ruling targeting.Ruling
}

// inquire ends each of the inquiries. They must have the same values for cause and isAskedOnce.
func (m *Masters) inquire(ctx context.Context, e TargetExpression, inquiries []*inquiry) {
	startedAt := time.Now()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, q := range m.endUndisputed(ctx, e, inquiries) {
		wg.Go(func() {
			if hasLookupFailed := q.copies.cachesOfItsMasters().has(unknown); !hasLookupFailed {
				q.renewal = m.renewCaches(ctx, q.machine, slices.Collect(maps.Keys(q.copies.minion)), startedAt)
			}
			if len(m.endUndisputed(ctx, e, []*inquiry{q})) > 0 {
				m.disputes.mu.Lock()
				defer m.disputes.mu.Unlock()
				q.endLocked(ctx, q.failure())
			}
		})
	}
}

// endUndisputed reads the copies up to twice, and ends the inquiries that they decide. It returns the others.
// Only the second reading waits for silent minions, so that they delay no other.
func (m *Masters) endUndisputed(ctx context.Context, e TargetExpression, open []*inquiry) []*inquiry {
	e = m.expand(e)
	canAsk := m.canAsk(e)
	for reading := 0; reading < 2 && len(open) > 0; reading++ {
		enough := 1
		if reading > 0 {
			sleep.For(ctx, rereadPause)
			enough = len(open)
		}
		hasWaitedForAll := m.readCopies(ctx, e, open, enough) == 0 || reading > 0

		m.disputes.mu.Lock()
		open = slices.DeleteFunc(open, func(q *inquiry) bool {
			ruling, ok := q.ruleOnSilenceLocked(canAsk), hasWaitedForAll
			if len(q.copies.minion) > 0 {
				ruling, ok = q.ruleOnAnswersLocked(m.disputes.renewals[q.machine])
			}
			if ok {
				q.endLocked(ctx, ruling)
			}
			q.isAskedOnce = false
			return ok
		})
		m.disputes.mu.Unlock()
	}
	return open
}

// ruleOnAnswersLocked returns false while the machine is disputed. A minion says yes if any of its pillars does.
func (q *inquiry) ruleOnAnswersLocked(last renewal) (targeting.Ruling, bool) {
	claims := q.copies.minion.has(yes)
	caches := q.copies.cachesOfItsMasters()
	// Before Salt 3008, a renewal that meets a broken pillar destroys the cache that had the role.
	awaitsRepair := last.outcome == pillarIsBroken && len(caches) == 0
	d := q.dispute
	switch {
	case caches.has(unknown), claims && q.isAskedOnce:
	case claims && !caches.has(no):
		return mayStart, true
	case !caches.has(yes) && !awaitsRepair && (!claims || q.renewal.outcome == renewed):
		return hasLeft, true
	}

	isUnchanged := maps.Equal(q.copies.caches, d.ruledOn.caches) && claims == d.ruledOn.minion.has(yes)
	return d.ruling, isUnchanged && d.ruling.State != model.Launched && time.Now().Before(d.nextRenewalAt)
}

// ruleOnSilenceLocked decides about a machine whose minion hasn't answered, or can't be asked.
func (q *inquiry) ruleOnSilenceLocked(canAsk bool) targeting.Ruling {
	caches, d := q.copies.caches, q.dispute
	isRefused := caches.has(no) && !caches.has(yes)
	switch q.cause {
	case targeting.Declined:
		if isRefused || (!canAsk && len(caches) == 0) {
			return hasLeft
		}
		return q.failure()
	case targeting.Reloaded:
		if isRefused {
			return hasLeft
		} else if !canAsk {
			return mayStart
		}
		text := q.machine + " has reloaded its data during the splay, and doesn't say whether it still matches"
		return targeting.Ruling{State: model.NotStarted, Text: text, IsSilent: true}
	}

	switch {
	case q.keepsEarlierAnswerLocked():
		return targeting.Ruling{State: d.ruling.State, Text: d.ruling.Text, IsSilent: true}
	case !d.isIncluded:
		return targeting.Ruling{State: model.Unmatched, Text: hasLeft.Text, IsSilent: true}
	case caches.has(yes) && caches.has(no):
		text := "on whether it matches the targets, " + caches.String()
		return targeting.Ruling{State: model.Launched, Text: text, IsSilent: true, IsGuess: true}
	default:
		return targeting.Ruling{State: model.Launched, IsSilent: true}
	}
}

// keepsEarlierAnswerLocked reports whether the minion is silent, but has answered before, and no master has changed its
// answer since.
func (q *inquiry) keepsEarlierAnswerLocked() bool {
	earlier := q.dispute.ruledOn
	return q.cause == targeting.FoundByMatch && len(q.copies.minion) == 0 && len(earlier.minion) > 0 &&
		!q.copies.caches.contradicts(earlier.caches)
}

// failure says who says what, and gives the cure.
func (q *inquiry) failure() targeting.Ruling {
	answer, caches := no, q.copies.caches
	if q.copies.minion.has(yes) {
		answer = yes
	}
	if len(q.copies.minion) > 0 {
		caches = q.copies.cachesOfItsMasters()
	}

	// A refresh of this machine alone could leave the role with two holders.
	cure := "run saltutil.refresh_pillar on the role's old and new holders"
	switch {
	case q.renewal.outcome == pillarIsBroken:
		cure = "its pillar has errors; repair it, and " + cure
	case caches.has(yes) && caches.has(no):
		cure = "give the masters the same pillar sources, and " + cure
	}
	text := "Salt disagrees on whether " + q.machine + " matches the targets: its minion says " + answer.String()
	if len(caches) > 0 {
		text += ", " + caches.String()
	}
	return targeting.Ruling{State: model.NotStarted, Text: text + "; " + cure}
}

// endLocked remembers the ruling, unless the inquiry was cut short.
func (q *inquiry) endLocked(ctx context.Context, ruling targeting.Ruling) {
	defer close(q.done)
	q.ruling = ruling
	d := q.dispute
	if d.pending == q {
		d.pending = nil
	}
	if ctx.Err() != nil {
		return
	}

	d.caches = q.copies.caches
	if !q.keepsEarlierAnswerLocked() {
		d.ruling = ruling
		d.ruledOn = q.copies
	}
	d.validOn = q.copies.caches
	d.validUntil = time.Now().Add(rulingLifetime)
	if ruling.IsSilent {
		d.validUntil = time.Now().Add(silentRulingLifetime)
	}
	switch {
	case q.renewal.endedAt.IsZero():
	case q.renewal.outcome == renewed:
		d.nextRenewalAt = time.Now().Add(renewalPause)
	default:
		d.nextRenewalAt = time.Now().Add(failedRenewalPause)
	}
}
