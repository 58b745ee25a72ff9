package app

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/syscollective/saltpeter/cluster"
)

const (
	// statusInterval is how often the node reports its status to systemd, unless the watchdog requires a shorter
	// interval.
	statusInterval = 5 * time.Second
	// progressTimeout is how long this node may go without hearing from its leader. After that, the node counts as
	// stuck and stops pinging systemd's watchdog. If this node is the leader, it must hear from a majority instead.
	progressTimeout = 10 * time.Second
	// openTimeout is how long a node may take to open, which includes loading all of its stored data.
	openTimeout = 5 * time.Minute
	// pingsPerWatchdogTimeout is the minimum number of pings that a healthy node sends to systemd during one watchdog
	// timeout.
	pingsPerWatchdogTimeout = 3
)

// unsetEnvironment tells the functions in package daemon whether to clear systemd's environment variables. It is false
// because later calls still need those variables.
const unsetEnvironment = false

// systemdNotifier reports the node's status to systemd, if systemd started this process. It pings systemd's watchdog
// only while the node makes progress, so that systemd stops a node that hangs.
type systemdNotifier struct {
	mu    sync.Mutex // guards the fields below
	node  *App       // nil while the node is being opened
	since time.Time  // when node was last set
}

// setNode sets the node to report on. Pass nil while a node is being created.
func (n *systemdNotifier) setNode(a *App) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.node = a
	n.since = time.Now()
}

// run sends status updates and watchdog pings until ctx is done, and then reports that the node is stopping.
func (n *systemdNotifier) run(ctx context.Context) {
	interval := statusInterval
	watchdogTimeout, err := daemon.SdWatchdogEnabled(unsetEnvironment)
	if err == nil && watchdogTimeout > 0 {
		interval = min(interval, watchdogTimeout/pingsPerWatchdogTimeout)
	}

	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			healthy, description := n.checkNodeHealth()
			if description != "" {
				notifySystemd("STATUS=" + description)
			}
			if healthy {
				notifySystemd(daemon.SdNotifyWatchdog)
			}
		case <-ctx.Done():
			notifySystemd(daemon.SdNotifyStopping)
			return
		}
	}
}

// checkNodeHealth reports whether the node is making progress, and describes what it is doing.
func (n *systemdNotifier) checkNodeHealth() (healthy bool, description string) {
	n.mu.Lock()
	a, since := n.node, n.since
	n.mu.Unlock()
	if a == nil {
		return time.Since(since) < openTimeout, "opening the data directory"
	}

	raftStatus := a.node.Status()
	problem := a.membership.NotWorkingReason()
	switch {
	case problem != "":
		description = problem
	case raftStatus.LeaderID == "":
		description = "no known leader"
	case raftStatus.LeaderID == raftStatus.ID:
		description = "leading"
	default:
		description = "following " + a.roster.NameOf(raftStatus.LeaderID)
	}

	// A leader shows progress by committing entries, and a follower by hearing from its leader. A node without a leader
	// counts as healthy, because this process is not at fault.
	hasJustOpened := time.Since(since) < progressTimeout
	return hasJustOpened || isLeaderActiveOrUnknown(&raftStatus), description
}

// isLeaderActiveOrUnknown reports whether the leader was active within progressTimeout. It is also true if no leader is
// known.
func isLeaderActiveOrUnknown(status *cluster.Status) bool {
	hadRecentLeaderContact := status.ContactKnown && status.ContactAge < progressTimeout
	return status.LeaderID == "" || hadRecentLeaderContact
}

// notifySystemd sends a one-line message to systemd. It does nothing if the process does not run under systemd.
func notifySystemd(message string) {
	// There is no useful way to handle an error here.
	_, _ = daemon.SdNotify(unsetEnvironment, strings.ReplaceAll(message, "\n", " "))
}
