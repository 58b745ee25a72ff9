package app

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"go/token"
	"maps"
	"net"
	"net/http"
	"os"
	"path"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"uuid"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/app/alerts"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/delivery"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/fields"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/saltclient/salttest"
	"github.com/syscollective/saltpeter/scheduler"
	"github.com/syscollective/saltpeter/wsgateway"
)

// The packages' own tests connect their safeguards themselves. The tests in this file check that a node does so too.

// unsetOnPurpose lists the options that a new node leaves unset, with the reasons.
var unsetOnPurpose = map[string]string{
	"cluster.Config.RefusesJoins":     "only while a standalone node waits to join",
	"cluster.Config.WaitForAdmission": "only while a node joins, or has lost its log",
	"cluster.Config.Memory":           "for tests",
	"cluster.Config.WrapLogStore":     "for tests",
	"cluster.Config.WrapStableStore":  "for tests",
	"fsm.Options.CompactRunsAtOnce":   "for tests",
	"local.Launcher.BasicLauncher":    "has no fields",
	"member.Membership.State":         "state, not an option",
	"outlog.Options.MaxOpenFiles":     "has a default",
	"outlog.Options.SegmentBytes":     "has a default",
	"server.Config.TLS":               "replaced by Server.SetTLS",
	"wsgateway.Config.Limits":         "has defaults",
}

// optionFinder collects the options of a node's components. These are the fields of structs whose names end in Options
// or Config, and the exported fields and callbacks of the structs in app's subpackages.
type optionFinder struct {
	isSet   map[string]bool // by package, type and field; false if any instance lacks the option
	visited map[uintptr]bool
}

func (f *optionFinder) visit(v reflect.Value) {
	const module = "github.com/syscollective/saltpeter/"
	if v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	if v.Kind() == reflect.Pointer && !f.visited[v.Pointer()] {
		f.visited[v.Pointer()] = true
		v = v.Elem()
	}
	if v.Kind() != reflect.Struct {
		return
	}
	pkg, isOwn := strings.CutPrefix(v.Type().PkgPath(), module)
	if !isOwn || pkg == "config" || v.Type() == reflect.TypeFor[Options]() { // these are the user's and the test's
		return
	}

	holdsOptions := func(t reflect.Type) bool {
		return strings.HasSuffix(t.Name(), "Options") || strings.HasSuffix(t.Name(), "Config")
	}
	isPartOfApp := pkg == "app" || strings.HasPrefix(pkg, "app/")
	for field, value := range v.Fields() {
		isComponent := v.Type() == reflect.TypeFor[App]() && value.Kind() == reflect.Pointer
		isExported := field.IsExported() && token.IsExported(v.Type().Name())
		isDependency := isPartOfApp && (isExported || value.Kind() == reflect.Func)
		isOption := holdsOptions(v.Type()) || isDependency || isComponent
		if isOption {
			name := path.Base(pkg) + "." + v.Type().Name() + "." + field.Name
			wasSet, isKnown := f.isSet[name]
			f.isSet[name] = !value.IsZero() && (wasSet || !isKnown)
		}
		// Raft is already running, and changes the other fields of the packages outside app.
		if isOption || isPartOfApp || holdsOptions(field.Type) {
			f.visit(value)
		}
	}
}

