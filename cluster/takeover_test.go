package cluster

import (
	"context"
	"sync"
	"testing"
	"time"
)

// Lead must not start until the new leader has applied everything that earlier leaders committed, no matter how far its
// state machine lags behind its log.
func TestLeadStartsAfterCommittedEntriesAreApplied(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		const lines = 20
		var mu sync.Mutex
		linesAtStart := map[string]int{} // by node: lines applied when Lead last started
		tc, leader := startThreeNodes(t, func(id string, cfg *Config) {
			fsm := cfg.FSM.(*testFSM)
			cfg.Lead = func(ctx context.Context, _ uint64) error {
				mu.Lock()
				linesAtStart[id] = len(fsm.lines())
				mu.Unlock()
				<-ctx.Done()
				return nil
			}
		})
		defer tc.stopAll()
		block := make(chan struct{})
		for _, id := range tc.otherIDs(leader) {
			fsm := tc.nodes[id].fsm
			fsm.mu.Lock()
			fsm.block = block
			fsm.mu.Unlock()
		}
		for i := range lines {
			tc.mustPropose(leader, testLine(i))
		}
		tc.crash(leader)
		time.AfterFunc(4*time.Second, func() { close(block) })
		next := tc.waitForLeader(leader)
		mu.Lock()
		defer mu.Unlock()
		if linesAtStart[next] != lines {
			t.Errorf("%s started leading with %d lines applied, want %d", next, linesAtStart[next], lines)
		}
	})
}
