package fsm

import (
	"math"

	"github.com/syscollective/saltpeter/internal/model"
)

// Lowering a limit such as history_age deletes history for good. A lowered limit therefore takes effect only after the
// time in the history_delay setting, so that a mistake can still be undone. Until then, the previous limits stay
// active. The state keeps them in DelayedLimits.
//
// The limits in effect are in activeLimits. updateHistoryLimits sets each one to the configured or the delayed value,
// whichever is higher.

// retentionLimits holds all the limits that cause history to be deleted. Each number comes from the setting that is
// named next to it.
type retentionLimits struct {
	AgeMillis int64 `cbor:"1,keyasint,omitempty"` // history_age
	Runs      int   `cbor:"2,keyasint,omitempty"` // history_runs
	Targets   int   `cbor:"3,keyasint,omitempty"` // history_targets
	Output    int64 `cbor:"4,keyasint,omitempty"` // output_total
	// ByDisk is true if the output limit may grow beyond Output on large disks.
	ByDisk bool  `cbor:"5,keyasint,omitempty"`
	Feed   int64 `cbor:"6,keyasint,omitempty"` // feed_total
}

// previousRetentionLimits holds the old history limits after a user lowers one of them. The old limits stay in effect
// until history_delay has passed.
type previousRetentionLimits struct {
	Limits      retentionLimits `cbor:"1,keyasint"`
	SinceMillis int64           `cbor:"2,keyasint"` // when a limit was last lowered
}

// fieldwiseMax combines two sets of limits by taking the larger value of each field.
func (l retentionLimits) fieldwiseMax(other retentionLimits) retentionLimits {
	return retentionLimits{
		AgeMillis: max(l.AgeMillis, other.AgeMillis),
		Runs:      max(l.Runs, other.Runs),
		Targets:   max(l.Targets, other.Targets),
		Output:    max(l.Output, other.Output),
		ByDisk:    l.ByDisk || other.ByDisk,
		Feed:      max(l.Feed, other.Feed),
	}
}

// isLowerThan reports whether any limit in l is lower than its value in other.
func (l retentionLimits) isLowerThan(other retentionLimits) bool { return l.fieldwiseMax(other) != l }

// retentionLimitsOf returns the history limits that the settings specify.
func (s *state) retentionLimitsOf(settings model.Settings) retentionLimits {
	// By default, a month of runs is kept, and the output limit grows with the disks. Clusters that haven't activated
	// Rules4 have lower, fixed defaults.
	byDisk := false
	if s.rulesActive(keepsMonthOfHistory) {
		settings = settings.WithMonthOfHistory()
		byDisk = settings.OutputTotal == model.DefaultSettings().OutputTotal && !settings.IsSet("output_total")
	}
	return retentionLimits{
		AgeMillis: settings.HistoryAge.Milliseconds(),
		Runs:      settings.HistoryRuns,
		Targets:   settings.HistoryTargets,
		Output:    settings.OutputTotal,
		ByDisk:    byDisk,
		Feed:      settings.FeedTotal,
	}
}

// applyHistoryLimitChange updates the history limits after the settings have changed. A lowered limit takes effect only
// after history_delay.
func (a *applier) applyHistoryLimitChange(old model.Settings) {
	s := a.s
	// Clusters that haven't activated Rules5 apply all limits at once.
	if !s.rulesActive(delaysDeletion) {
		s.updateHistoryLimits()
		return
	}

	oldLimits := s.retentionLimitsOf(old)
	newLimits := s.retentionLimitsOf(s.revision.Settings)
	switch {
	case newLimits.isLowerThan(oldLimits) && s.runs.Len() > 0:
		// Start the delay, or restart it.
		s.DelayedLimits = previousRetentionLimits{Limits: s.activeLimits, SinceMillis: a.env.Millis}
	case !newLimits.isLowerThan(s.DelayedLimits.Limits):
		// The limits are back at their previous values or higher, so there is nothing left to delay.
		s.DelayedLimits = previousRetentionLimits{}
	}

	// DroppedEarly causes a warning that asks users to raise history_targets. Clear it once they have.
	if newLimits.Targets > oldLimits.Targets {
		s.DroppedEarly = 0
	}
	s.updateHistoryLimits()
}

// delayDeletionAfterRestore suspends the age limit on runs after a backup is restored, so that the old runs aren't
// deleted right away. The history_delay setting says for how long.
func (a *applier) delayDeletionAfterRestore() {
	s := a.s
	// Clusters that haven't activated Rules5 have no delay.
	if !s.rulesActive(delaysDeletion) {
		return
	}

	const unlimitedAgeMillis = math.MaxInt64 / 2 // halved so that calculations with it can't overflow
	limits := s.activeLimits
	limits.AgeMillis = unlimitedAgeMillis
	s.DelayedLimits = previousRetentionLimits{Limits: limits, SinceMillis: a.env.Millis}
	s.updateHistoryLimits()
}

// deletionDelayEndMillis returns the time at which a lowered history limit will take effect, in Unix milliseconds. It
// returns 0 if no lowered limit is pending.
func (s *state) deletionDelayEndMillis() int64 {
	if s.DelayedLimits.SinceMillis == 0 {
		return 0
	}
	return s.DelayedLimits.SinceMillis + s.revision.Settings.DeletionDelay().Milliseconds()
}

// endDeletionDelayIfDue applies new, lower limits on the history once their grace period is over. The history_delay
// setting is the length of that period.
func (s *state) endDeletionDelayIfDue(nowMillis int64) {
	endMillis := s.deletionDelayEndMillis()
	if endMillis == 0 || nowMillis < endMillis {
		return
	}
	s.DelayedLimits = previousRetentionLimits{}
	s.updateHistoryLimits()
	s.markJobsOverRunLimit()
}

// DeletionDelayEndMillis returns the time at which a lowered history limit will take effect, in Unix milliseconds. It
// returns 0 if no lowered limit is pending.
func (v *View) DeletionDelayEndMillis() int64 { return v.s.deletionDelayEndMillis() }

// OutputAndFeedLimits returns the size limits that currently apply to stored output and to the change feed, in bytes.
// They come from the output_total and feed_total settings. When a user lowers a limit, the change takes effect only
// after history_delay.
func (v *View) OutputAndFeedLimits() (output, feed int64) {
	return v.s.activeLimits.Output, v.s.activeLimits.Feed
}
