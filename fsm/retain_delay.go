package fsm

import (
	"math"

	"github.com/syscollective/saltpeter"
)

// Since Rules5, a lowered limit deletes nothing for history_delay, so that a mistake can be taken back. Until then, the
// earlier limits stay in force.

// retentionLimits are all limits that delete history.
type retentionLimits struct {
	AgeMillis int64 `cbor:"1,keyasint,omitempty"`
	Runs      int   `cbor:"2,keyasint,omitempty"`
	Targets   int   `cbor:"3,keyasint,omitempty"`
	Output    int64 `cbor:"4,keyasint,omitempty"`
	ByDisk    bool  `cbor:"5,keyasint,omitempty"` // large disks raise Output
	Feed      int64 `cbor:"6,keyasint,omitempty"`
}

// delayedLimits are earlier limits that are still in force.
type delayedLimits struct {
	Limits      retentionLimits `cbor:"1,keyasint"`
	SinceMillis int64           `cbor:"2,keyasint"` // when a limit was last lowered
}

// atLeast returns the higher of each limit.
func (l retentionLimits) atLeast(o retentionLimits) retentionLimits {
	return retentionLimits{
		AgeMillis: max(l.AgeMillis, o.AgeMillis), Runs: max(l.Runs, o.Runs), Targets: max(l.Targets, o.Targets),
		Output: max(l.Output, o.Output), ByDisk: l.ByDisk || o.ByDisk, Feed: max(l.Feed, o.Feed),
	}
}

// isLowerThan reports whether any limit is lower than the other's.
func (l retentionLimits) isLowerThan(o retentionLimits) bool { return l.atLeast(o) != l }

// limitsOf returns the limits that settings ask for. Since Rules4 all nodes pack their history, and the limits that no
// file sets keep a month.
func (s *state) limitsOf(set saltpeter.Settings) retentionLimits {
	byDisk := false
	if s.follows(CodeRules4) {
		set = set.KeepingAMonth()
		byDisk = set.OutputTotal == saltpeter.DefaultSettings().OutputTotal && !set.Sets("output_total")
	}
	return retentionLimits{
		AgeMillis: set.HistoryAge.Milliseconds(), Runs: set.HistoryRuns, Targets: set.HistoryTargets,
		Output: set.OutputTotal, ByDisk: byDisk, Feed: set.FeedTotal,
	}
}

// changeLimits is called after the settings have changed. It delays what has become lower.
func (a *applier) changeLimits(old saltpeter.Settings) {
	s := a.s
	if s.follows(CodeRules5) {
		before, now := s.limitsOf(old), s.limitsOf(s.revision.Settings)
		switch {
		case now.isLowerThan(before) && s.runs.Len() > 0:
			s.Delayed = delayedLimits{s.activeLimits, a.env.Millis}
		case !now.isLowerThan(s.Delayed.Limits):
			s.Delayed = delayedLimits{}
		}
		if now.Targets > before.Targets {
			s.Early = 0 // the warning that asks for this has been heeded
		}
	}
	s.setLimits()
}

// delayAfterRestore keeps the runs of a restored backup for history_delay, however old they are.
func (a *applier) delayAfterRestore() {
	if s := a.s; s.follows(CodeRules5) {
		s.Delayed = delayedLimits{s.activeLimits, a.env.Millis}
		s.Delayed.Limits.AgeMillis = math.MaxInt64 / 2
		s.setLimits()
	}
}

// delayEnds returns when the lowered limits come into force, in ms, or 0 if none is waiting.
func (s *state) delayEnds() int64 {
	if s.Delayed.SinceMillis == 0 {
		return 0
	}
	return s.Delayed.SinceMillis + s.revision.Settings.DeletionDelay().Milliseconds()
}

// endDelay puts the lowered limits in force if their time has come.
func (s *state) endDelay(now int64) {
	if ends := s.delayEnds(); ends != 0 && now >= ends {
		s.Delayed = delayedLimits{}
		s.setLimits()
		s.noteOverfull()
	}
}

// DelayEnds returns when lowered limits of history come into force, in ms, or 0 if none is waiting.
func (v *View) DelayEnds() int64 { return v.s.delayEnds() }

// ActiveTotals returns output_total and feed_total. While a lower value is delayed, that is the earlier one.
func (v *View) ActiveTotals() (output, feed int64) {
	return v.s.activeLimits.Output, v.s.activeLimits.Feed
}

// DiskLimit is how the nodes' disks limit the stored output. The leader works it out, and Retain records it.
type DiskLimit struct {
	Bytes int64 `cbor:"1,keyasint,omitempty" since:"-"` // the limit in force
	// Node names the node whose disk keeps Bytes below output_total, if output is deleted for it.
	Node string `cbor:"2,keyasint,omitempty" since:"-"`
	// Allows is set if that disk doesn't even allow what is stored. Bytes then stays where it was.
	Allows int64 `cbor:"3,keyasint,omitempty" since:"-"`
	// LowerTo is set if that is true of most nodes. It replaces Bytes history_delay after SinceMillis.
	LowerTo     int64 `cbor:"4,keyasint,omitempty" since:"-"`
	SinceMillis int64 `cbor:"5,keyasint,omitempty" since:"-"`
}

// differsFrom reports whether the difference is worth a log entry. Free space changes all the time.
func (d DiskLimit) differsFrom(o DiskLimit) bool {
	far := func(a, b int64) bool { return max(a, b)-min(a, b) > max(a, b)/10 }
	return d.Node != o.Node || d.SinceMillis != o.SinceMillis ||
		far(d.Bytes, o.Bytes) || far(d.Allows, o.Allows) || far(d.LowerTo, o.LowerTo)
}

// DiskLimit returns what the last round of retention recorded.
func (v *View) DiskLimit() DiskLimit { return v.s.Disk }
