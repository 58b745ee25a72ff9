package cluster

import (
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// A node that is short of CPU sends and answers heartbeats late. An election makes that worse, because taking over is
// the most work that a leader ever has. So while any voter is short of CPU, the leader keeps its lease for longer. The
// followers wait longer too, but only after an election, so that the first failover stays fast.

const (
	// cpuShortageMemory is how long a late goroutine, or an election, counts.
	cpuShortageMemory = 30 * time.Second
	// busyTimeoutFactor multiplies Raft's timeouts, and transferTimeoutFactor the time for a transfer.
	busyTimeoutFactor     = 5
	transferTimeoutFactor = 4
)

// cpuShortage records when this node, or another voter, has had to wait long for the CPU.
type cpuShortage struct {
	mu         sync.Mutex   // guards the fields below
	lateAt     [2]time.Time // the last two times, oldest first; one alone may be a pause of the process
	reportedAt time.Time
}

// measure checks how long the caller, whose timer was due at the given time, waits behind the other goroutines.
func (s *cpuShortage) measure(due time.Time, limit time.Duration) {
	runtime.Gosched()
	if time.Since(due) > limit {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.lateAt = [2]time.Time{s.lateAt[1], time.Now()}
	}
}

func (s *cpuShortage) recordReport() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reportedAt = time.Now()
}

// status reports whether this node is short of CPU, and whether any voter is.
func (s *cpuShortage) status() (isOwn, isAny bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isOwn = time.Since(s.lateAt[0]) < cpuShortageMemory
	return isOwn, isOwn || time.Since(s.reportedAt) < maxStaleness
}

// reloadRaftConfig is like Raft's ReloadConfig, but also sets the lease. The library has no call for that, and wants
// the lease to be no longer than the followers' timeout. Nothing here relies on that (see "Outcomes" in DESIGN.md).
func (n *Node) reloadRaftConfig(reloadable raft.ReloadableConfig, lease time.Duration) {
	field := reflect.ValueOf(n.raft).Elem().FieldByName("conf")
	stored := reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Interface().(*atomic.Value)
	conf := stored.Load().(raft.Config)
	conf.HeartbeatTimeout = reloadable.HeartbeatTimeout
	conf.ElectionTimeout = reloadable.ElectionTimeout
	conf.SnapshotThreshold = reloadable.SnapshotThreshold
	conf.LeaderLeaseTimeout = lease
	stored.Store(conf)
}
