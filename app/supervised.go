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
	// tellEvery is how often systemd hears how the node is, or oftener if its watchdog wants it.
	tellEvery = 5 * time.Second
	// workLimit is for how long a node may know of a leader, itself or another, without a sign of its work.
	workLimit = 10 * time.Second
	// openLimit is how long a node may take to begin again, with all that it has stored.
	openLimit = 5 * time.Minute
)

// supervised tells systemd, where that started this process, how the node is. Its watchdog (WatchdogSec of the unit) is fed only
// while the node works: for the case that what the node itself watches, a hanging disk for example, does not end it.
type supervised struct {
	mu    sync.Mutex // guards the following
	node  *App       // nil while it is being opened
	since time.Time  // when that began
}

// set notes the node that has opened its ports, or nil while one is being made.
func (s *supervised) set(a *App) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.node, s.since = a, time.Now()
}

// run speaks until ctx ends, and then says that the node stops.
func (s *supervised) run(ctx context.Context) {
	every := tellEvery
	if limit, err := daemon.SdWatchdogEnabled(false); err == nil && limit > 0 {
		every = min(every, limit/3)
	}
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			works, does := s.look()
			if does != "" {
				tell("STATUS=" + does)
			}
			if works {
				tell(daemon.SdNotifyWatchdog)
			}
		case <-ctx.Done():
			tell(daemon.SdNotifyStopping)
			return
		}
	}
}

// look says whether the node works, and what it does. One that leads commits, and one that follows hears its leader. Who knows of no leader says
// so, as does who is no member: that is no fault of this process, however long it lasts.
func (s *supervised) look() (works bool, does string) {
	s.mu.Lock()
	a, since := s.node, s.since
	s.mu.Unlock()
	if a == nil {
		return time.Since(since) < openLimit, "opens its data directory"
	}
	st := a.node.Status()
	switch why := a.membership.Problem(); {
	case why != "":
		does = why
	case st.LeaderID == "":
		does = "knows of no leader"
	case st.LeaderID == st.ID:
		does = "leads"
	default:
		does = "follows " + a.roster.NameOf(st.LeaderID)
	}
	return time.Since(since) < workLimit || working(&st), does
}

// working says whether a node does what it has to by what it knows.
func working(st *cluster.Status) bool {
	return st.LeaderID == "" || st.ContactKnown && st.ContactAge < workLimit
}

// tell sends systemd a message of one line; without systemd it does nothing.
func tell(message string) {
	_, _ = daemon.SdNotify(false, strings.ReplaceAll(message, "\n", " ")) // nobody could do anything about it
}
