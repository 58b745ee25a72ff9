package app

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/launchers"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// fleetMaster adapts a master of a salttest.Fleet to run on a node's host.
type fleetMaster struct{ *salttest.FakeMaster }

func (m fleetMaster) Run(ctx context.Context) error { <-ctx.Done(); return nil }

// withFleetCluster runs test on a three-node cluster with a fake Salt fleet. The nodes listed in hosts run on Salt
// masters.
func withFleetCluster(
	t *testing.T, hosts []string, settings string,
	test func(tc *testCluster, fleet *salttest.Fleet, masters map[string]*salttest.FakeMaster),
) {
	t.Helper()
	fleet := salttest.NewFleet("db07", "db19", "web-12")
	masters := map[string]*salttest.FakeMaster{}
	for _, name := range hosts {
		masters[name] = fleet.NewMaster("n-" + name)
	}
	withCustomCluster(t, func(tc *testCluster) {
		tc.adjustOptions = func(name string, o *Options) {
			if m := masters[name]; m != nil {
				o.Hooks.Salt = fleetMaster{m}
			}
			tc.writeConfig(name, "saltpeter_config: {launcher: salt, auth: none"+settings+
				"}\nj: {schedule: '0 0 1 1 *', targets: '*', command: 'true'}\n")
		}
	}, func(tc *testCluster) {
		// Wait until the configuration is active and the nodes have announced themselves.
		time.Sleep(15 * time.Second)
		test(tc, fleet, masters)
	})
}

func machineBackendOf(a *App) machineAPIBackend { return machineAPIBackend{a.salt, a.doctor} }

// Any node can diagnose machines, by forwarding the request to the leader.
func TestDiagnoseOnAnyNode(t *testing.T) {
	withFleetCluster(t, []string{"a", "b"}, "",
		func(tc *testCluster, _ *salttest.Fleet, _ map[string]*salttest.FakeMaster) {
			for _, name := range nodeNames {
				diagnosis, err := machineBackendOf(tc.nodes[name]).Diagnose(context.Background(), []string{"ghost"})
				if err != nil || diagnosis.Healthy {
					t.Fatalf("%s: healthy = %t, error %v, want false and no error", name, diagnosis.Healthy, err)
				}
				seen := map[string]bool{}
				for _, c := range diagnosis.Checks {
					seen[c.Level+" "+c.Check+" "+c.Machine] = true
				}
				if !seen["fail key ghost"] || !seen["ok clock "] || !seen["ok master "] {
					t.Errorf("%s: checks = %+v, want ghost's key to fail and clock and master OK",
						name, diagnosis.Checks)
				}
			}
		})
}

func machineNames(m *api.Matched) []string {
	var out []string
	for i := range m.Machines {
		out = append(out, m.Machines[i].Machine)
	}
	return out
}

// Launches queue up on the leader, so every node must report the leader's queue.
func TestMastersReportsLeaderQueue(t *testing.T) {
	withFleetCluster(t, []string{"a"}, "",
		func(tc *testCluster, _ *salttest.Fleet, masters map[string]*salttest.FakeMaster) {
			masters["a"].InjectFault(salttest.Fault{Ops: []string{"resolve"}, Hang: true})
			ctx, cancel := context.WithCancel(context.Background())
			var wg sync.WaitGroup
			for range 10 { // two more than the limit of concurrent requests per master
				wg.Go(func() { _, _ = machineBackendOf(tc.leader()).Match(ctx, "glob", []string{"db*"}, false) })
			}
			time.Sleep(time.Second)
			for _, name := range nodeNames {
				got := machineBackendOf(tc.nodes[name]).Masters(context.Background())
				if len(got) != 1 || got[0].Name != "n-a" || got[0].Waiting != 2 || got[0].InFlight != 8 {
					t.Errorf("%s: masters = %+v, want n-a with 2 waiting and 8 in flight", name, got)
				}
			}
			cancel()
			wg.Wait()
		})
}

