package model

import (
	"fmt"
	"strings"
)

// Skip records consecutive scheduled times (ticks) of one job that were skipped for the same reason.
type Skip struct {
	_      struct{} `cbor:",toarray"`
	Reason SkipReason
	First  int64 // first skipped tick, in Unix seconds
	Last   int64 // last skipped tick, in Unix seconds
	Count  uint64
	// Detail describes the cause. For an overlap it names the active run, and possibly a machine on which that run is
	// active. Otherwise it may describe the maintenance window or pause.
	Detail string
	// BlockingRun is the ID of the active run that caused an overlap. Older records lack it, so use
	// [Skip.BlockingRunID]. Snapshots store this field and PlannedStart separately from the Skip.
	BlockingRun string `cbor:"-"`
	// PlannedStart is the ID of the planned start that was skipped. It is empty for other kinds of start.
	PlannedStart string `cbor:"-"`
}

// BlockingRunID returns the ID of the earlier run that was still active when the start was skipped. It is meaningful
// only if the skip's reason is [SkipOverlap].
func (s *Skip) BlockingRunID() string {
	if s.BlockingRun != "" {
		return s.BlockingRun
	}

	// Records from before fsm.Rules5 have the ID only in Detail. That text has the form "ID on MACHINE goes on; ...",
	// where both parts after the ID are optional.
	run, _, _ := strings.Cut(s.Detail, " goes on")
	run, _, _ = strings.CutLast(run, " on ")
	return run
}

// SkipReason is the reason why a job was not run at a scheduled time (tick).
type SkipReason uint8

// The reasons for skipping a tick. Their values are stored in snapshots and log entries, so add new reasons only at the
// end.
const (
	// SkipMaintenance means that a maintenance window covered the job.
	SkipMaintenance SkipReason = iota + 1
	// SkipOverlap means that an earlier run of the job was still active.
	SkipOverlap
	// SkipPaused means that the job was paused.
	SkipPaused
	// SkipMissed means that the cluster missed the scheduled time by more than the job's misfire_grace setting allows.
	SkipMissed
	// SkipNoLauncher means that the cluster could not start commands, because no launcher (such as Salt) was
	// configured.
	SkipNoLauncher
	// SkipShadow means that another scheduler still runs the job. This cluster only records when the job was due.
	SkipShadow
	// SkipChanged means that a change to the job prevented the start. There are two cases:
	//
	//   - The job was deleted or rescheduled while all nodes were down.
	//   - An edit of the job prevented a [PlannedStart].
	SkipChanged
	// SkipOverload means that the nodes had too much work to start the earlier runs of a job that may overlap.
	SkipOverload
	// SkipRecovered means that the start was due before a recovery, and the recovered node has no record of it.
	SkipRecovered
)

var skipReasonNames = [...]string{
	SkipMaintenance: "maintenance",
	SkipOverlap:     "overlap",
	SkipPaused:      "paused",
	SkipMissed:      "missed",
	SkipNoLauncher:  "no-launcher",
	SkipShadow:      "shadow",
	SkipChanged:     "changed",
	SkipOverload:    "overload",
	SkipRecovered:   "recovered",
}

// String returns the reason's name as used in messages, the API and the manual.
func (r SkipReason) String() string {
	if r > 0 && int(r) < len(skipReasonNames) {
		return skipReasonNames[r]
	}
	return fmt.Sprintf("reason %d", uint8(r))
}
