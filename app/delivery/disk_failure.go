package delivery

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"os"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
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
	// MarkerPrefix, followed by a channel's name, exists from the message to that channel until its recovery. So a node
	// that keeps restarting sends only one. It is empty, because a full disk still has room for that.
	MarkerPrefix string
}

// Report says that the node stops because of cause, to each channel that doesn't know since the last recovery.
func (r *DiskFailureReporter) Report(ctx context.Context, cause error) {
	ctx, cancel := context.WithTimeout(ctx, lastMessageTimeout)
	defer cancel()
	text := fmt.Sprintf("Node %s has stopped, because of its disk or its data: %v", r.Forwarder.NodeName, cause)

	var deliveries sync.WaitGroup
	defer deliveries.Wait()
	for _, channel := range r.Forwarder.State.View().Settings().Notify {
		deliveries.Go(func() {
			_, err := os.Stat(r.markerOf(channel))
			if err != nil && r.send(ctx, channel, r.newRecord(model.EventAlertRaised, time.Now(), text)) {
				_ = os.WriteFile(r.markerOf(channel), nil, 0o600) // if even that fails, the node can't start again
			}
		})
	}
}

func (r *DiskFailureReporter) markerOf(channel string) string {
	return r.MarkerPrefix + "-" + url.PathEscape(channel)
}

// ReportRecovery ends the alerts of an earlier Report, once the node has worked for a while.
func (r *DiskFailureReporter) ReportRecovery(ctx context.Context) error {
	for workingSince := time.Now(); time.Since(workingSince) < outageDelay; {
		if !sleep.For(ctx, leaderPollInterval) {
			return nil
		}
		if !r.IsWorking() {
			workingSince = time.Now()
		}
	}

	var deliveries sync.WaitGroup
	defer deliveries.Wait()
	for _, channel := range r.Forwarder.State.View().Settings().Channels {
		deliveries.Go(func() {
			info, err := os.Stat(r.markerOf(channel.Name))
			if err == nil && r.send(ctx, channel.Name, r.newRecord(model.EventAlertEnded, info.ModTime(), "")) {
				_ = os.Remove(r.markerOf(channel.Name)) // at worst, the next start repeats the recovery
			}
		})
	}
	return nil
}

// ReportRemovals ends the alert of each node that is removed while it is down, because its own record of that alert is
// gone with it. members returns the IDs and names of the members, and mustReport says whether one of them is down while
// this node leads.
func (r *DiskFailureReporter) ReportRemovals(
	ctx context.Context, members func() map[string]string, mustReport func(id string) bool,
) error {
	var deliveries sync.WaitGroup
	defer deliveries.Wait()
	var down map[string]string
	for sleep.For(ctx, leaderPollInterval) {
		current := members()
		for id, name := range down {
			if _, isMember := current[id]; isMember {
				continue
			}
			text := "Node " + name + ", which had stopped, is no longer a member of the cluster"
			record := r.newRecord(model.EventAlertEnded, time.Now(), text)
			record.Event.Name = name
			record.Encoded = append(record.Encoded, id...)
			for _, channel := range r.Forwarder.State.View().Settings().Notify {
				deliveries.Go(func() { r.send(ctx, channel, record) })
			}
		}
		maps.DeleteFunc(current, func(id, _ string) bool { return !mustReport(id) })
		down = current
	}
	return nil
}

func (r *DiskFailureReporter) newRecord(eventType model.EventType, since time.Time, text string) sinks.Record {
	return r.Forwarder.newNodeRecord(model.AlertStopped, eventType, since, time.Now(), text)
}

// send delivers an event to a channel, which retries until ctx is done. It reports whether the channel has it.
func (r *DiskFailureReporter) send(ctx context.Context, name string, record sinks.Record) bool {
	w := r.Forwarder
	channel, reporter := w.openDirectChannel(w.State.View().Settings(), name)
	return channel != nil && channel.Deliver(ctx, []sinks.Record{record}, reporter) == nil
}
