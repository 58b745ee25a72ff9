package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/app/launchers"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
)

// fakeMaster is a fake Salt master on a node's host. It has one minion, m1.
type fakeMaster struct {
	name         string
	mu           sync.Mutex // guards the fields below
	down         bool
	publishedIDs []model.LaunchID
	runCalls     int    // number of calls to Run
	lastFunc     string // the Salt function of the last publication

	executedIDs     []model.LaunchID // the publications that ran a command without a wrapper
	withholdReturns bool
	stdout          string // output of each executed command
	exitCode        int    // exit code of each executed command
}

var errMasterDown = fmt.Errorf("%w: played", saltclient.ErrUnreachable)

func (m *fakeMaster) Name() string { return m.name }

func (m *fakeMaster) Run(ctx context.Context) error {
	m.mu.Lock()
	m.runCalls++
	m.mu.Unlock()
	<-ctx.Done()
	return nil
}

func (m *fakeMaster) runCount() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.runCalls
}

func (m *fakeMaster) downErr() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.down {
		return errMasterDown
	}
	return nil
}

func (m *fakeMaster) setDown(down bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.down = down
}

func (m *fakeMaster) published() []model.LaunchID {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.publishedIDs)
}

func (m *fakeMaster) Resolve(context.Context, saltclient.TargetExpression) (saltclient.MatchResult, error) {
	return saltclient.MatchResult{Minions: []string{"m1"}}, m.downErr()
}

func (m *fakeMaster) Publish(_ context.Context, p *saltclient.Publication) ([]string, error) {
	if err := m.downErr(); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.publishedIDs, m.lastFunc = append(m.publishedIDs, p.ID), p.Function
	if p.Kwargs["redirect_stderr"] == true {
		m.executedIDs = append(m.executedIDs, p.ID)
	}
	return []string{"m1"}, nil
}

func (m *fakeMaster) Ping(_ context.Context, _ saltclient.Ping, answered func(string)) error {
	if err := m.downErr(); err != nil {
		return err
	}
	answered("m1")
	return nil
}

func (m *fakeMaster) Returns(_ context.Context, id model.LaunchID, _ []string, _ int) ([]saltclient.Return, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.withholdReturns || !slices.Contains(m.executedIDs, id) {
		return nil, nil
	}
	return []saltclient.Return{{Minion: "m1", Success: true, Code: m.exitCode, Stdout: cmp.Or(m.stdout, "hi\n")}}, nil
}

func (m *fakeMaster) lastFunction() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lastFunc
}

// executed returns the launch IDs of the commands that the master ran without a wrapper.
func (m *fakeMaster) executed() []model.LaunchID {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.executedIDs)
}

// setWithholdReturns controls whether Returns hides the results of executed commands.
func (m *fakeMaster) setWithholdReturns(withhold bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.withholdReturns = withhold
}

func (m *fakeMaster) Key(_ context.Context, minion string) ([]byte, error) {
	return []byte("key of " + minion), m.downErr()
}

func (*fakeMaster) KeyFingerprints(context.Context, string) (saltclient.KeyFingerprints, error) {
	return saltclient.KeyFingerprints{}, nil
}

func (*fakeMaster) KeyStatuses(context.Context, []string) (map[string]saltclient.KeyStatus, error) {
	return nil, nil
}

func (m *fakeMaster) Health(context.Context) (saltclient.Health, error) {
	return saltclient.Health{Version: "3007.14", Minions: 1}, m.downErr()
}

// withSaltCluster runs test on a three-node cluster with a job that is due every minute. The nodes listed in hosts run
// on fake Salt masters.
func withSaltCluster(t *testing.T, hosts []string, test func(tc *testCluster, masters map[string]*fakeMaster)) {
	t.Helper()
	masters := map[string]*fakeMaster{}
	for _, name := range hosts {
		masters[name] = &fakeMaster{name: "n-" + name}
	}
	withCustomCluster(t, func(tc *testCluster) {
		tc.adjustOptions = func(name string, o *Options) {
			if m := masters[name]; m != nil {
				o.Hooks.Salt = m
			}
			tc.writeConfig(name,
				"saltpeter_config: {launcher: salt, auth: none, waiting_wrappers: false}\n"+
					"j: {schedule: '* * * * *', targets: '*', command: 'true'}\n")
		}
	}, func(tc *testCluster) {
		// Wait until the configuration is active and the nodes have announced themselves.
		time.Sleep(15 * time.Second)
		test(tc, masters)
	})
}

// anyFollower returns the name of a node that is not the leader.
func (tc *testCluster) anyFollower() string {
	leader := tc.leader()
	for _, name := range nodeNames {
		if tc.nodes[name] != leader {
			return name
		}
	}
	return ""
}

