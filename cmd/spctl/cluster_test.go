package main

import (
	"cmp"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

// fakeCluster is a three-node cluster with one node down.
type fakeCluster struct {
	removeRequests []string
	leader         string // set by TransferLeader
}

func (f *fakeCluster) Cluster(context.Context) (api.Cluster, error) {
	contact := int64(31)
	clock := int64(1800)
	lag := int64(7)
	led := int64(6 * 24 * 3_600_000)
	late := int64(18)
	next := api.TimeOf(apitest.SampleNode().Now().Add(3 * time.Second))
	disk, wrappers := 4, 3402
	return api.Cluster{
		ID:                 "prod",
		Leader:             cmp.Or(f.leader, "sp-2"),
		Term:               41,
		Voters:             3,
		ConfigDigest:       "new",
		LeaderTenureMillis: &led,
		Schedules: &api.Schedules{
			Jobs: 412, Running: 7, Missed: 2, Next: &next, NextJob: "cache_warm", LagMillis: &late,
		},
		Members: []api.ClusterMember{
			{
				Name:              "sp-1",
				ID:                "1",
				Address:           "10.0.1.11:8890",
				Voter:             true,
				Version:           "1.3.2",
				ConfigDigest:      "old",
				State:             "follower",
				Applied:           new(uint64(93)),
				ContactMillis:     &contact,
				ClockOffsetMillis: &clock,
				Lag:               &lag,
			},
			{
				Name:         "sp-2",
				ID:           "2",
				Address:      "10.0.1.12:8890",
				Voter:        true,
				Leader:       true,
				Version:      "1.4.0",
				ConfigDigest: "new",
				State:        "leader",
				Applied:      new(uint64(100)),
				Self:         true,
				DiskUsed:     &disk,
				Wrappers:     &wrappers,
			},
			{
				Name: "sp-3", ID: "3", Address: "10.0.1.13:8890", Voter: true, Version: "1.4.0",
				GossipState:   "alive",
				State:         "unreachable",
				GossipAddress: "10.0.1.99:8890",
			},
		},
	}, nil
}

func (f *fakeCluster) Health(context.Context) (api.Health, error) {
	return api.Health{Checks: []api.Check{
		{
			Level: api.LevelFail,
			Check: "member",
			Node:  "sp-3",
			Text:  "does not answer",
			Hint:  "is it running? spctl cluster remove sp-3 if it is gone for good",
		},
		{Level: api.LevelWarn, Check: "clock", Node: "sp-1", Text: "1.8s ahead (limit 1s)"},
		{Level: api.LevelOK, Check: "leader", Text: "sp-2 leads"},
	}}, nil
}

func (f *fakeCluster) Init(context.Context, model.Actor, bool) (api.ClusterBegun, error) {
	return api.ClusterBegun{}, model.Errorf(model.CodeConflict, "this node is a member of cluster prod already")
}

func (f *fakeCluster) ConfirmMove(context.Context, model.Actor) (api.Member, error) {
	return api.Member{Name: "sp-2", Address: "10.0.2.12:8890"}, nil
}

func (f *fakeCluster) Remove(_ context.Context, _ model.Actor, node string, force bool) (api.Removed, error) {
	f.removeRequests = append(f.removeRequests, node)
	if !force {
		return api.Removed{}, model.Errorf(model.CodeConflict, "removing %s leaves 2 voters (no node may fail)",
			node).WithHint("add a node first, or use --force")
	}
	return api.Removed{ID: "3", Name: node, Voters: 2}, nil
}

func (f *fakeCluster) Leave(ctx context.Context, by model.Actor, force bool) (api.Removed, error) {
	return f.Remove(ctx, by, "sp-2", force)
}

func (f *fakeCluster) TransferLeader(_ context.Context, _ model.Actor, node string) (api.Transferred, error) {
	f.leader = node
	return api.Transferred{From: "sp-2", To: node, Term: 42, Millis: 12}, nil
}

func TestClusterCommands(t *testing.T) {
	tests := map[string]struct {
		args string
		code int
	}{
		"cluster-status":   {"cluster status", exitFailed},
		"cluster-json":     {"cluster status -o json", exitFailed},
		"cluster-members":  {"cluster members", 0},
		"members-json":     {"cluster members -o json", 0},
		"cluster-health":   {"cluster health", exitFailed},
		"cluster-init":     {"cluster init", exitConflict},
		"cluster-remove":   {"cluster remove sp-3", exitConflict},
		"cluster-force":    {"cluster remove sp-3 --force", 0},
		"cluster-leave":    {"cluster leave --force", 0},
		"cluster-moved":    {"cluster moved", 0},
		"cluster-transfer": {"cluster transfer-leader sp-1", 0},
		"cluster-typo":     {"cluster stauts", exitUsage},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := apitest.SampleNode()
				s, err := server.New(server.Config{Node: n, Cluster: new(fakeCluster), Now: n.Now})
				if err != nil {
					t.Fatal(err)
				}
				addr := startServer(t, s.Handler(server.OriginNetwork))
				args := strings.Fields(tt.args)
				code, out, errs := runSpctl(t.Context(), n, addr, nil, args...)
				if code != tt.code {
					t.Errorf("exit code %d, want %d", code, tt.code)
				}
				apitest.AssertGolden(t, name+".golden", transcript(code, out, errs, args))
			})
		})
	}
}

