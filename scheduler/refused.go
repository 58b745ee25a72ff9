package scheduler

import (
	"time"

	"github.com/syscollective/saltpeter"
)

// unreported gives the machines, by launch, that answered a ping after the launch was published, and whose wrapper did not report. It looks only
// at the targets that which gives, under the lock: each wrapper that comes waits for that.
func (t *silence) unreported(which func() []*watchedTarget) map[saltpeter.LaunchID][]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	unreported := make(map[saltpeter.LaunchID][]string)
	for _, s := range which() {
		b, p := s.batch, &s.machine.ping
		if p.answered && s.reached != never && s.reached <= p.began && !s.reported && s.refused == "" && !b.direct {
			unreported[b.launch] = append(unreported[b.launch], s.machine.name)
		}
	}
	return unreported
}

// refused notes why machines started no wrapper for a launch.
func (t *silence) refused(launch saltpeter.LaunchID, said []saltpeter.Returned, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range said {
		outcome := saltpeter.NotStarted
		if said[i].Unmatched {
			outcome = saltpeter.Unmatched
		}
		t.judge(hello{launch, said[i].Machine}, outcome, said[i].Text, now)
	}
}

// failed notes which machines of a launch are to end with an outcome, and why.
func (t *silence) failed(launch saltpeter.LaunchID, outcome saltpeter.TargetState, why map[string]string, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, text := range why {
		t.judge(hello{launch, name}, outcome, text, now)
	}
}

// judge has a target that has no wrapper looked at, to end so. It needs the lock.
func (t *silence) judge(of hello, outcome saltpeter.TargetState, why string, now time.Duration) {
	s := t.hellos[of]
	if s == nil {
		return
	}
	s.refused, s.outcome = why, outcome
	if s.slot >= 0 { // else it is being looked at
		s.at = now
		t.heap.push(s)
	}
}
