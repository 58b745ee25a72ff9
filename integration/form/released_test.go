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

// newReleasedRig returns a rig whose first three nodes run the released program in OLD_PROGRAM.
func newReleasedRig(t *testing.T) *formed {
	t.Helper()
	old := os.Getenv("OLD_PROGRAM")
	if old == "" {
		t.Fatal("OLD_PROGRAM is not set: run make test-upgrade")
	}
	r := newRig(t)
	for i := range 3 {
		r.Nodes[i].Bin = old
	}
	return r
}

// TestUpgradeWhileStartsWait upgrades a released program node by node, so that new rules begin with runs in the queues.
func TestUpgradeWhileStartsWait(t *testing.T) {
	r := newReleasedRig(t)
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

// A released program can't read a calendar of more than 1,000 dates, so an edit waits for the last upgrade.
func TestUpgradeWhileLongCalendarWaits(t *testing.T) {
	r := newReleasedRig(t)
	for node := 1; node <= 3; node++ {
		r.start(node, r.addr(1), r.addr(2), r.addr(3))
	}
	r.begin()
	r.healthy(1)
	r.firstTick()
	r.become(1, "")
	r.become(2, "")
	r.until("n1 leads", func(ctx context.Context) (bool, error) {
		_, err := r.nodes[1].TransferLeader(ctx, "n1")
		return err == nil, err
	})
	// A new leader holds back files that differed when it took over, so it must read them before the edit.
	r.until("n1 has read its files as leader", func(ctx context.Context) (bool, error) {
		got, err := r.nodes[1].Reload(ctx, false)
		return got.Value.InForce && got.Value.Node == "n1", err
	})

	const fridays = "BEGIN:VCALENDAR\nBEGIN:VEVENT\nDTSTART:20260102\nRRULE:FREQ=WEEKLY\nEND:VEVENT\nEND:VCALENDAR\n"
	if err := os.WriteFile(r.dir+"/config/fridays.ics", []byte(fridays), 0o600); err != nil {
		t.Fatal(err)
	}
	r.addJob("saltpeter_config: {calendars: {fridays: fridays.ics}}\n" +
		"bill: {schedule: '@yearly', except: fridays, targets: m1, command: 'true'}\n")
	const want = "a calendar of more than 1000 dates"
	reloaded, err := r.nodes[1].Reload(t.Context(), false)
	if got := fmt.Sprint(reloaded.Value.Problems, err); !strings.Contains(got, want) || !strings.Contains(got, "n3") {
		t.Errorf("the reload returns %s, want %q and n3", got, want)
	}
	if _, err := r.nodes[1].Job(t.Context(), "bill"); err == nil {
		t.Error("the job is active before the last upgrade")
	}

	r.become(3, "")
	r.until("the job with the calendar is active", func(ctx context.Context) (bool, error) {
		_, err := r.nodes[3].Job(ctx, "bill")
		return err == nil, err
	})
}
