package health

import (
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

func newHealthyCluster() (*api.Cluster, map[string]HostReport) {
	lag, clock := int64(3), int64(20)
	status := &api.Cluster{Leader: "n1", Term: 4, Voters: 3, CanLose: 1, ConfigDigest: "d"}
	reports := map[string]HostReport{}
	for _, name := range []string{"n1", "n2", "n3"} {
		m := api.ClusterMember{
			Name: name, ID: name, Voter: true, Version: "1.0", ConfigDigest: "d",
			State: "follower",
			Lag:   &lag,
		}
		if name == "n1" {
			m.Leader = true
			m.State = "leader"
			m.Lag = nil
		} else {
			m.ClockOffsetMillis = &clock
		}
		status.Members = append(status.Members, m)
		reports[name] = HostReport{DiskFree: 50, DiskTotal: 100, TZDataVersion: "2025c"}
	}
	return status, reports
}

func TestCheckCluster(t *testing.T) {
	tests := map[string]struct {
		modify func(*api.Cluster, map[string]HostReport)
		level  string
		want   string // "check/node/part of the text"
	}{
		"well": {func(*api.Cluster, map[string]HostReport) {}, api.LevelOK, ""},
		"no leader": {func(c *api.Cluster, _ map[string]HostReport) { c.Leader = "" }, api.LevelFail,
			"leader//no leader"},
		"none may fail": {func(c *api.Cluster, _ map[string]HostReport) { c.CanLose = 0 }, api.LevelWarn,
			"quorum//any of its 3 voters"},
		"down": {func(c *api.Cluster, _ map[string]HostReport) { c.Members[2].State = "unreachable" }, api.LevelFail,
			"member/n3/does not answer"},
		"no vote": {func(c *api.Cluster, _ map[string]HostReport) { c.Members[2].Voter = false }, api.LevelWarn,
			"member/n3/does not vote"},
		"behind": {func(c *api.Cluster, _ map[string]HostReport) { *c.Members[2].Lag = 5000 }, api.LevelWarn,
			"lag/n2/5000"},
		"clock shown": {func(c *api.Cluster, _ map[string]HostReport) { *c.Members[1].ClockOffsetMillis = -1500 },
			api.LevelWarn,
			"clock/n2/-1.5s off"},
		"clock": {func(c *api.Cluster, _ map[string]HostReport) {
			*c.Members[1].ClockOffsetMillis = 5100
		}, api.LevelFail,
			"clock/n2/5.1s off"},
		"version": {func(c *api.Cluster, _ map[string]HostReport) { c.Members[1].Version = "0.9" }, api.LevelWarn,
			"version/n2/runs 0.9"},
		"files differ": {func(c *api.Cluster, _ map[string]HostReport) { c.Members[1].ConfigDigest = "e" },
			api.LevelWarn,
			"files/n2/differ from the active configuration"},
		"older leads": {func(c *api.Cluster, _ map[string]HostReport) { c.Members[0].ConfigDigest = "e" },
			api.LevelWarn,
			"files/n1/differ from the active configuration"},
		"disk": {func(_ *api.Cluster, r map[string]HostReport) { r["n3"] = HostReport{DiskFree: 9, DiskTotal: 100} },
			api.LevelWarn, "disk/n3/9 %"},
		"disk full": {func(_ *api.Cluster, r map[string]HostReport) {
			r["n3"] = HostReport{DiskFree: 2, DiskTotal: 100}
		},
			api.LevelFail, "disk/n3/2 %"},
		"damaged": {func(_ *api.Cluster, r map[string]HostReport) { r["n2"] = HostReport{DamageReason: "segment 7"} },
			api.LevelWarn, "segments/n2/segment 7"},
		"segments": {func(_ *api.Cluster, r map[string]HostReport) {
			r["n2"] = HostReport{MissingSegments: 4}
		}, api.LevelWarn,
			"segments/n2/lacks 4"},
		"broken files": {func(_ *api.Cluster, r map[string]HostReport) { r["n2"] = HostReport{ConfigErrors: 1} },
			api.LevelWarn,
			"files/n2/1 error"},
		"certificate": {func(_ *api.Cluster, r map[string]HostReport) {
			r["n2"] = HostReport{CertificateFault: "expires"}
		},
			api.LevelWarn, "certificate/n2/API: expires"},
		"no TLS": {func(_ *api.Cluster, r map[string]HostReport) {
			r["n2"] = HostReport{CertificateFault: "expired", CertificateRejected: true}
		}, api.LevelFail, "certificate/n2/API: expired"},
		"other zones": {func(_ *api.Cluster, r map[string]HostReport) { r["n2"] = HostReport{TZDataVersion: "2024a"} },
			api.LevelWarn,
			"zones/n2/from 2024a, but the leader's is from 2025c"},
		"faults": {func(_ *api.Cluster, r map[string]HostReport) {
			r["n1"] = HostReport{Faults: []string{"store failed"}}
		}, api.LevelFail, "node/n1/store failed"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			status, reports := newHealthyCluster()
			test.modify(status, reports)
			h := CheckCluster(status, reports, nil)
			worst := h.Checks[0]
			if worst.Level != test.level || h.Healthy != (test.level != api.LevelFail) {
				t.Errorf("healthy = %t, worst check = %+v, with the wrong health or level", h.Healthy, worst)
			}
			want := strings.SplitN(test.want, "/", 3)
			if test.want != "" &&
				(worst.Check != want[0] || worst.Node != want[1] || !strings.Contains(worst.Text, want[2])) {
				t.Errorf("worst check = %+v, want %s", worst, test.want)
			}
			if test.want == "" && len(h.Checks) != 6 {
				t.Errorf("checks = %+v, want 6", h.Checks)
			}
		})
	}
}

