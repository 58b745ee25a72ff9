package app

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/salt"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// fakeMaster is a master of a fleet, standing on a node's host.
type fakeMaster struct{ *salttest.Fake }

func (m fakeMaster) Run(ctx context.Context) error { <-ctx.Done(); return nil }

// inThreeWithFleet runs a test with three nodes of which those named stand on masters of a fleet.
func inThreeWithFleet(t *testing.T, hosts []string, settings string, test func(w *three, fleet *salttest.Fleet, masters map[string]*salttest.Fake)) {
	t.Helper()
	fleet := salttest.NewFleet("db07", "db19", "web-12")
	masters := map[string]*salttest.Fake{}
	for _, name := range hosts {
		masters[name] = fleet.Master("n-" + name)
	}
	inThreeAs(t, func(w *three) {
		w.adjust = func(name string, o *Options) {
			if m := masters[name]; m != nil {
				o.Seams.Salt = fakeMaster{m}
			}
			w.writeText(name, "saltpeter_config: {launcher: salt, auth: none"+settings+"}\nj: {schedule: '0 0 1 1 *', targets: '*', command: 'true'}\n")
		}
	}, func(w *three) {
		time.Sleep(15 * time.Second) // the files are active, the nodes introduced
		test(w, fleet, masters)
	})
}

func reachOf(a *App) reach { return reach{a.salt, a.doctor} }

// Every node has the leader look at machines.
func TestDiagnoseOnAnyNode(t *testing.T) {
	inThreeWithFleet(t, []string{"a", "b"}, "", func(w *three, _ *salttest.Fleet, _ map[string]*salttest.Fake) {
		for _, name := range threeNames {
			h, err := reachOf(w.nodes[name]).Diagnose(context.Background(), []string{"ghost"})
			if err != nil || h.Healthy {
				t.Fatalf("%s: healthy %t, %v", name, h.Healthy, err)
			}
			said := map[string]bool{}
			for _, c := range h.Checks {
				said[c.Level+" "+c.Check+" "+c.Machine] = true
			}
			if !said["fail key ghost"] || !said["ok clock "] || !said["ok master "] {
				t.Errorf("%s: %+v", name, h.Checks)
			}
		}
	})
}

func machinesOf(m *api.Matched) []string {
	var out []string
	for i := range m.Machines {
		out = append(out, m.Machines[i].Machine)
	}
	return out
}

// Launches wait at the leader, whichever node is asked.
func TestMastersTellWhatWaitsAtTheLeader(t *testing.T) {
	inThreeWithFleet(t, []string{"a"}, "", func(w *three, _ *salttest.Fleet, masters map[string]*salttest.Fake) {
		masters["a"].Fail(salttest.Fault{Ops: []string{"resolve"}, Hang: true})
		ctx, cancel := context.WithCancel(context.Background())
		var asking sync.WaitGroup
		for range 10 { // two more than a master is asked at a time
			asking.Go(func() { _, _ = reachOf(w.leader()).Match(ctx, "glob", []string{"db*"}, false) })
		}
		time.Sleep(time.Second)
		for _, name := range threeNames {
			got := reachOf(w.nodes[name]).Masters(context.Background())
			if len(got) != 1 || got[0].Name != "n-a" || got[0].Waiting != 2 || got[0].InFlight != 8 {
				t.Errorf("%s: %+v", name, got)
			}
		}
		cancel()
		asking.Wait()
	})
}