// Most components accept a nil option, and silently do without its safeguard.
func TestNodeSetsEveryOption(t *testing.T) {
	dir, node := setUpNode(t)
	getent := "#!/bin/sh\necho " + socketGroup + ":*:" + strconv.Itoa(max(os.Getgid(), 1)) + ":\n"
	if err := os.WriteFile(dir+"/getent", []byte(getent), 0o700); err != nil { //nolint:gosec // must be executable
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH")) // most hosts lack the socket's group
	ownAddr := func(i int) string { return net.JoinHostPort(loopbackAddr(), strconv.Itoa(firstPort()+i)) }
	peers := []cluster.Peer{{ID: "a", Addr: ownAddr(6)}, {ID: "b", Addr: ownAddr(7)}}
	var stateOptions fsm.Options
	var clusterConfig cluster.Config
	a, err := New(Options{Node: node, NodeID: "a", ClusterID: uuid.NewV4().String(), Peers: peers, Hooks: Hooks{
		DiskSpace:     func() (free, total uint64) { return 1 << 30, 2 << 30 },
		Salt:          fleetMaster{salttest.NewFleet().NewMaster("n")},
		FSMOptions:    func(o *fsm.Options) { stateOptions = *o },
		ClusterConfig: func(c *cluster.Config) { clusterConfig = *c },
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	settings := model.Settings{Launcher: model.LauncherLocal, SaltAPI: []model.SaltAPI{{PasswordEnv: "P"}}}
	finder := optionFinder{isSet: map[string]bool{}, visited: map[uintptr]bool{}}

	for _, root := range []any{
		a, stateOptions, clusterConfig, a.newAlertWatcher(1), a.newOutageReporter(), a.newDiskFailureReporter(),
		a.salt.Launcher(&settings),
	} {
		finder.visit(reflect.ValueOf(root))
	}

	for _, name := range slices.Sorted(maps.Keys(finder.isSet)) {
		if !finder.isSet[name] && unsetOnPurpose[name] == "" {
			t.Errorf("%s is unset: set it, or give the reason in unsetOnPurpose", name)
		}
	}
	if timings := clusterConfig.Timings; timings.Multiplier == 0 || timings.TrailingLogs == 0 {
		t.Errorf("Raft's timings = %+v, want raft_multiplier and the limits of a small disk", timings)
	}
	for name := range unsetOnPurpose {
		if isSet, isFound := finder.isSet[name]; isSet || !isFound {
			t.Errorf("%s is set or wasn't found, but is listed in unsetOnPurpose", name)
		}
	}
	for _, name := range []string{
		"scheduler.Options.Clocks", "wsgateway.Config.Identity", "server.Config.Node", "saltclient.Options.IsLeader",
		"ingest.Options.Admit", "sinks.Options.HasDiskSpace", "local.Options.SecretEnvVars",
	} {
		if _, isFound := finder.isSet[name]; !isFound {
			t.Errorf("optionFinder no longer reaches %s", name)
		}
	}
}

// countGoroutinesByFunction returns how many goroutines of the caller's synctest bubble are inside each function.
func countGoroutinesByFunction() map[string]int {
	synctest.Wait()
	buffer := make([]byte, 8<<20)
	stacks := strings.Split(string(buffer[:runtime.Stack(buffer, true)]), "\n\n")
	bubble := regexp.MustCompile(`synctest bubble \d+\b`).FindString(stacks[0])
	counts := map[string]int{}
	for _, stack := range stacks {
		if !strings.Contains(stack, bubble) {
			continue
		}
		for line := range strings.Lines(stack) {
			if end := strings.LastIndex(line, "("); end > 0 {
				counts[line[:end]]++
			}
		}
	}
	return counts
}

// idleGossip is a gossip layer that keeps running, but finds no nodes.
type idleGossip struct{ member.NoGossip }

func (idleGossip) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// Many loops matter only after a fault, so nothing else shows that one was never started.
func TestNodesRunEveryLoop(t *testing.T) {
	withCluster(t, idleGossip{}, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		a := tc.leader()
		onEveryNode := []any{
			a.node.Run, a.waitForStateMachineHalt, a.changes.Deliver, a.files.Run, a.watchSettings,
			a.files.ReloadOnRequest, a.files.TrackActive, a.membership.Run, a.diskGuard.Watch,
			(*delivery.OutageReporter).Run, (*delivery.DiskFailureReporter).ReportRemovals,
			(*delivery.DiskFailureReporter).ReportRecovery, idleGossip.Run, a.salt.Run,
			a.announcer.Run, a.gateways.Announce, a.localStandbys.Run, a.segments.Fetch, a.members.WatchHealth,
			a.stateChecker.Run, a.scrubber.Run, a.jobLogs.Run, a.gateway.Serve, a.api.RefreshSummariesLoop, a.api.Serve,
		}
		onLeader := []any{
			a.clusterStandbys.Lead, a.scheduler.Lead, a.files.Lead, a.runHousekeeping, a.clocks.Watch,
			a.diskGuard.TransferIfNearlyFull, a.voters.TransferIfUnfit, (*delivery.EventForwarder).Lead,
			(*alerts.Watcher).Lead, (*alerts.Watcher).ReportJobs,
		}

		counts := countGoroutinesByFunction()

		for want, loops := range map[int][]any{len(nodeNames): onEveryNode, 1: onLeader} {
			for _, loop := range loops {
				name := strings.TrimSuffix(runtime.FuncForPC(reflect.ValueOf(loop).Pointer()).Name(), "-fm")
				if counts[name] != want {
					tc.t.Errorf("%s runs on %d nodes, want %d", name, counts[name], want)
				}
			}
		}
	})
}

func TestNodeHandlesEveryKindOfRequest(t *testing.T) {
	source, err := os.ReadFile("peer/kinds.go")
	kinds := regexp.MustCompile(`(\w+) += (Leader)?Kind\{(?:Number: )?(\d+)`).FindAllStringSubmatch(string(source), -1)
	if err != nil || len(kinds) < 25 {
		t.Fatalf("found %d kinds (%v); has the file changed?", len(kinds), err)
	}
	_, node := setUpNode(t)
	a, err := New(Options{Node: node, Hooks: Hooks{DiskSpace: halfFullDisk}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()

	for _, kind := range kinds {
		number, _ := strconv.Atoi(kind[3])
		table := map[string]string{"Leader": "leader", "": "node"}[kind[2]]
		if !reflect.ValueOf(a.handlers).FieldByName(table).MapIndex(reflect.ValueOf(byte(number))).IsValid() {
			t.Errorf("peer.%s has no handler", kind[1])
		}
	}
}

// proposalSpy calls observe with each command that a node proposes.
type proposalSpy struct {
	Proposer
	observe func(fsm.Envelope, fsm.Command)
}

func (s proposalSpy) Propose(ctx context.Context, prio cluster.Priority, b []byte) (cluster.ProposalResult, error) {
	if envelope, cmd, err := fsm.Decode(b); err == nil {
		s.observe(envelope, cmd)
	}
	return s.Proposer.Propose(ctx, prio, b)
}

// G7: the state machine accepts a decision without a term from any leader.
func TestLeaderDecisionsCarryItsTerm(t *testing.T) {
	var mu sync.Mutex
	terms := map[string][]uint64{} // by command
	observe := func(envelope fsm.Envelope, cmd fsm.Command) {
		mu.Lock()
		defer mu.Unlock()
		name := reflect.TypeOf(cmd).Elem().Name()
		terms[name] = append(terms[name], envelope.Term)
	}
	withCustomCluster(t, func(tc *testCluster) {
		tc.adjustOptions = func(name string, o *Options) {
			o.Hooks.WrapProposer = func(p Proposer) Proposer { return proposalSpy{p, observe} }
			tc.writeConfig(name, "saltpeter_config: {launcher: local, default_wrapper_path: /none, notify: [ops]}\n"+
				"saltpeter_notify: {ops: {webhook_file: "+tc.dir+"/missing}}\n"+
				"j: {schedule: '*/10 * * * * *', targets: local-1, command: 'true'}\n")
		}
	}, func(tc *testCluster) {
		time.Sleep(30 * time.Second)

		term := tc.leader().node.Status().Term
		mu.Lock()
		defer mu.Unlock()
		for _, name := range []string{
			"ApplyConfig", "ClaimRuns", "SetTargets", "EndTargets", "ReportProblems", "SetLaunchKey", "SetVoters",
		} {
			if got := slices.Compact(terms[name]); !slices.Equal(got, []uint64{term}) {
				tc.t.Errorf("%s was proposed with the terms %v, want %d", name, got, term)
			}
		}
	})
}

// G2: the times that a job has missed need a reason, even if its new schedule no longer has them.
func TestTimesMissedBeforeOfflineEditAreRecorded(t *testing.T) {
	withCustomCluster(t, func(tc *testCluster) {
		tc.adjustOptions = func(name string, _ *Options) {
			tc.writeConfig(name, "saltpeter_config: {launcher: local, default_wrapper_path: /none}\n"+
				"j: {schedule: '* * * * *', targets: local-1, command: 'true'}\n")
		}
	}, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		tc.adjustOptions = nil
		for _, name := range nodeNames {
			tc.stop(name)
		}
		time.Sleep(3 * time.Minute)

		for _, name := range nodeNames {
			tc.writeJob(name, "j")
			tc.start(name)
		}
		time.Sleep(20 * time.Second)

		view := tc.leader().state.View()
		var skipped uint64
		for _, skip := range view.Skips("j") {
			skipped += skip.Count
		}
		if _, hasRun := view.Run(1); hasRun || skipped != 3 {
			tc.t.Errorf("a run exists: %t, skips = %+v, want only 3 skipped times", hasRun, view.Skips("j"))
		}
	})
}

// withFakeLauncher runs test on a cluster whose configuration is active, and which starts no wrappers.
func withFakeLauncher(t *testing.T, test func(tc *testCluster)) {
	withCustomCluster(t, func(tc *testCluster) {
		tc.adjustOptions = func(_ string, o *Options) {
			o.Hooks.WrapLauncher = func(l scheduler.Launcher) scheduler.Launcher { return fakeLauncher{l} }
		}
	}, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		test(tc)
	})
}

// G5: planned maintenance also stops a wrapper that was launched before it began.
func TestMaintenanceStopsLaunchedWrapper(t *testing.T) {
	withFakeLauncher(t, func(tc *testCluster) {
		leader, ctx, actor := tc.leader(), tc.t.Context(), model.Actor{Name: "ann"}
		run, err := leader.apiBackend.Start(ctx, actor, model.StartRequest{Job: "j"})
		if err != nil {
			tc.t.Fatal(err)
		}
		time.Sleep(time.Second)
		target, _ := leader.state.View().FindTarget(run.Num, "m1")
		window := model.Window{
			Scope: model.ScopeMachine, Name: "m1", Planned: true,
			FromMillis: time.Now().Add(time.Second).UnixMilli(),
		}
		if _, err := leader.apiBackend.SetWindow(ctx, actor, window); err != nil || target.State != model.Launched {
			tc.t.Fatalf("SetWindow = %v with a target that is %s, want it launched", err, target.State)
		}
		time.Sleep(2 * time.Second)

		grant, err := leader.ingest.Start(ctx, model.GrantRequest{
			Wrapper: model.WrapperInfo{Launch: target.Launch, Machine: "m1"},
			Ref:     target.Ref, Nonce: model.Nonce{1}, RequestNum: 1,
		})

		if err != nil || grant.Granted || !strings.Contains(grant.Refusal, "maintenance") {
			tc.t.Errorf("Start = %+v, %v, want a refusal because of maintenance", grant, err)
		}
	})
}

// G6: a follower that the leader's entries reach late must wait for them.
func TestLaggingFollowerShowsConfirmedChange(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		leader, follower, ctx := tc.leader(), tc.anyFollower(), tc.t.Context()
		tc.net.SetDelay(leader.membership.NodeID, follower, 100*time.Millisecond)
		window := model.Window{Scope: model.ScopeMachine, Name: "m1"}
		if _, err := leader.apiBackend.SetWindow(ctx, model.Actor{Name: "ann"}, window); err != nil {
			tc.t.Fatal(err)
		}

		const allowStale = false
		view, err := tc.nodes[follower].apiBackend.Read(ctx, allowStale)

		if err != nil || len(view.Windows()) != 1 {
			tc.t.Errorf("the follower doesn't show the window (%v)", err)
		}
	})
}

func TestGatewayAcceptsOnlyRightKeyAndToken(t *testing.T) {
	saltKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	der, _ := x509.MarshalPKIXPublicKey(&saltKey.PublicKey)
	fleet := salttest.NewFleet("m1", "m2")
	fleet.SetKey("m1", pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
	var gateway wsgateway.Config
	withCustomCluster(t, func(tc *testCluster) {
		tc.adjustOptions = func(name string, o *Options) {
			o.Hooks.Salt = fleetMaster{fleet.NewMaster("n-" + name)}
			o.Hooks.GatewayConfig = func(c *wsgateway.Config) { gateway = *c }
			tc.writeConfig(name, "saltpeter_config: {launcher: salt}\n")
		}
	}, func(tc *testCluster) {
		time.Sleep(15 * time.Second)
		ctx, transcript := tc.t.Context(), []byte("transcript")
		saltProof, _ := wire.SignWithSaltKey(saltKey, transcript)
		_, localKey, _ := tc.leader().launchKeys.LocalMachineKey(1, "m1")
		localProof := wire.SignWithFileKey(localKey, transcript)
		token, _, _ := tc.leader().launchKeys.Secrets(1)

		keyErr := gateway.Identity.Verify(ctx, "m1", saltProof, transcript)
		if err := errors.Join(keyErr, gateway.Tokens.Verify(ctx, 1, token)); err != nil {
			tc.t.Errorf("the right key or token is refused: %v", err)
		}
		for name, err := range map[string]error{
			"another minion's key":      gateway.Identity.Verify(ctx, "m2", saltProof, transcript),
			"a simulated machine's key": gateway.Identity.Verify(ctx, "m1", localProof, transcript),
			"a missing proof":           gateway.Identity.Verify(ctx, "m1", nil, transcript),
			"another launch's token":    gateway.Tokens.Verify(ctx, 2, token),
		} {
			if err == nil {
				tc.t.Errorf("%s is accepted", name)
			}
		}
	})
}

func TestNewFreesSpaceOnFullDisk(t *testing.T) {
	_, node := setUpNode(t)
	leftovers := []string{node.DataDir + "/reserve", node.DataDir + "/restore-1.tmp"}
	err := errors.Join(os.Mkdir(node.DataDir, 0o700),
		os.WriteFile(leftovers[0], nil, 0o600), os.WriteFile(leftovers[1], nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}

	a, err := New(Options{Node: node, Hooks: Hooks{DiskSpace: func() (uint64, uint64) { return 0, 100 << 30 }}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()

	for _, path := range leftovers {
		if _, err := os.Stat(path); err == nil {
			t.Errorf("%s still exists", path)
		}
	}
}

// The node couldn't accept that run's wrappers, so they must use the other nodes.
func TestNodeWithoutKeyOfUnfinishedRunStops(t *testing.T) {
	withFakeLauncher(t, func(tc *testCluster) {
		(&lateNodeFixture{testCluster: tc, ackedOutput: map[model.TargetRef][]byte{}}).startRun("k")
		follower := tc.anyFollower()
		tc.stop(follower)
		opts := tc.nodeOptions(follower)
		opts.Node.KeyFile = tc.dir + "/other-key"
		if err := os.WriteFile(opts.Node.KeyFile, []byte(keys.Generate().Hex()), 0o600); err != nil {
			tc.t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(tc.t.Context(), 20*time.Second)
		defer cancel()

		err := Serve(ctx, opts)

		if err == nil || !strings.Contains(err.Error(), "does not list the key") {
			tc.t.Errorf("Serve = %v, want an error about the missing key", err)
		}
	})
}

// What a gateway knows about its wrappers is obsolete after a restore or recovery.
func TestNewEpochDisconnectsWrappers(t *testing.T) {
	withCustomCluster(t, func(tc *testCluster) {
		tc.adjustOptions = func(_ string, o *Options) {
			o.Hooks.GatewayConfig = func(c *wsgateway.Config) { c.TLS = nil }
		}
	}, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return tc.net.Host("m1").Dial(ctx, addr) }
		conn, _, err := websocket.Dial(tc.t.Context(), "ws://a:8889"+wire.Path, &websocket.DialOptions{
			HTTPClient: &http.Client{Transport: &http.Transport{DialContext: dial}},
		})
		if err != nil {
			tc.t.Fatal(err)
		}
		defer conn.CloseNow()
		synctest.Wait() // until the gateway has registered the connection
		ctx, cancel := context.WithTimeout(tc.t.Context(), 2*time.Second)
		defer cancel()

		cmd := &fsm.BeginEpoch{Epoch: tc.leader().state.View().Epoch() + 1}
		if _, err := commit.ProposeViaLeader[fsm.Done](ctx, tc.leader().peers, model.Actor{}, cmd); err != nil {
			tc.t.Fatal(err)
		}
		for err == nil {
			_, _, err = conn.Read(ctx)
		}

		if ctx.Err() != nil {
			tc.t.Error("the connection stayed open")
		}
	})
}

// G2: the lost nodes may have run these times, so they get a reason of their own.
func TestRecoveryRecordsSkippedTimes(t *testing.T) {
	n := newRealNode(t, "10m", "schedule: '0 0 1 1 *', command: 'true'")
	now := time.Now()
	setYear := func(year int) Hooks {
		return Hooks{Wall: func() time.Time { return time.Date(year, 6, 1, 0, 0, 0, 0, time.UTC).Add(time.Since(now)) }}
	}
	n.start(setYear(2030))
	epoch := n.state.View().Epoch()
	n.stop()
	editIdentity(t, n.config.DataDir, func(id map[string]any) { id["recovered"] = true })

	n.start(setYear(2031))
	await.True(t, "a new epoch", func() bool { return n.state.View().Epoch() > epoch })

	if skips := n.state.View().Skips("j"); len(skips) != 1 || skips[0].Reason != model.SkipRecovered {
		t.Errorf("skips = %+v, want one because of the recovery", skips)
	}
}

// Other nodes rely on a node's record and health report. The fields that may be unset describe faults or pending work.
func TestLeaderDescribesItself(t *testing.T) {
	withCustomCluster(t, func(tc *testCluster) {
		tc.adjustOptions = func(name string, o *Options) {
			o.Node.AvoidLeading = true
			o.Hooks.Salt = fleetMaster{salttest.NewFleet().NewMaster(name)}
		}
	}, func(tc *testCluster) {
		for _, from := range nodeNames {
			for _, to := range nodeNames {
				tc.net.SetDelay(from, to, 2*time.Millisecond)
			}
		}
		time.Sleep(20 * time.Second)
		tc.leader().inspectAfterCheckpoint(tc.t.Context())

		report, _ := tc.leader().healthReport(struct{}{})

		fields.AssertSet(tc.t, tc.leader().announcer.NodeInfo(), "BaseDigest")
		fields.AssertSet(tc.t, report, "MissingSegments", "ConfigErrors", "Faults", "Wrappers", "DamageReason",
			"CertificateFault", "CertificateRejected",
			"Behind", "UnreachedVoters", "WriteMillis", "SettingWarnings", "Backlog", "SaltFault", "MembershipFaults",
			"PausedJobLogDir",
			"DamagedFiles", "RecentLoss", "Scrubbing", "JobLogFault", "OldKeyRuns")
	})
}

// G7: the term is what lets a node publish through the Salt masters.
func TestFormerLeaderGivesUpItsTerm(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		former, next := tc.leader(), tc.anyFollower()

		if err := former.node.TransferTo(tc.t.Context(), next); err != nil {
			tc.t.Fatal(err)
		}
		tc.waitUntilLeader(next)
		time.Sleep(time.Second)

		if term, stats := former.leaderTerm.Load(), former.leaderStats(); term != 0 || stats != nil {
			tc.t.Errorf("the former leader has the term %d and the statistics %+v, want neither", term, stats)
		}
	})
}

// A restore replaces the configuration and begins an epoch. The leader must then activate its files again.
func TestFilesOverrideConfigOfNewEpoch(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		leader := tc.leader()
		withoutJobs := &fsm.ApplyConfig{ID: "backup", Last: true, Settings: []byte(`{"launcher": "local"}`)}

		for _, cmd := range []fsm.Command{withoutJobs, &fsm.BeginEpoch{Epoch: leader.state.View().Epoch() + 1}} {
			_, err := leader.committer.Propose(tc.t.Context(), cluster.High, leader.committer.WrapperEnvelope(), cmd)
			if err != nil {
				tc.t.Fatal(err)
			}
		}
		time.Sleep(10 * time.Second)

		if _, isActive := leader.state.View().Job("j"); !isActive {
			tc.t.Error("the job of the files is not active")
		}
	})
}