// waitUntilLeader waits until the named node is the leader and returns that node.
func (tc *testCluster) waitUntilLeader(name string) *App {
	tc.t.Helper()
	for range 600 {
		if tc.nodes[name].leaderTerm.Load() != 0 {
			return tc.nodes[name]
		}
		time.Sleep(50 * time.Millisecond)
	}
	tc.t.Fatalf("%s is not the leader after 30s", name)
	return nil
}

// A leader without a Salt master publishes through another node's master, using the launch's own ID. If that master
// fails, the leader switches to the next one.
func TestLaunchThroughRemoteMasters(t *testing.T) {
	withSaltCluster(t, []string{"b", "c"}, func(tc *testCluster, masters map[string]*fakeMaster) {
		leader := tc.leader()
		if leader == tc.nodes["b"] || leader == tc.nodes["c"] {
			if err := leader.node.TransferTo(context.Background(), "a"); err != nil {
				t.Fatal(err)
			}
			leader = tc.waitUntilLeader("a")
		}
		time.Sleep(time.Minute)
		viaB, viaC := masters["b"].published(), masters["c"].published()
		if len(viaB)+len(viaC) == 0 {
			t.Fatalf("nothing was published; status: %+v", leader.salt.Client.States())
		}
		for _, id := range slices.Concat(viaB, viaC) {
			if targets := leader.state.View().TargetsOfLaunchOnMachine(id, "m1"); len(targets) != 1 {
				t.Errorf("published ID %s does not match exactly one recorded launch", id)
			}
		}
		if len(viaB) == 0 || len(viaC) == 0 {
			t.Errorf("published %d times through b and %d through c, want both used", len(viaB), len(viaC))
		}

		masters["b"].setDown(true)
		time.Sleep(time.Minute)
		if got := masters["c"].published(); len(got) == len(viaC) {
			t.Error("nothing was published through c while b was down")
		}
		if text := leader.salt.Fault(); text != "" {
			t.Errorf("Problem with one working master = %q, want none", text)
		}
		masters["c"].setDown(true)
		time.Sleep(30 * time.Second)
		if text := leader.salt.Fault(); !strings.Contains(text, "n-b: ") || !strings.Contains(text, "n-c: ") {
			t.Errorf("Problem with no working master = %q, want it to name both", text)
		}
	})
}

