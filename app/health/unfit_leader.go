package health

import (
	"context"
	"log/slog"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

const (
	// slowWriteMillis is the time for one write to the log above which a disk counts as slow. A command waits for
	// several such writes before it starts.
	slowWriteMillis = 300
	// fitnessCheckInterval is how often a leader checks whether another node should lead.
	fitnessCheckInterval = 3 * time.Second
)

// TransferIfUnfit transfers leadership once this node's disk is slow, or at once if it avoids leading. It needs a
// voter that is better suited. writeTime returns how long this node's writes take. The call returns when ctx ends.
func (v Voters) TransferIfUnfit(
	ctx context.Context, avoidsLeading bool, writeTime func() time.Duration, log *slog.Logger,
) error {
	for sleep.UntilNextPoll(ctx, fitnessCheckInterval) {
		isSlow := isDiskSlow(writeTime(), func() time.Duration { return measureCPUWait(ctx) })
		if !isSlow && !avoidsLeading {
			continue
		}

		// The successor's disk must be clearly faster, or two similar nodes would take turns.
		successor := v.pickNextLeader(ctx, func(host *HostReport) bool {
			return !host.Behind && host.WriteMillis < slowWriteMillis/2 && (isSlow || !host.AvoidsLeading)
		})
		if successor != "" && v.transferTo(ctx, successor) == nil {
			log.Warn("leadership transferred", "node", v.Roster.NameOf(successor), "slow_disk", isSlow)
			<-ctx.Done() // the cluster cancels ctx after a transfer
		}
	}
	return nil
}

// isDiskSlow reports whether writes take too long even without their waits for the CPU. A leader that is only busy must
// stay, because the work would move to its successor.
func isDiskSlow(writeTime time.Duration, cpuWait func() time.Duration) bool {
	return writeTime.Milliseconds() > slowWriteMillis && (writeTime-cpuWait()).Milliseconds() > slowWriteMillis
}

// measureCPUWait returns how long a goroutine waits for the CPU if it blocks about as often as a write to the log.
func measureCPUWait(ctx context.Context) (total time.Duration) {
	const blocks, pause = 10, 5 * time.Millisecond
	for range blocks {
		total += sleep.MeasureCPUWait(ctx, pause)
	}
	return total
}
