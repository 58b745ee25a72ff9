//go:build system && upgrade

package form

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api"
)

// newReleasedCluster returns a test cluster whose first three nodes use the released binary that OLD_PROGRAM names.
func newReleasedCluster(t *testing.T) *testCluster {
	t.Helper()
	oldBinary := os.Getenv("OLD_PROGRAM")
	if oldBinary == "" {
		t.Fatal("OLD_PROGRAM is not set: run make test-upgrade")
	}
	tc := newTestCluster(t)
	for i := range 3 {
		tc.Nodes[i].Bin = oldBinary
	}
	return tc
}

// TestUpgradeWhileStartsWait upgrades a released version node by node, so that the new rules take effect while runs are
// queued.
func TestUpgradeWhileStartsWait(t *testing.T) {
	tc := newReleasedCluster(t)
	tc.checkResourceLimit(func(_ int, awaitCommands func(int)) {
		for node := 1; node <= 3; node++ {
			tc.restartWithBinary(node, "")
			awaitCommands(10 + 20*node)
		}
		awaitCommands(120) // the new rules take effect a few seconds after the last upgrade
	})
	tc.waitFor("all nodes list the same runs", func(ctx context.Context) (bool, error) {
		var first []api.Run
		for node := 1; node <= 3; node++ {
			runs, err := tc.nodes[node].Runs(ctx, nil, 1000)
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

// The released version can't read a calendar of more than 1,000 dates, so an edit that adds one must wait until the
// last node is upgraded.
func TestUpgradeWhileLongCalendarWaits(t *testing.T) {
	tc := newReleasedCluster(t)
	for node := 1; node <= 3; node++ {
		tc.startNode(node, tc.addr(1), tc.addr(2), tc.addr(3))
	}
	tc.initCluster()
	tc.waitHealthy(1)
	tc.waitForFirstTick()
	tc.restartWithBinary(1, "")
	tc.restartWithBinary(2, "")
	tc.waitFor("n1 leads", func(ctx context.Context) (bool, error) {
		_, err := tc.nodes[1].TransferLeader(ctx, "n1")
		return err == nil, err
	})
	// A new leader holds back files that differed when it took over, so it must read them before the edit.
	tc.waitFor("n1 has read its files as leader", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[1].Reload(ctx, false)
		return got.Value.InForce && got.Value.Node == "n1", err
	})

	const fridays = "BEGIN:VCALENDAR\nBEGIN:VEVENT\nDTSTART:20260102\nRRULE:FREQ=WEEKLY\nEND:VEVENT\nEND:VCALENDAR\n"
	if err := os.WriteFile(tc.dir+"/config/fridays.ics", []byte(fridays), 0o600); err != nil {
		t.Fatal(err)
	}
	tc.writeExtraConfig("saltpeter_config: {calendars: {fridays: fridays.ics}}\n" +
		"bill: {schedule: '@yearly', except: fridays, targets: m1, command: 'true'}\n")
	const want = "a calendar of more than 1000 dates"
	reloaded, err := tc.nodes[1].Reload(t.Context(), false)
	if got := fmt.Sprint(reloaded.Value.Problems, err); !strings.Contains(got, want) || !strings.Contains(got, "n3") {
		t.Errorf("the reload returns %s, want %q and n3", got, want)
	}
	if _, err := tc.nodes[1].Job(t.Context(), "bill"); err == nil {
		t.Error("the job is active before the last upgrade")
	}

	tc.restartWithBinary(3, "")
	tc.waitFor("the job with the calendar is active", func(ctx context.Context) (bool, error) {
		_, err := tc.nodes[3].Job(ctx, "bill")
		return err == nil, err
	})
}