// Every node says what an expression matches and through which master, also those that stand on none.
func TestMatchOnAnyNode(t *testing.T) {
	inThreeWithFleet(t, []string{"a", "b"}, "", func(w *three, fleet *salttest.Fleet, masters map[string]*salttest.Fake) {
		fleet.Change("db19", func(m *salttest.Minion) { m.Down = true })
		for _, name := range threeNames {
			r := reachOf(w.nodes[name])
			got, err := r.Match(context.Background(), "glob", []string{"db*"}, false)
			if err != nil || !slices.Equal(machinesOf(&got), []string{"db07", "db19"}) || len(got.Machines[0].Masters) != 2 || got.Machines[0].Up != nil {
				t.Errorf("%s: %+v, %v", name, got, err)
			}
			got, err = r.Match(context.Background(), "list", []string{"ghost", "db07", "db19"}, true)
			if err != nil || !slices.Equal(machinesOf(&got), []string{"db07", "db19", "ghost"}) || got.Unknown != 1 || got.Machines[2].Known {
				t.Fatalf("%s, a list: %+v, %v", name, got, err)
			}
			if up := got.Machines; !*up[0].Up || *up[1].Up || *up[2].Up {
				t.Errorf("%s: db07 alone is up, and it says %v %v %v", name, *up[0].Up, *up[1].Up, *up[2].Up)
			}
			if _, err = r.Match(context.Background(), "nodegroup", []string{"none"}, false); saltpeter.CodeOf(err) != saltpeter.CodeConfig || !strings.Contains(err.Error(), "unknown nodegroup") {
				t.Errorf("%s, unknown nodegroup: %v", name, err)
			}
		}
		masters["a"].Fail(salttest.Fault{Err: saltclient.ErrDenied})
		got, err := reachOf(w.nodes["c"]).Match(context.Background(), "glob", []string{"web*"}, false)
		if err != nil || len(got.Failed) != 1 || !strings.HasPrefix(got.Failed[0], "n-a: ") || len(got.Machines) != 1 {
			t.Errorf("one of two masters denies: %+v, %v", got, err)
		}
		masters["b"].Fail(salttest.Fault{Err: saltclient.ErrUnreachable})
		if _, err = (reachOf(w.nodes["c"])).Match(context.Background(), "glob", []string{"*"}, false); saltpeter.CodeOf(err) != saltpeter.CodeUnavailable {
			t.Errorf("no master answers: %v", err)
		}
	})
}

func TestMatchWithoutMaster(t *testing.T) {
	inThreeWithFleet(t, nil, "", func(w *three, _ *salttest.Fleet, _ map[string]*salttest.Fake) {
		_, err := reachOf(w.nodes["a"]).Match(context.Background(), "glob", []string{"*"}, false)
		if saltpeter.CodeOf(err) != saltpeter.CodeUnavailable || !strings.Contains(err.Error(), "no node runs on a Salt master") {
			t.Errorf("%v", err)
		}
	})
}

// TestRunOnMachineThatNobodyPlays: as with Salt, who stands in a list and is not there is unreachable, and the run has failed.
func TestRunOnMachineThatNobodyPlays(t *testing.T) {
	inThree(t, nil, func(w *three) {
		for _, name := range threeNames {
			w.writeText(name, "saltpeter_config: {launcher: local, auth: none}\nj: {schedule: '0 0 1 1 *', targets: ghost, target_type: list, command: 'true'}\n")
		}
		time.Sleep(15 * time.Second) // the files are active
		lead := w.leader()
		run, err := lead.control.Start(w.t.Context(), saltpeter.Actor{Name: "ann"}, saltpeter.StartRequest{Job: "j"})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second)
		ended, _ := lead.state.View().Run(run.Num)
		ghost, _ := lead.state.View().Target(saltpeter.TargetRef{Run: run.Num})
		if ended.State != saltpeter.RunFailed || ghost.Machine != "ghost" || ghost.State != saltpeter.Unreachable || ghost.Code != 255 {
			t.Errorf("%s with %+v", ended.State, ghost)
		}
	})
}

func TestMatchOnMachinesOfThisHost(t *testing.T) {
	inThree(t, nil, func(w *three) {
		time.Sleep(15 * time.Second) // the files are active
		r := reachOf(w.leader())
		played := salt.LocalMachines(w.leader().state.View().Settings())
		got, err := r.Match(context.Background(), "list", []string{played[0], "ghost"}, true)
		if err != nil || got.Launcher != saltpeter.LauncherLocal || got.Unknown != 1 || len(got.Machines) != 2 {
			t.Fatalf("%+v, %v", got, err)
		}
		for _, m := range got.Machines {
			if want := m.Machine != "ghost"; m.Known != want || *m.Up != want {
				t.Errorf("%+v", m)
			}
		}
		_, err = r.Match(context.Background(), "grain", []string{"a:b"}, false)
		if e, ok := errors.AsType[*saltpeter.Error](err); !ok || e.Hint == "" {
			t.Errorf("the local launcher knows no grains: %v", err)
		}
	})
}