// A node that has not been admitted can't know whether the cluster has a leader, so it reports no leader check.
func TestCheckClusterOnJoiningNode(t *testing.T) {
	h := CheckCluster(&api.Cluster{NotMemberReason: "refused by 10.0.1.11:8890"}, nil, nil)
	if h.Healthy || len(h.Checks) != 1 || h.Checks[0].Check != "member" {
		t.Errorf("health = %+v, want unhealthy with only the member check", h)
	}
}

// Without a leader, no check may claim that a member agrees with the leader or suggest removing a member.
func TestCheckClusterWithoutLeader(t *testing.T) {
	status, reports := newHealthyCluster()
	status.Leader = ""
	status.Members[0].Leader = false
	status.Members[0].State = "unreachable"
	for _, c := range CheckCluster(status, reports, nil).Checks {
		if strings.Contains(c.Text, "agrees") || strings.Contains(c.Hint, "cluster remove") {
			t.Errorf("check = %+v, want no claim of agreement and no removal hint", c)
		}
	}
}

// After a push the nodes' files are ignored, which is healthy. The check names the nodes whose files differ, and
// explains how to switch back to the files.
func TestCheckClusterAfterPush(t *testing.T) {
	status, reports := newHealthyCluster()
	status.ConfigSource, status.ConfigDigest = api.SourcePushed, "pushed"
	status.Members[0].ConfigDigest = "pushed"
	status.Members[1].ConfigDigest = "own"
	status.Members[2].ConfigDigest = ""
	h := CheckCluster(status, reports, nil)
	last := h.Checks[len(h.Checks)-1]
	if h.Checks[0].Level != api.LevelOK || last.Check != "files" ||
		!strings.HasSuffix(last.Text, " differ from it on "+status.Members[1].Name) ||
		!strings.HasSuffix(last.Hint, "spctl config source files") {
		t.Errorf("checks = %+v, want the first OK and the last to report differing files", h.Checks)
	}
}

func TestSearchServerThatKeepsFailingHasAlert(t *testing.T) {
	now := time.Now()
	tests := []struct {
		name, reader string
		age          time.Duration
		wantAlerts   int
	}{
		{"restart", model.ReaderElasticsearch, 59 * time.Minute, 0},
		{"outage", model.ReaderOpensearch, time.Hour, 1},
		{"another reader", model.ReaderHeartbeat, time.Hour, 0},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			reader := model.FeedReader{
				Name: test.reader, StallReason: "refused", StalledMillis: now.Add(-test.age).UnixMilli(),
			}
			var f Findings

			f.checkSearchServers([]model.FeedReader{reader}, now)

			if alerts := AlertsOf(f); len(alerts) != test.wantAlerts || !f.Health().Healthy {
				t.Errorf("findings = %+v, want %d alerts and no failure", f, test.wantAlerts)
			}
		})
	}
}
