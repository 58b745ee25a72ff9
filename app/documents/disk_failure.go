package documents

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/sinks"
)

// lastMessageTimeout limits how long a node whose disk has failed delays its exit to say so.
const lastMessageTimeout = 5 * time.Second

// DiskFailureReporter notifies the cluster's channels when this node stops because it can't write. Nothing can be
// committed then, and the other nodes' disks may be just as full, so it sends the message directly. All fields are
// required.
type DiskFailureReporter struct {
	Forwarder *EventForwarder
	// IsWorking reports whether the node has a leader, and room on its disk.
	IsWorking func() bool
	// File exists from the message until its recovery, so that a node which keeps restarting sends only one. It is
	// empty, because a full disk still has room for that.
	File string
}

// Report says that the node stops because of cause, unless it has not recovered since the last time.
func (r *DiskFailureReporter) Report(ctx context.Context, cause error) {
	if _, err := os.Stat(r.File); err == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastMessageTimeout)
	defer cancel()
	text := fmt.Sprintf("Node %s has stopped, because its disk is full or has failed: %v", r.Forwarder.Node, cause)
	if r.send(ctx, saltpeter.EventAlertRaised, time.Now(), text) {
		_ = os.WriteFile(r.File, nil, 0o600) // if even that fails, the node can't start again either
	}
}

// ReportRecovery ends the alert of an earlier Report, once the node has worked for a while.
func (r *DiskFailureReporter) ReportRecovery(ctx context.Context) error {
	info, err := os.Stat(r.File)
	if err != nil {
		return nil //nolint:nilerr // there is no alert
	}
	workingSince := time.Now()
	for sleep.For(ctx, leaderPollInterval) {
		if !r.IsWorking() {
			workingSince = time.Now()
		}
		hasRecovered := time.Since(workingSince) >= outageDelay
		if hasRecovered && r.send(ctx, saltpeter.EventAlertEnded, info.ModTime(), "") {
			_ = os.Remove(r.File) // at worst, the next start repeats the recovery
			break
		}
	}
	return nil
}

// send delivers an event to each of the cluster's channels. It reports whether any has received it.
func (r *DiskFailureReporter) send(
	ctx context.Context, eventType saltpeter.EventType, since time.Time, text string,
) bool {
	w := r.Forwarder
	settings := w.State.View().Settings()
	records := []sinks.Record{w.newNodeRecord(saltpeter.AlertStopped, eventType, since, time.Now(), text)}
	received := make([]bool, len(settings.Notify))
	var deliveries sync.WaitGroup
	for i, name := range settings.Notify {
		if channel, reporter := w.openDirectChannel(settings, name); channel != nil {
			deliveries.Go(func() { received[i] = channel.Bring(ctx, records, reporter) == nil })
		}
	}
	deliveries.Wait()
	return slices.Contains(received, true)
}
