//go:build system && upgrade

package form

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"testing"

	"github.com/syscollective/saltpeter/api"
)

// TestUpgradeWhileStartsWait upgrades a released program node by node, so that new rules begin with runs in the queues.
func TestUpgradeWhileStartsWait(t *testing.T) {
	old := os.Getenv("OLD_PROGRAM")
	if old == "" {
		t.Fatal("OLD_PROGRAM is not set: run make test-upgrade")
	}
	r := newRig(t)
	for i := range 3 {
		r.Nodes[i].Bin = old
	}
	r.checkResourceLimit(func(_ int, awaitCommands func(int)) {
		for node := 1; node <= 3; node++ {
			r.become(node, "")
			awaitCommands(10 + 20*node)
		}
		awaitCommands(120) // the new rules begin a few seconds after the last upgrade
	})
	r.until("all nodes list the same runs", func(ctx context.Context) (bool, error) {
		var first []api.Run
		for node := 1; node <= 3; node++ {
			runs, err := r.nodes[node].Runs(ctx, nil, 1000)
			switch {
			case err != nil:
				return false, err
			case node == 1:
				first = runs.Items
			case !reflect.DeepEqual(runs.Items, first):
				return false, fmt.Errorf("n%d lists other runs than n1", node)
			}
		}
		return true, nil
	})
}