// With use_wrapper: false, each run is published exactly once, and Salt's return finishes it. That also holds across a
// leader change.
func TestRunWithoutWrapper(t *testing.T) {
	withSaltCluster(t, []string{"a", "b", "c"}, func(tc *testCluster, masters map[string]*fakeMaster) {
		for _, name := range nodeNames {
			tc.writeConfig(name,
				"saltpeter_config: {launcher: salt, auth: none, waiting_wrappers: false}\n"+
					"d: {schedule: '* * * * *', targets: '*', command: 'true', use_wrapper: false}\n")
		}
		time.Sleep(3 * time.Minute)
		for _, m := range masters { // from now on, no results arrive
			m.setWithholdReturns(true)
		}
		time.Sleep(time.Minute)
		if err := tc.leader().node.TransferTo(context.Background(), tc.anyFollower()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		for _, m := range masters {
			m.setWithholdReturns(false)
		}
		time.Sleep(time.Minute)
		v := tc.leader().state.View()
		job, _ := v.Job("d")
		publishCounts := map[model.LaunchID]int{}
		for _, m := range masters {
			for _, id := range m.executed() {
				publishCounts[id]++
			}
		}
		runs := 0
		for num := uint64(1); num <= job.StatusRun.Num; num++ {
			r, ok := v.Run(num)
			if !ok || r.Job != "d" {
				continue
			}
			runs++
			target, _ := v.Target(model.TargetRef{Run: num})
			if r.State != model.RunOK || target.StoredBytes != 3 || target.Assumed ||
				publishCounts[target.Launch] != 1 {
				t.Errorf("run %+v published %d times, target %+v, want OK, once, with 3 bytes",
					r, publishCounts[target.Launch], target)
			}
			if target.StartedMillis != target.GrantedMillis || target.EndedMillis <= target.StartedMillis {
				t.Errorf("target = %+v, want it started at the publish and ended later", target)
			}
		}
		if runs < 4 {
			t.Errorf("got %d runs, want at least 4", runs)
		}
	})
}

// The result of a crashed Windows program keeps its exit code and its line endings.
func TestWindowsResultIsStored(t *testing.T) {
	withSaltCluster(t, []string{"a"}, func(tc *testCluster, masters map[string]*fakeMaster) {
		const output = "one\r\ntwo"
		masters["a"].stdout = output
		masters["a"].exitCode = 0xC0000005
		for _, name := range nodeNames {
			tc.writeConfig(name, "saltpeter_config: {launcher: salt, auth: none, waiting_wrappers: false}\n"+
				"d: {schedule: '* * * * *', targets: '*', command: crash.exe, shell: cmd}\n")
		}
		time.Sleep(2 * time.Minute)
		v := tc.leader().state.View()
		job, _ := v.Job("d")
		if job.StatusRun == nil {
			t.Fatalf("no run has ended: %+v", job)
		}
		target, _ := v.Target(model.TargetRef{Run: job.StatusRun.Num})
		if target.State != model.Failed || target.Code != -1073741819 || target.StoredBytes != uint64(len(output)) {
			t.Errorf("target = %+v, want failed with code -1073741819 and %d bytes", target, len(output))
		}
	})
}

// The salt_launch setting selects the Salt function that starts wrappers.
func TestSaltLaunchSettingSelectsFunction(t *testing.T) {
	withSaltCluster(t, []string{"a"}, func(tc *testCluster, masters map[string]*fakeMaster) {
		for settings, want := range map[string]string{
			"": "cmd.run_all", ", salt_launch: saltpeter.launch": "saltpeter.launch",
		} {
			for _, name := range nodeNames {
				tc.writeConfig(name, "saltpeter_config: {launcher: salt, auth: none, waiting_wrappers: false"+settings+
					"}\nj: {schedule: '* * * * *', targets: '*', command: 'true'}\n")
			}
			time.Sleep(2 * time.Minute)
			if got := masters["a"].lastFunction(); got != want {
				t.Errorf("settings %q: function = %s, want %s", settings, got, want)
			}
		}
	})
}

func TestHealthFailsUnlessOneMasterWorks(t *testing.T) {
	cases := []struct {
		name          string
		masters, down []string
		wantHealthy   bool
	}{
		{name: "one of two is down", masters: []string{"b", "c"}, down: []string{"b"}, wantHealthy: true},
		{name: "all are down", masters: []string{"b", "c"}, down: []string{"b", "c"}},
		{name: "there is none"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			withSaltCluster(t, c.masters, func(tc *testCluster, masters map[string]*fakeMaster) {
				for _, name := range c.down {
					masters[name].setDown(true)
				}

				time.Sleep(30 * time.Second)

				for name, a := range tc.nodes {
					if got, err := a.members.Health(tc.t.Context()); err != nil || got.Healthy != c.wantHealthy {
						t.Errorf("Health on %s = %+v, %v, want healthy = %t", name, got, err, c.wantHealthy)
					}
				}
			})
		})
	}
}

// If no node runs on a Salt master, ticks are recorded as skipped and manual runs are rejected immediately.
func TestTicksAreSkippedWithoutMaster(t *testing.T) {
	withSaltCluster(t, nil, func(tc *testCluster, _ map[string]*fakeMaster) {
		time.Sleep(2 * time.Minute)
		v := tc.leader().state.View()
		skips := v.Skips("j")
		if len(skips) != 1 || skips[0].Reason != model.SkipNoLauncher || skips[0].Count < 2 {
			t.Errorf("skips = %+v, want one SkipNoLauncher with a count of at least 2", skips)
		}
		if text := tc.leader().salt.Fault(); !strings.HasPrefix(text, "no Salt connection: ") {
			t.Errorf("Problem = %q, want no Salt connection", text)
		}
		for name, a := range tc.nodes {
			start := time.Now()
			_, err := a.apiBackend.Start(tc.t.Context(), model.Actor{Name: "ann"}, model.StartRequest{Job: "j"})
			if e, ok := errors.AsType[*model.Error](err); !ok || e.Code != model.CodeConflict ||
				e.Hint != launchers.NoMasterHint || time.Since(start) > time.Second {
				t.Errorf("Start on %s after %v: %v, want CodeConflict with NoMasterHint within 1s",
					name, time.Since(start), err)
			}
			_, err = a.apiBackend.Start(tc.t.Context(), model.Actor{Name: "ann"},
				model.StartRequest{Job: "none"})
			if model.CodeOf(err) != model.CodeNotFound {
				t.Errorf("Start of an unknown job = %v, want CodeNotFound", err)
			}
		}
	})
}

// A node gets a minion's key from a node that runs on a Salt master. If no master is reachable, the error says so
// instead of rejecting the minion.
func TestKeysAreFetchedFromRemoteMaster(t *testing.T) {
	withSaltCluster(t, []string{"b"}, func(tc *testCluster, masters map[string]*fakeMaster) {
		for _, name := range []string{"a", "b", "c"} {
			for key, err := range tc.nodes[name].salt.Client.Keys(context.Background(), "m1") {
				if err != nil || string(key) != "key of m1" {
					t.Errorf("%s: key = %q, %v, want the key of m1", name, key, err)
				}
			}
		}
		masters["b"].setDown(true)
		for _, err := range tc.nodes["c"].salt.Client.Keys(context.Background(), "m1") {
			if !errors.Is(err, saltclient.ErrUnreachable) {
				t.Errorf("with no working master: error = %v, want ErrUnreachable", err)
			}
		}
	})
}

