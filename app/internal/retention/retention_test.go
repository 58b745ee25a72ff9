package retention

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

const mib = 1 << 20

// limitStep is the input and expected result of one call to NextOutputLimit. Sizes are in MiB.
type limitStep struct {
	minute     int
	capacities []uint64 // output capacity per node, or 0 if unknown
	stored     int64
	want       int64
}

func TestLimit(t *testing.T) {
	for name, steps := range map[string][]limitStep{
		"a passing shortage deletes nothing": {
			{0, []uint64{900, 900, 900}, 500, 900},
			{1, []uint64{900, 900, 16}, 500, 500},
			{2, []uint64{900, 900, 900}, 500, 900},
		},
		"one full disk never shrinks the output": {
			{0, []uint64{900, 900, 16}, 500, 500},
			{1, []uint64{900, 900, 16}, 480, 500},
			{999, []uint64{900, 900, 16}, 510, 500},
		},
		"most disks shrink it after the delay, to what they held meanwhile": {
			{0, []uint64{900, 300, 16}, 500, 500},
			{59, []uint64{900, 100, 16}, 500, 500},
			{60, []uint64{900, 100, 16}, 500, 300},
			{61, []uint64{900, 100, 16}, 300, 300},
			{121, []uint64{900, 100, 16}, 300, 100},
		},
		"the delay restarts after a break": {
			{0, []uint64{100}, 500, 500},
			{30, []uint64{600}, 500, 600},
			{40, []uint64{100}, 500, 500},
			{99, []uint64{100}, 500, 500},
		},
		"output that grows to the smallest disk stays there": {
			{0, []uint64{900, 900, 300}, 290, 300},
			{1, []uint64{900, 900, 300}, 320, 300},
		},
		"unknown disks lower nothing": {
			{0, []uint64{0, 0}, 500, 2048},
			{1, []uint64{900, 0}, 500, 900},
			{2, nil, 500, 900},
		},
	} {
		var limit fsm.DiskLimit
		for _, step := range steps {
			d := OutputLimitCalculator{
				Hosts:       map[string]health.HostReport{},
				Settings:    model.DefaultSettings(),
				StoredBytes: step.stored * mib,
				Now:         time.Unix(1e9, 0).Add(time.Duration(step.minute) * time.Minute),
			}
			for i, capacity := range step.capacities {
				d.Hosts[fmt.Sprint("n", i)] = health.HostReport{
					OutputCapacity: capacity * mib, DiskTotal: min(capacity, 1) << 34,
				}
			}
			limit = d.NextOutputLimit(limit)
			if limit.Bytes != step.want*mib {
				t.Errorf("%s: at minute %d the limit is %d MiB, want %d", name, step.minute, limit.Bytes/mib, step.want)
			}
		}
	}
}

func TestWarnings(t *testing.T) {
	store := apptest.NewStore(t, nil)
	store.Activate(apptest.NewJob("j"))
	for i := range 3 {
		started := store.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: fmt.Sprint(i)}})
		store.MustApply(&fsm.Kill{Run: started.(fsm.RunStarted).Run})
	}
	var announcer HistoryDeletionWarner
	assertWarning := func(want string) {
		t.Helper()
		got := announcer.Warnings(store.View())
		ok := len(got) == 0
		if want != "" {
			ok = len(got) > 0 && strings.Contains(got[0].Text, want)
		}
		if !ok {
			t.Errorf("warnings %+v, want %q", got, want)
		}
	}
	for _, c := range []struct {
		disk fsm.DiskLimit
		want string
	}{
		{fsm.DiskLimit{Bytes: 50 * mib, Node: "sp-3"}, "the disk of sp-3 limits the output to 50"},
		{fsm.DiskLimit{Bytes: 50 * mib, Node: "sp-3", NodeCapacityBytes: 16 * mib}, "the disk of sp-3 allows only 16"},
		{fsm.DiskLimit{Bytes: 50 * mib, Node: "sp-3", PendingBytes: mib, PendingSinceMillis: 1},
			"deleted at 1970-01-01 01:00 UTC"},
		{fsm.DiskLimit{Bytes: 50 * mib}, ""},
	} {
		store.MustApply(&fsm.Retain{Disk: c.disk})
		assertWarning(c.want)
	}
	for i, want := range []string{"will delete about 2 runs after", "will delete about 1 run after", ""} {
		settings := model.DefaultSettings()
		settings.HistoryRuns = i + 1
		encoded, err := json.Marshal(settings)
		if err != nil {
			t.Fatal(err)
		}
		jobs := store.View().Revision().Jobs
		store.MustApply(&fsm.ApplyConfig{ID: fmt.Sprint("c", i), Last: true, Jobs: jobs, Settings: encoded})
		assertWarning(want)
		due := time.UnixMilli(store.View().DeletionDelayEndMillis()).UTC().Format(time.RFC3339)
		if got := announcer.Warnings(store.View()); want != "" && !strings.HasSuffix(got[0].Name, due) {
			t.Errorf("alert name = %q, want it to end with the due time %s", got[0].Name, due)
		}
	}
}
