package scheduler

import (
	"context"

	"github.com/syscollective/saltpeter"
)

// Summoner is the former name of [Prestarter].
//
// Deprecated: Use [Prestarter].
type Summoner = Prestarter

// Gatherer is the former name of [BatchLauncher].
//
// Deprecated: Use [BatchLauncher].
type Gatherer = BatchLauncher

// PingTeller is the former name of [StreamingPinger].
//
// Deprecated: Use [StreamingPinger].
type PingTeller = StreamingPinger

// Informer is the former name of [LaunchErrorSource].
//
// Deprecated: Use [LaunchErrorSource].
type Informer = LaunchErrorSource

// Unknown is the former name of [UnknownMachinesError].
//
// Deprecated: Use [UnknownMachinesError].
type Unknown = UnknownMachinesError

// Candidate is the former name of [PendingConfig].
//
// Deprecated: Use [PendingConfig].
type Candidate = PendingConfig

// ErrClockApart is the former name of [ErrClockSkew].
//
// Deprecated: Use [ErrClockSkew].
var ErrClockApart = ErrClockSkew

// Waiters is the former name of [StandbyWrappers].
//
// Deprecated: Use [StandbyWrappers].
type Waiters = StandbyWrappers

// Came is the former name of [Scheduler.WrapperConnected].
//
// Deprecated: Use [Scheduler.WrapperConnected].
func (s *Scheduler) Came(info saltpeter.WrapperInfo) {
	s.WrapperConnected(info)
}

// Awaited is the former name of [Scheduler.StandbysConnected].
//
// Deprecated: Use [Scheduler.StandbysConnected].
func (s *Scheduler) Awaited(machines []string) {
	s.StandbysConnected(machines)
}

// Replace is the former name of [Scheduler.ApplyConfigBeforeLead].
//
// Deprecated: Use [Scheduler.ApplyConfigBeforeLead].
func (s *Scheduler) Replace(
	ctx context.Context, term uint64, candidate PendingConfig, newSchedule func(job string) (saltpeter.Schedule, bool),
) error {
	return s.ApplyConfigBeforeLead(ctx, term, candidate, newSchedule)
}

// Clocks is the former name of [ClockComparer].
//
// Deprecated: Use [ClockComparer].
type Clocks = ClockComparer

// Changed is the former name of [Scheduler.NotifyStateChanged].
//
// Deprecated: Use [Scheduler.NotifyStateChanged].
func (s *Scheduler) Changed(runs []uint64, jobsChanged bool) {
	s.NotifyStateChanged(runs, jobsChanged)
}