// A node that knows of a newer term rejects publications from a deposed leader.
func TestRemoteMasterRejectsDeposedLeader(t *testing.T) {
	withSaltCluster(t, []string{"a", "b", "c"}, func(tc *testCluster, masters map[string]*fakeMaster) {
		follower := tc.anyFollower()
		leader := tc.leader()
		oldTerm := leader.leaderTerm.Load()
		send := func(ctx context.Context, request []byte) ([]byte, error) {
			return leader.peers.AskBytes(ctx, follower, peer.Salt, request)
		}
		remote := &saltclient.RemoteMaster{Node: "x", RoundTrip: send, Term: func() uint64 { return oldTerm }}
		before := len(masters[follower].published())
		p := &saltclient.Publication{ID: 1, Target: saltclient.TargetExpression{Type: "list", Text: []string{"m1"}}}
		if _, err := remote.Publish(context.Background(), p); err != nil ||
			len(masters[follower].published()) != before+1 {
			t.Fatalf("Publish by the leader = %v, want one publication", err)
		}
		if err := leader.node.TransferTo(context.Background(), follower); err != nil {
			t.Fatal(err)
		}
		tc.waitUntilLeader(follower)
		before = len(masters[follower].published())
		if _, err := remote.Publish(context.Background(), p); !errors.Is(err, saltclient.ErrUnreachable) ||
			len(masters[follower].published()) != before {
			t.Errorf("Publish by a deposed leader = %v, want ErrUnreachable and no publication", err)
		}
	})
}

// With the local launcher, a node does not connect to the Salt master on its host until the settings select Salt.
func TestMasterIsUnusedWithLocalLauncher(t *testing.T) {
	withSaltCluster(t, []string{"a", "b", "c"}, func(tc *testCluster, masters map[string]*fakeMaster) {
		if n := masters["a"].runCount(); n != 1 {
			t.Fatalf("with launcher salt the master was started %d times, want 1", n)
		}
		for _, name := range nodeNames {
			tc.writeJob(name, "j")
		}
		time.Sleep(15 * time.Second) // wait for the configuration to become active
		tc.stop("a")
		tc.start("a")
		time.Sleep(15 * time.Second) // wait for the node to catch up
		if n := masters["a"].runCount(); n != 1 {
			t.Error("the master's run count changed with launcher local")
		}
		for _, name := range nodeNames {
			tc.writeConfig(name,
				"saltpeter_config: {launcher: salt, auth: none, waiting_wrappers: false}\n"+
					"j: {schedule: '0 0 1 1 *', targets: '*', command: 'true'}\n")
		}
		time.Sleep(15 * time.Second) // wait for the configuration to become active
		if n := masters["a"].runCount(); n != 2 {
			t.Errorf("back on launcher salt the master was started %d times, want 2", n)
		}
	})
}

// A command's output comes back through another node's master, however large it is.
func TestLargeOutputThroughRemoteMaster(t *testing.T) {
	withSaltCluster(t, []string{"b"}, func(tc *testCluster, masters map[string]*fakeMaster) {
		if tc.leader() == tc.nodes["b"] {
			if err := tc.leader().node.TransferTo(context.Background(), "a"); err != nil {
				t.Fatal(err)
			}
			tc.waitUntilLeader("a")
		}
		const size = 1100 << 10
		masters["b"].stdout = strings.Repeat("x", size)
		for _, name := range nodeNames {
			tc.writeConfig(name,
				"saltpeter_config: {launcher: salt, auth: none, waiting_wrappers: false}\n"+
					"d: {schedule: '* * * * *', targets: '*', command: 'true', use_wrapper: false}\n")
		}
		time.Sleep(2 * time.Minute)
		v := tc.leader().state.View()
		job, _ := v.Job("d")
		if job.StatusRun == nil {
			t.Fatalf("no run has ended: %+v", job)
		}
		target, _ := v.Target(model.TargetRef{Run: job.StatusRun.Num})
		if target.State != model.OK || target.StoredBytes != 1<<20 || target.StoredBytes+target.LeftOutBytes != size {
			t.Errorf("target is %s, %d bytes stored, %d left out (%s), want OK, 1 MiB and the rest",
				target.State, target.StoredBytes, target.LeftOutBytes, target.Text)
		}
	})
}