func TestClusterStatusFitsIn80Columns(t *testing.T) {
	cluster, err := new(fakeCluster).Cluster(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	cluster.ID, cluster.Healthy = "5a17be7e-0000-4000-8000-000000000001", true
	lag := int64(31)
	contact := int64(31)
	clock := int64(-12)
	disk := 61
	wrappers := 3310
	for i := range cluster.Members {
		m := &cluster.Members[i]
		m.Version = "1.4.0"
		m.ConfigDigest = "new"
		m.State = "follower"
		m.GossipState = ""
		m.Applied = new(uint64(1893021))
		m.Lag = &lag
		m.ContactMillis = &contact
		m.ClockOffsetMillis = &clock
		m.DiskUsed = &disk
		m.Wrappers = &wrappers
	}
	var out syncBuffer
	c := &cli{
		out: &out, now: apitest.New().Now, getenv: func(string) string { return "" },
		color: "never",
	}
	c.showCluster(&cluster)
	for line := range strings.Lines(out.String()) {
		if len([]rune(line)) > 81 || strings.HasPrefix(line, "!") { // 80 columns and the newline
			t.Errorf("line has %d columns, want at most 80 and no leading !: %s", len([]rune(line))-1, line)
		}
	}
}

func TestClusterStatusSaysHealthyBesideFailedChecks(t *testing.T) {
	var out syncBuffer
	c := &cli{
		out: &out, now: apitest.New().Now, getenv: func(string) string { return "" },
		color: "never",
	}
	cluster := api.Cluster{Healthy: true, FailedChecks: []api.Check{{Check: "notify"}}}

	c.showCluster(&cluster)

	if got := out.String(); !strings.Contains(got, "· HEALTHY") || !strings.Contains(got, "1 failed check") {
		t.Errorf("got %q, want HEALTHY and the failed check", got)
	}
}

func TestStatusCommandsNameStuckMember(t *testing.T) {
	member := api.Member{Name: "sp-2", Voter: true, GossipState: "alive", UnfitReason: "can't connect to sp-3"}
	var status api.Status
	status.Cluster.Members = []api.Member{member}

	var warnings statusWarnings
	warnings.addMemberProblems(&status)
	problems := describeMemberProblems(&api.Cluster{}, &api.ClusterMember{Member: member, Diverged: true}, nil)

	if len(warnings.lines) != 1 || !strings.HasPrefix(warnings.lines[0].Text, "sp-2 can't connect to sp-3") {
		t.Errorf("status warns %v, want the stuck member", warnings.lines)
	}
	if len(problems) != 2 || problems[0] != member.UnfitReason || !strings.HasPrefix(problems[1], "state differs") {
		t.Errorf("cluster status warns %q, want the link and the state", problems)
	}
}

func TestFormatMillis(t *testing.T) {
	for ms, want := range map[int64]string{0: "0 ms", 999: "999 ms", 2138: "2.1 s", 69014: "1m", 7_200_000: "2h"} {
		if got := formatMillis(ms, " "); got != want {
			t.Errorf("formatMillis(%d) = %s, want %s", ms, got, want)
		}
	}
}
