package app

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// If sp_wrapper is missing on the host that simulates a machine, both the run and spctl doctor report that immediately.
func TestLocalLauncherReportsMissingWrapper(t *testing.T) {
	withCustomCluster(t, func(tc *testCluster) {
		tc.adjustOptions = func(name string, _ *Options) {
			tc.writeConfig(name,
				"saltpeter_config: {launcher: local, auth: none, default_wrapper_path: /nowhere/sp_wrapper}\n"+
					"j: {schedule: '0 0 1 1 *', targets: local-1, command: 'true'}\n"+
					"own: {schedule: '0 0 1 1 *', targets: local-1, command: 'true', "+
					"wrapper_path: /other/sp_wrapper}\n")
		}
	}, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		leader := tc.leader()
		run, err := leader.apiBackend.Start(tc.t.Context(), model.Actor{Name: "ann"},
			model.StartRequest{Job: "j"})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		got, _ := leader.state.View().FindTarget(run.Num, "local-1")
		want := "sp_wrapper is not at /nowhere/sp_wrapper on the host of " + leader.opts.Node.Name
		if got.State != model.NotStarted || !strings.HasPrefix(got.Text, want) {
			t.Errorf("target is %v %q after 2s, want not started with %q", got.State, got.Text, want)
		}
		for _, name := range nodeNames {
			diagnosis, err := machineBackendOf(tc.nodes[name]).Diagnose(context.Background(), []string{"local-1"})
			if err != nil || diagnosis.Healthy {
				t.Fatalf("%s: healthy = %t, error %v, want false and no error", name, diagnosis.Healthy, err)
			}
			var failures strings.Builder
			for _, c := range diagnosis.Checks {
				if c.Level == api.LevelFail {
					failures.WriteString(c.Check + " " + c.Machine + ": " + c.Text + "\n")
				}
			}
			for _, want := range []string{
				"wrapper : sp_wrapper is not at /nowhere/sp_wrapper on the host of n-" + name,
				"wrapper : sp_wrapper is not at /other/sp_wrapper on the host of n-" + name,
				"wrapper local-1: sp_wrapper is not at /nowhere/sp_wrapper on the host of " + leader.opts.Node.Name,
			} {
				if !strings.Contains(failures.String(), want) {
					t.Errorf("%s: no %q in\n%s", name, want, failures.String())
				}
			}
		}
	})
}

// Every node can verify a machine that another host simulates. So it does not matter which node leads, or which node
// the wrapper reconnects to.
func TestSimulatedMachineIsVerifiedOnEveryNode(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		transcript := []byte("transcript")
		for _, host := range nodeNames {
			_, key, ok := tc.nodes[host].launchKeys.LocalMachineKey(1, "local-1")
			if !ok {
				t.Fatalf("%s has no key for a machine that it simulates", host)
			}
			for _, node := range nodeNames {
				verify := func(machine string) error {
					proof := wire.SignWithFileKey(key, transcript)
					return tc.nodes[node].newIdentityVerifier().Verify(t.Context(), machine, proof, transcript)
				}
				if err := verify("local-1"); err != nil {
					t.Errorf("proof from the host of %s was rejected by %s: %v", host, node, err)
				}
				if err := verify("local-2"); err == nil {
					t.Errorf("%s accepted the proof of local-1 for local-2", node)
				}
			}
		}
	})
}

// The scheduler passes only a part of a large fleet to the state machine. The run must still get enough machines, and
// record all those under maintenance (G5).
func TestPickFromLargeFleetRespectsMaintenance(t *testing.T) {
	const machinesPerGroup, wanted = 200, 3
	var machines []string
	for i := range machinesPerGroup {
		machines = append(machines, fmt.Sprint("db-", i), fmt.Sprint("web-", i))
	}
	withCustomCluster(t, func(tc *testCluster) {
		tc.adjustOptions = func(name string, _ *Options) {
			tc.writeConfig(name, fmt.Sprintf(
				"saltpeter_config: {launcher: local, auth: none, default_wrapper_path: /none, local_minions: [%s]}\n"+
					"j: {schedule: never, targets: '*', number_of_targets: %d, command: 'true'}\n",
				strings.Join(machines, ", "), wanted))
		}
	}, func(tc *testCluster) {
		time.Sleep(10 * time.Second) // fake time
		leader, ctx, actor := tc.leader(), tc.t.Context(), model.Actor{Name: "ann"}
		window := model.Window{Scope: model.ScopeMachine, Name: "db-*", IsPattern: true}
		if _, err := leader.apiBackend.SetWindow(ctx, actor, window); err != nil {
			tc.t.Fatal(err)
		}
		run, err := leader.apiBackend.Start(ctx, actor, model.StartRequest{Job: "j"})
		if err != nil {
			tc.t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		got := map[string]int{}
		leader.state.View().TargetsOf(run.Num, 0, func(target model.Target) bool {
			group, _, _ := strings.Cut(target.Machine, "-")
			got[group+" "+target.State.String()]++
			return true
		})
		// The picked machines don't start the command, because there is no wrapper.
		want := map[string]int{"db maintenance": machinesPerGroup, "web not-started": wanted}
		if !maps.Equal(got, want) {
			tc.t.Errorf("targets = %v, want %v", got, want)
		}
	})
}