// twoMachineLauncher is a fakeLauncher with a second machine. The output of a single machine isn't packed.
type twoMachineLauncher struct{ fakeLauncher }

func (twoMachineLauncher) Resolve(context.Context, model.Job, []string, bool) ([]model.ResolvedMachine, error) {
	return []model.ResolvedMachine{{Machine: "m1", Up: true}, {Machine: "m2", Up: true}}, nil
}

func TestLeaderPacksOutputOfFinishedRun(t *testing.T) {
	var hasPacked atomic.Bool
	observe := func(_ fsm.Envelope, cmd fsm.Command) {
		if _, isPack := cmd.(*fsm.PackOutput); isPack {
			hasPacked.Store(true)
		}
	}
	withCustomCluster(t, func(tc *testCluster) {
		tc.adjustOptions = func(_ string, o *Options) {
			o.Hooks.WrapProposer = func(p Proposer) Proposer { return proposalSpy{p, observe} }
			o.Hooks.WrapLauncher = func(l scheduler.Launcher) scheduler.Launcher {
				return twoMachineLauncher{fakeLauncher{l}}
			}
		}
	}, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		f := &lateNodeFixture{testCluster: tc, ackedOutput: map[model.TargetRef][]byte{}}
		ref := f.startRun("k")
		second := model.TargetRef{Run: ref.Run, Target: 1}
		target, _ := tc.leader().state.View().Target(second)
		_, err := tc.leader().ingest.Start(tc.t.Context(), model.GrantRequest{
			Wrapper: model.WrapperInfo{Launch: target.Launch, Machine: "m2"},
			Ref:     second, Nonce: nonceOf(second), RequestNum: 1,
		})
		if err != nil {
			tc.t.Fatal(err)
		}

		for _, ref := range []model.TargetRef{ref, second} {
			f.report(ref, model.Update{Kind: model.UpdateOutput, Seq: 1, Data: []byte("done")})
			f.report(ref, model.Update{Kind: model.UpdateResult, Seq: 2})
		}
		time.Sleep(2 * housekeepingInterval)

		if !hasPacked.Load() {
			tc.t.Error("the output wasn't packed")
		}
	})
}

