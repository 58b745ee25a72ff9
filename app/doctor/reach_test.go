package doctor

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// diagnoseAndListRecords checks the fleet. It returns each machine whose reach was recorded, with its number of dials.
// A record without dials deletes the earlier one.
func diagnoseAndListRecords(t *testing.T, d *Doctor) string {
	t.Helper()
	var mu sync.Mutex
	var records []string
	d.RecordDialResults = func(_ context.Context, machine string, dialed []wire.DialCheckResult) {
		mu.Lock()
		defer mu.Unlock()
		records = append(records, fmt.Sprint(machine, " ", len(dialed)))
	}
	if _, err := d.DiagnoseFleet(context.Background(), ""); err != nil {
		t.Fatal(err)
	}
	slices.Sort(records)
	return strings.Join(records, ", ")
}

// newStoreWithBlockedMachines returns a store with a job for each wrapper path, in which the machines count as blocked.
func newStoreWithBlockedMachines(t *testing.T, wrapperPaths []string, machines ...string) *apptest.Store {
	store := apptest.NewStore(t, nil)
	var jobs []*model.Job
	for i, path := range wrapperPaths {
		jobs = append(jobs, &model.Job{Name: fmt.Sprint("job", i), UseWrapper: true, WrapperPath: path})
	}
	store.Activate(jobs...)
	for _, machine := range machines {
		store.MustApply(&fsm.SetUnreachedGateways{Machine: machine, URLs: []string{"wss://a", "wss://b"}})
	}
	return store
}

// The machines "cut-off", "no-cmd", "old", "serviced" and "web-12" yield no result. They may still run jobs, so their
// records stay.
func TestDiagnosisRecordsReach(t *testing.T) {
	failAll := func(r *wire.CheckReport) { r.Gateways = []wire.DialCheckResult{{Result: wire.DialTimeout}} }
	for name, test := range map[string]struct {
		paths []string
		want  string
	}{
		"one wrapper path":  {[]string{"/a"}, "db07 2, db19 0, deleted 0, waits 1"},
		"two wrapper paths": {[]string{"/a", "/b"}, "db07 2, deleted 0, waits 1"},
	} {
		t.Run(name, func(t *testing.T) {
			store := newStoreWithBlockedMachines(t, test.paths, "deleted")
			for _, machine := range []string{"serviced", "cut-off"} {
				store.MustApply(&fsm.SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: machine}})
			}
			runWithFleet(t, []string{"a"}, nil,
				func(d *Doctor, fleet *salttest.Fleet, _ map[string]*salttest.FakeMaster) {
					wrappers := &fakeWrappers{
						commands: map[model.LaunchID]string{},
						rawReplies: map[string]saltclient.Return{
							"db19": {Code: 127}, "old": {Code: 2}, "no-cmd": {SaltError: "not available"},
						},
						modify: map[string]func(*wire.CheckReport){"cut-off": failAll, "waits": failAll},
					}
					fleet.OnExecute(wrappers.reply)
					for _, id := range []string{"no-cmd", "cut-off", "old", "waits"} {
						fleet.UpdateMinion(id, func(*salttest.Minion) {})
					}
					for _, id := range []string{"web-12", "serviced"} {
						fleet.UpdateMinion(id, func(m *salttest.Minion) { m.Down = true })
					}
					d.State = store.Store
					d.Wall = func() time.Time { return time.UnixMilli(store.View().Windows()[1].FromMillis) }

					if got := diagnoseAndListRecords(t, d); got != test.want {
						t.Errorf("recorded %q, want %q", got, test.want)
					}
				})
		})
	}
}

func TestDiagnosisRecordsReachOfSimulatedMachines(t *testing.T) {
	wrapper := filepath.Join(t.TempDir(), "sp_wrapper")
	script := `#!/bin/sh
case "$*" in *"--machine works "*) echo '{"version": "1", "gateways": [{"result": "ok"}]}'; esac
`
	if err := os.WriteFile(wrapper, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	store := newStoreWithBlockedMachines(t, []string{wrapper}, "works", "silent", "deleted")
	configure := func(s *model.Settings) {
		s.Launcher = model.LauncherLocal
		s.LocalMinions = []string{"works", "silent"}
	}
	runWithFleet(t, nil, configure, func(d *Doctor, _ *salttest.Fleet, _ map[string]*salttest.FakeMaster) {
		settings, err := json.Marshal(d.State.View().Settings())
		if err != nil {
			t.Fatal(err)
		}
		store.MustApply(&fsm.ApplyConfig{ID: "2", Last: true, Jobs: store.View().Revision().Jobs, Settings: settings})
		d.State = store.Store

		if got, want := diagnoseAndListRecords(t, d), "deleted 0, works 1"; got != want {
			t.Errorf("recorded %q, want %q", got, want)
		}
	})
}
