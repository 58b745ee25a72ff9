package sim

import (
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// These events count the outcomes of acknowledged planned starts.
const (
	eventPlannedRan      = "planned-ran"
	eventPlannedSkipped  = "planned-skipped"
	eventPlannedCanceled = "planned-canceled"
)

// plannedByMarker follows the ID of a planned start in the detail of its skip.
const plannedByMarker = " was planned by "

// checkPlannedStarts checks that each planned start has at most one run (G1). If it was acknowledged, it must have
// exactly one outcome: a run, a recorded skip or a cancellation (G2).
func (w *world) checkPlannedStarts(log []*committedEntry, view *fsm.View) {
	w.operator.mu.Lock()
	defer w.operator.mu.Unlock()
	for _, p := range w.operator.plannedStarts {
		runIDs := w.checkRunsOfPlannedStart(p, log, view)
		if p.id == "" {
			continue
		}
		skips := w.checkSkipsOfPlannedStart(p, view)
		stored, isStored := view.PlannedStart(p.id)
		wasCanceled := slices.ContainsFunc(log,
			matchCommand(func(c *fsm.CancelPlannedStart) bool { return c.ID == p.id }))
		switch {
		case slices.Equal(runIDs, []string{p.id}) && skips == 0 && !isStored && !wasCanceled:
			w.history.countEvent(eventPlannedRan)
		case len(runIDs) == 0 && skips == 1 && stored.State == model.StartSkipped && !wasCanceled:
			w.history.countEvent(eventPlannedSkipped)
		case len(runIDs) == 0 && skips == 0 && stored.State == model.StartCanceled && wasCanceled:
			// docs/schedules.md: "spctl jobs planned lists the planned runs, and spctl kill ID cancels one."
			w.history.countEvent(eventPlannedCanceled)
		default:
			w.history.failf("G2", "planned start %s has the runs %v, %d skips and the state %q; canceled: %t",
				p.id, runIDs, skips, stored.State, wasCanceled)
		}
		if p.canceled && len(runIDs) > 0 {
			w.history.failf("G2", "planned start %s has a run, although its cancellation was acknowledged", p.id)
		}
	}
}

// checkRunsOfPlannedStart checks that p has at most one run, which was not created early. It returns the runs' IDs.
func (w *world) checkRunsOfPlannedStart(p *plannedStart, log []*committedEntry, view *fsm.View) (ids []string) {
	view.Runs(0, func(r *model.Run) bool {
		if r.IdempotencyKey != p.key {
			return true
		}
		ids = append(ids, r.ID)
		if r.ClaimedMillis < p.at.UnixMilli() {
			w.history.failf("G2", "%s was created %s early", r.ID, p.at.Sub(time.UnixMilli(r.ClaimedMillis)))
		}
		return true
	})
	if len(ids) > 1 {
		w.history.failf("G1", "%s has the runs %v", p.key, ids)
	}
	// Also compare the real time, unless clocks jump.
	// docs/promises.md: "With a wrong clock on the leader, starts can be early, late or missed."
	for _, entry := range log {
		createsRun := slices.ContainsFunc(entry.deferredRuns, func(r model.Run) bool {
			return r.IdempotencyKey == p.key
		})
		if early := p.at.Sub(entry.appliedAt); createsRun && early > w.plan.maxClockOffset && !w.plan.clocksJump {
			w.history.failf("G2", "the run of %s was committed %s early", p.key, early)
		}
	}
	return ids
}

// checkSkipsOfPlannedStart checks that p was not skipped before its time, or as missed within misfire_grace. It returns
// the number of skips that name p.
func (w *world) checkSkipsOfPlannedStart(p *plannedStart, view *fsm.View) (count uint64) {
	for _, skip := range view.Skips(p.job) {
		if !strings.Contains(skip.Detail, " "+p.id+plannedByMarker) {
			continue
		}
		count += skip.Count
		earliest := p.at
		if status, ok := view.Job(p.job); ok && skip.Reason == model.SkipMissed {
			earliest = p.at.Add(status.Job.MisfireGrace)
		}
		stored, _ := view.PlannedStart(p.id)
		if skip.First < p.at.Unix() || stored.EndedMillis < earliest.UnixMilli() {
			w.history.failf("G2", "planned start %s was skipped too early, at %d: %+v", p.id, stored.EndedMillis, skip)
		}
	}
	return count
}
