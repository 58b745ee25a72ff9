package doctor

import (
	"context"
	"encoding/json"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/launchers"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// fakeCluster is a cluster with one node on each Salt master's host. The first node is the leader and runs the
// diagnosis.
type fakeCluster struct {
	ids     []string
	masters map[string]*salttest.FakeMaster
}

func (c *fakeCluster) Call(context.Context, cluster.Priority, byte, any, func() ([]byte, error)) (any, error) {
	return nil, cluster.ErrNotLeader
}

func (c *fakeCluster) Ask(ctx context.Context, id string, _ cluster.Priority, _ byte, payload []byte) ([]byte, error) {
	return saltclient.ServeRemote(ctx, c.masters[id], 1, payload)
}

func (c *fakeCluster) Barrier(context.Context) (uint64, error) { return 1, nil }
func (c *fakeCluster) Status() cluster.Status                  { return cluster.Status{Term: 1} }

func (c *fakeCluster) Members() (list []cluster.Member) {
	for i, id := range c.ids {
		list = append(list, cluster.Member{ID: id, Self: i == 0, Leader: i == 0})
	}
	return list
}

// localMaster is the Salt master on the host of the node that runs the diagnosis.
type localMaster struct{ *salttest.FakeMaster }

func (localMaster) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

const clusterID = "5a17be7e-0000-4000-8000-000000000001"

func useTokenIdentity(s *model.Settings) { s.WrapperIdentity = model.IdentityToken }

// runWithFleet runs test in a synctest bubble with a leader and a fake Salt fleet. Each node in hosts has its
// own master. If configure is not nil, it modifies the settings before they become active.
func runWithFleet(
	t *testing.T, hosts []string, configure func(*model.Settings),
	test func(*Doctor, *salttest.Fleet, map[string]*salttest.FakeMaster),
) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		test(newDoctor(t, apptest.NewStore(t, nil), hosts, configure))
	})
}

func newDoctor(
	t *testing.T, store *apptest.Store, hosts []string, configure func(*model.Settings),
) (*Doctor, *salttest.Fleet, map[string]*salttest.FakeMaster) {
	t.Helper()
	fleet := salttest.NewFleet("db07", "db19", "web-12")
	nodes := &fakeCluster{ids: hosts, masters: map[string]*salttest.FakeMaster{}}
	for _, id := range hosts {
		nodes.masters[id] = fleet.NewMaster("n-" + id)
		store.MustApply(&fsm.SetNode{Node: fsm.NodeRecord{ID: id, Name: "n-" + id, OnSaltMaster: true}})
	}
	settings := model.DefaultSettings()
	settings.Launcher = model.LauncherSalt
	if configure != nil {
		configure(&settings)
	}
	text, err := json.Marshal(settings)
	if err != nil {
		t.Fatal(err)
	}
	store.MustApply(&fsm.ApplyConfig{ID: "1", Last: true, Settings: text})

	peers, log := peer.NewClient(nodes, func() error { return nil }), slog.New(slog.DiscardHandler)
	urls := func(*model.Job) []string { return []string{"wss://10.0.0.1:8889"} }
	secrets := func(model.LaunchID) (string, string, error) { return "token", "pin", nil }
	opts := launchers.Options{
		Node:        &config.Node{Name: "n-a", SimulatedStateDir: "/nowhere"},
		ClusterID:   clusterID,
		State:       store.Store,
		Cluster:     nodes,
		Peers:       peers,
		Term:        func() uint64 { return 1 },
		GatewayURLs: urls,
		Secrets:     secrets,
		Wall:        time.Now,
		Log:         log,
		Metrics:     prometheus.NewRegistry(),
	}
	if len(hosts) > 0 {
		opts.LocalMaster = localMaster{nodes.masters[hosts[0]]}
	}
	return &Doctor{
		ClusterID:   clusterID,
		State:       store.Store,
		Salt:        launchers.New(opts),
		Peers:       peers,
		GatewayURLs: urls,
		Secrets:     secrets,
		Wall:        time.Now,
		Log:         log,
		HasStandby:  func(machine, _ string) bool { return machine == "waits" },
		Leader:      func() (string, bool) { return "a", true },
		Nodes:       func(context.Context) api.Cluster { return api.Cluster{Leader: "n-a"} },
	}, fleet, nodes.masters
}
