package app

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/fsm"
)

// The newest rules become active without operator action once all members support them.
func TestNewestRulesActivateAutomatically(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		for _, name := range nodeNames {
			for i := 0; !tc.nodes[name].state.View().RulesActive(fsm.NewestRules().Code()); i++ {
				if i > 100 {
					t.Fatalf("%s: the newest rules are not active", name)
				}
				time.Sleep(time.Second)
			}
		}
	})
}