// Every node can report which machines an expression matches and through which masters, even if it does not run on a
// master.
func TestMatchOnAnyNode(t *testing.T) {
	withFleetCluster(t, []string{"a", "b"}, "",
		func(tc *testCluster, fleet *salttest.Fleet, masters map[string]*salttest.FakeMaster) {
			fleet.UpdateMinion("db19", func(m *salttest.Minion) { m.Down = true })
			for _, name := range nodeNames {
				backend := machineBackendOf(tc.nodes[name])
				got, err := backend.Match(context.Background(), "glob", []string{"db*"}, false)
				if err != nil || !slices.Equal(machineNames(&got), []string{"db07", "db19"}) ||
					len(got.Machines[0].Masters) != 2 || got.Machines[0].Up != nil {
					t.Errorf("%s: Match = %+v, %v, want db07 on 2 masters and db19, not pinged", name, got, err)
				}
				got, err = backend.Match(context.Background(), "list", []string{"ghost", "db07", "db19"}, true)
				if err != nil || !slices.Equal(machineNames(&got), []string{"db07", "db19", "ghost"}) ||
					got.Unknown != 1 || got.Machines[2].Known {
					t.Fatalf("%s: Match of a list = %+v, %v, want db07, db19 and an unknown ghost", name, got, err)
				}
				if up := got.Machines; !*up[0].Up || *up[1].Up || *up[2].Up {
					t.Errorf("%s: up = %v %v %v, want only db07 up", name, *up[0].Up, *up[1].Up, *up[2].Up)
				}
				_, err = backend.Match(context.Background(), "nodegroup", []string{"none"}, false)
				if model.CodeOf(err) != model.CodeConfig ||
					!strings.Contains(err.Error(), "unknown nodegroup") {
					t.Errorf("%s: error = %v, want CodeConfig for an unknown nodegroup", name, err)
				}
			}
			masters["a"].InjectFault(salttest.Fault{Err: saltclient.ErrDenied})
			got, err := machineBackendOf(tc.nodes["c"]).Match(context.Background(), "glob", []string{"web*"}, false)
			if err != nil || len(got.MasterErrors) != 1 || !strings.HasPrefix(got.MasterErrors[0], "n-a: ") ||
				len(got.Machines) != 1 {
				t.Errorf("one master denies access: got %+v, %v, want n-a failed and 1 machine", got, err)
			}
			masters["b"].InjectFault(salttest.Fault{Err: saltclient.ErrUnreachable})
			_, err = machineBackendOf(tc.nodes["c"]).Match(context.Background(), "glob", []string{"*"}, false)
			if model.CodeOf(err) != model.CodeUnavailable {
				t.Errorf("Match with no working master = %v, want CodeUnavailable", err)
			}
		})
}

func TestMatchWithoutMaster(t *testing.T) {
	withFleetCluster(t, nil, "", func(tc *testCluster, _ *salttest.Fleet, _ map[string]*salttest.FakeMaster) {
		_, err := machineBackendOf(tc.nodes["a"]).Match(context.Background(), "glob", []string{"*"}, false)
		if model.CodeOf(err) != model.CodeUnavailable ||
			!strings.Contains(err.Error(), "no node runs on a Salt master") {
			t.Errorf("Match = %v, want CodeUnavailable because no node is on a master", err)
		}
	})
}

// As with Salt, a listed machine that does not exist is unreachable, and the run fails.
func TestRunOnUnknownSimulatedMachineFails(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		for _, name := range nodeNames {
			tc.writeConfig(name,
				"saltpeter_config: {launcher: local, auth: none}\n"+
					"j: {schedule: '0 0 1 1 *', targets: ghost, target_type: list, command: 'true'}\n")
		}
		time.Sleep(15 * time.Second) // wait for the configuration to become active
		leader := tc.leader()
		run, err := leader.apiBackend.Start(tc.t.Context(), model.Actor{Name: "ann"},
			model.StartRequest{Job: "j"})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second)
		ended, _ := leader.state.View().Run(run.Num)
		ghost, _ := leader.state.View().Target(model.TargetRef{Run: run.Num})
		if ended.State != model.RunFailed || ghost.Machine != "ghost" || ghost.State != model.Unreachable ||
			ghost.Code != 255 {
			t.Errorf("run is %s with target %+v, want failed with ghost unreachable (255)", ended.State, ghost)
		}
	})
}

func TestMatchWithLocalLauncher(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(15 * time.Second) // wait for the configuration to become active
		backend := machineBackendOf(tc.leader())
		simulated := launchers.LocalMachines(tc.leader().state.View().Settings())
		got, err := backend.Match(context.Background(), "list", []string{simulated[0], "ghost"}, true)
		if err != nil || got.Launcher != model.LauncherLocal || got.Unknown != 1 || len(got.Machines) != 2 {
			t.Fatalf("Match = %+v, %v, want 2 local machines, 1 of them unknown", got, err)
		}
		for _, m := range got.Machines {
			if want := m.Machine != "ghost"; m.Known != want || *m.Up != want {
				t.Errorf("machine = %+v, want known and up unless it is ghost", m)
			}
		}
		_, err = backend.Match(context.Background(), "grain", []string{"a:b"}, false)
		if e, ok := errors.AsType[*model.Error](err); !ok || e.Hint == "" {
			t.Errorf("Match by grain = %v, want an error with a hint", err)
		}
	})
}

// Every node shows the machines that a run would have, even if the minions have to be asked through another node.
func TestMatchJobOnAnyNode(t *testing.T) {
	withFleetCluster(t, []string{"a", "b"}, "",
		func(tc *testCluster, fleet *salttest.Fleet, _ map[string]*salttest.FakeMaster) {
			// Each minion is connected to one master, and neither master has its data.
			for id, master := range map[string]string{"db07": "n-a", "db19": "n-b"} {
				fleet.UpdateMinion(id, func(m *salttest.Minion) {
					m.Grains, m.Masters = map[string]string{"role": "db"}, []string{master}
					m.UncachedOn = []string{"n-a", "n-b"}
				})
			}
			job := &model.Job{Name: "j", TargetType: "grain", Targets: []string{"role:db"}}
			for _, name := range nodeNames {
				matched, err := tc.nodes[name].salt.MatchJob(context.Background(), job, false)
				if got := machineNames(&matched); err != nil || !slices.Equal(got, []string{"db07", "db19"}) {
					t.Errorf("%s: machines = %q, error %v, want db07 and db19", name, got, err)
				}
			}
		})
}
