package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model/backlog"
)

// Slow links produce a warning that suggests a raft_multiplier, whether or not leaders already change often. The
// warning disappears once the multiplier is high enough.
func TestCheckLinksSuggestsMultiplier(t *testing.T) {
	for name, test := range map[string]struct {
		host HostReport
		want string // part of the hint; empty if no warning is expected
	}{
		"two sites":        {HostReport{MaxRoundTripMillis: 100, Elections: 2}, ""},
		"another part":     {HostReport{MaxRoundTripMillis: 250, Elections: 1}, "raft_multiplier: 3"},
		"it is set":        {HostReport{MaxRoundTripMillis: 250, RaftMultiplier: 3, Elections: 3}, ""},
		"not enough":       {HostReport{MaxRoundTripMillis: 700, RaftMultiplier: 3}, "raft_multiplier: 7"},
		"leaders flap":     {HostReport{MaxRoundTripMillis: 5, Elections: 40}, "raft_multiplier: 2"},
		"an older program": {HostReport{}, ""},
	} {
		var f Findings
		f.checkNetworkLinks(map[string]HostReport{"a": {RaftMultiplier: test.host.RaftMultiplier}, "b": test.host})
		warned := len(f) == 1 && f[0].Level == api.LevelWarn && strings.Contains(f[0].Hint, test.want)
		if (test.want == "" && len(f) > 0) || (test.want != "" && !warned) {
			t.Errorf("%s: unexpected findings %+v", name, f)
		}
	}
}

func TestShortfall(t *testing.T) {
	const disk = 100 << 30
	tests := []struct {
		name string
		host HostReport
		want string // part of the reason; empty for a reserve
	}{
		{"slow writes", HostReport{DiskTotal: disk, DiskFree: disk, WriteMillis: 900}, ""},
		{"writes over a second", HostReport{DiskTotal: disk, DiskFree: disk, WriteMillis: 1100}, "a write"},
		{"full disk", HostReport{DiskTotal: disk, DiskFree: 1 << 20}, "disk space"},
		{"behind", HostReport{DiskTotal: disk, DiskFree: disk, Behind: true}, "keep up"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			got := test.host.UnfitReason(true)

			if (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}

func TestBacklogReplacesAdviceAboutLinks(t *testing.T) {
	share := func(machines int) backlog.JobBacklog {
		return backlog.JobBacklog{Machines: machines, LaunchAge: time.Minute}
	}
	reports := map[string]HostReport{
		"1": {
			MaxRoundTripMillis: 900, Backlog: backlog.ByJob{"a": share(1), "b": share(5), "c": share(4), "d": share(3)},
		},
		"2": {Backlog: backlog.ByJob{"d": share(3)}},
	}

	got := fmt.Sprint(CheckCluster(&api.Cluster{Leader: "n1"}, reports, nil))

	if !strings.Contains(got, "from d, b, c and 1 other job") || strings.Contains(got, "raft_multiplier") {
		t.Errorf("health = %s", got)
	}
}
