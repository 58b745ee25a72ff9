package member

import (
	"strconv"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestMaintenanceSuspendsBlockedMachine(t *testing.T) {
	const url = "wss://b"
	for name, test := range map[string]struct {
		machines    int
		elapsed     time.Duration
		wantBlocked bool
	}{
		"during maintenance":       {1, time.Minute, false},
		"after maintenance":        {1, 2 * time.Hour, true},
		"others may not be listed": {fsm.MaxMachinesWithUnreachedGateways, time.Minute, true},
	} {
		t.Run(name, func(t *testing.T) {
			store := apptest.NewStore(t, nil)
			start := time.Now()
			for i := range test.machines {
				machine := "m" + strconv.Itoa(i)
				store.MustApply(&fsm.SetUnreachedGateways{Machine: machine, URLs: []string{url}})
				store.MustApply(&fsm.SetWindow{Window: model.Window{
					Scope: model.ScopeMachine, Name: machine, UntilMillis: start.Add(time.Hour).UnixMilli(),
				}})
			}
			admin := &ClusterAdmin{
				Roster: commit.NodeDirectory{State: store.Store},
				Wall:   func() time.Time { return start.Add(test.elapsed) },
			}

			if got := admin.describeBlockedMachine(url); (got != "") != test.wantBlocked {
				t.Errorf("got %q, want a blocked machine: %t", got, test.wantBlocked)
			}
		})
	}
}

func TestFaultyLinkIsNamedOnlyIfItIsTheOnlyFault(t *testing.T) {
	tests := []struct {
		name string
		host health.HostReport
		want string
	}{
		{"one link", health.HostReport{UnreachedVoters: []string{"c"}}, "c"},
		{"two links", health.HostReport{UnreachedVoters: []string{"a", "c"}}, ""},
		{"a link and the disk", health.HostReport{UnreachedVoters: []string{"c"}, WriteMillis: 5000}, ""},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			admin := &ClusterAdmin{Roster: commit.NodeDirectory{State: apptest.NewStore(t, nil).Store}}
			reports := map[string]health.StatusResult{
				"a": {Responded: true}, "b": {Responded: true}, "c": {Responded: true},
			}
			test.host.DiskFree = 1 << 40
			var member api.ClusterMember

			admin.addLinks(&member, &test.host, reports, true)

			if member.FaultyLinkTo != test.want || member.UnfitReason == "" {
				t.Errorf("member = %+v, want it stuck, with the faulty link %q", member, test.want)
			}
		})
	}
}