// The output may be on a disk that isn't mounted. If the only node started, it would record that output as lost.
func TestNewRejectsOnlyNodeWithoutItsOutput(t *testing.T) {
	_, node := setUpNode(t)
	mustNew(t, node).Close()
	err := errors.Join(os.MkdirAll(node.DataDir+"/raft/snapshots/1.tmp", 0o700), os.RemoveAll(node.DataDir+"/segments"))
	if err != nil {
		t.Fatal(err)
	}

	a, err := New(Options{Node: node})

	if err == nil {
		a.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "no other node has a copy") {
		t.Errorf("New = %v, want an error about the missing output", err)
	}
}

// An idle node doesn't keep the nodes that it waits for from forming a cluster.
func TestStandaloneNodeThatIsToJoinIsIdle(t *testing.T) {
	dir, node := setUpNode(t)
	mustNew(t, node).Close()
	node = mustNodeConfig(t, dir, "--key-file", dir+"/key", "--join", unreachableAddr)
	isIdle := false

	a, err := New(Options{Node: node, Hooks: Hooks{ClusterConfig: func(c *cluster.Config) { isIdle = c.RefusesJoins }}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()

	if !isIdle {
		t.Error("the node isn't idle")
	}
}

func TestCheckpointRequestsCheckOfFiles(t *testing.T) {
	_, node := setUpNode(t)
	a := mustNew(t, node) // it isn't running, so the request stays open
	store := apptest.NewStore(t, a.recordStateChange)

	store.MustApply(&fsm.Checkpoint{})

	if report, _ := a.healthReport(struct{}{}); !report.Scrubbing {
		t.Error("no check of the files is pending")
	}
}

func TestNewRejectsStandaloneNodeWithLostLog(t *testing.T) {
	_, node := setUpNode(t)
	mustNew(t, node).Close()
	if err := os.RemoveAll(node.DataDir + "/raft"); err != nil {
		t.Fatal(err)
	}

	a, err := New(Options{Node: node})

	if err == nil {
		a.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "log of this node is gone") {
		t.Errorf("New = %v, want an error about the lost log", err)
	}
}

// Only --force gives up the output of which a dead member has the only copy.
func TestRemovalWithoutForceKeepsCopies(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		admitter, errOnlyCopy := *tc.leader().admitter, errors.New("it has the only copy")
		admitter.CheckRemoval = func(_ context.Context, _ cluster.Member, force bool) error {
			if force {
				return nil
			}
			return errOnlyCopy
		}

		_, err := admitter.Remove(tc.t.Context(), member.AdminRequest{Node: tc.anyFollower()})

		if !errors.Is(err, errOnlyCopy) {
			tc.t.Errorf("Remove = %v, want a refusal", err)
		}
	})
}
