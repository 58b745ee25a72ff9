package doctor

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/internal/model"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// checkLines formats a machine's checks as "level check: text: hint". An empty name selects the cluster-wide checks.
func checkLines(h *api.Health, machine string) []string {
	var out []string
	for _, check := range h.Checks {
		if check.Machine == machine {
			out = append(out, strings.TrimSuffix(fmt.Sprintf("%s %s: %s: %s",
				check.Level, check.Check, check.Text, check.Hint), ": "))
		}
	}
	return out
}

// assertHasPrefixes fails the test unless each prefix begins at least one of the lines.
func assertHasPrefixes(t *testing.T, lines []string, prefixes ...string) {
	t.Helper()
	for _, prefix := range prefixes {
		if !slices.ContainsFunc(lines, func(l string) bool { return strings.HasPrefix(l, prefix) }) {
			t.Errorf("no %q in:\n%s", prefix, strings.Join(lines, "\n"))
		}
	}
}

// fakeWrappers simulates the wrappers' replies to self-check requests.
type fakeWrappers struct {
	mu         sync.Mutex // guards the fields below
	modify     map[string]func(*wire.CheckReport)
	rawReplies map[string]saltclient.Return
	commands   map[model.LaunchID]string // commands received, by request ID
}

func (w *fakeWrappers) reply(minion string, p *saltclient.Publication) saltclient.Return {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.commands[p.ID], _ = p.Kwargs["cmd"].(string)
	if r, ok := w.rawReplies[minion]; ok {
		r.Minion = minion
		return r
	}
	checkup := wire.CheckReport{
		Version:  buildinfo.Version(),
		Protocol: wire.Version,
		Millis:   time.Now().UnixMilli(),
		Key:      &wire.KeyCheckResult{Path: "/etc/salt/pki/minion/minion.pem", PublicKeyHash: acceptedDigest(minion)},
		State:    &wire.DirCheckResult{Path: "/s"},
		Gateways: []wire.DialCheckResult{{URL: "wss://a", Result: wire.DialOK}, {URL: "wss://b", Result: wire.DialOK}},
	}
	if modify := w.modify[minion]; modify != nil {
		modify(&checkup)
	}
	text, err := json.Marshal(&checkup)
	if err != nil {
		return saltclient.Return{Minion: minion, SaltError: err.Error()}
	}
	return saltclient.Return{Minion: minion, Success: true, Stdout: string(text)}
}

// acceptedDigest returns the digest of the key that the fake masters have accepted for a minion.
func acceptedDigest(minion string) []byte {
	fleet := salttest.NewFleet(minion)
	text, err := fleet.NewMaster("m").Key(context.Background(), minion)
	if err != nil {
		return nil
	}
	block, _ := pem.Decode(text)
	sum := sha256.Sum256(block.Bytes)
	return sum[:]
}

func TestDiagnoseMachines(t *testing.T) {
	runWithFleet(t, []string{"a", "b"}, nil, func(d *Doctor, fleet *salttest.Fleet, _ map[string]*salttest.FakeMaster) {
		for _, id := range []string{
			"old", "noexec", "odd's", "refuses", "proto", "nokey", "otherkey", "state", "cutoff", "half", "clock",
			"win",
		} {
			fleet.UpdateMinion(id, func(*salttest.Minion) {})
		}
		fleet.UpdateMinion("db19", func(m *salttest.Minion) { m.Down = true })
		fleet.UpdateMinion("anew", func(m *salttest.Minion) { m.Down, m.KeyStatus.Denied = true, true })
		fleet.UpdateMinion("new-1", func(m *salttest.Minion) { m.NoKey, m.KeyStatus.Pending = true, true })
		fleet.UpdateMinion("unloved", func(m *salttest.Minion) { m.NoKey, m.KeyStatus.Rejected = true, true })
		fleet.UpdateMinion("blank", func(m *salttest.Minion) { m.KeyStatus.NoCachedData = true })
		fleet.UpdateMinion("waits", func(m *salttest.Minion) { m.Down = true })
		// This minion is connected only to the other master.
		fleet.UpdateMinion("elsewhere", func(m *salttest.Minion) { m.UncachedOn = []string{"n-a"} })
		for _, id := range []string{"folder", "mode", "logs"} {
			fleet.UpdateMinion(id, func(*salttest.Minion) {})
		}
		wrappers := &fakeWrappers{commands: map[model.LaunchID]string{}, rawReplies: map[string]saltclient.Return{
			"web-12": {Code: 127, Stderr: "sp_wrapper is not at /usr/local/bin/sp_wrapper"},
			"odd's":  {Code: 127},
			"noexec": {Code: 126},
			"folder": {Code: 126, Stderr: "/usr/local/bin/sp_wrapper is a directory: remove it"},
			"mode":   {Code: 126, Stderr: "/usr/local/bin/sp_wrapper has no mode that lets it be executed: salt"},
			"old":    {Code: 1, Stderr: `sp_wrapper: unknown command "check" (allowed: launch, version)`},
			"win":    {Code: 1, SaltError: "ERROR: shell binary not found: None"},
			"refuses": {
				Code:      1,
				SaltError: "ERROR: Unable to run command '['/bin/sh', " + strings.Repeat("x", 200) + " SECRET=canary",
			},
		}, modify: map[string]func(*wire.CheckReport){
			"proto": func(u *wire.CheckReport) { u.Protocol++ },
			"nokey": func(u *wire.CheckReport) {
				u.Key.PublicKeyHash, u.Key.Error = nil, "/k can't be read by user salt (uid 7): permission denied"
			},
			"otherkey": func(u *wire.CheckReport) { u.Key.PublicKeyHash = make([]byte, 32) },
			"logs": func(u *wire.CheckReport) {
				u.Logs = &wire.DirCheckResult{Path: "/l", Error: "permission denied"}
			},
			"state": func(u *wire.CheckReport) {
				u.State.Error = "read-only file system"
				u.SystemdScopeError = "access denied"
			},
			"cutoff": func(u *wire.CheckReport) {
				u.Gateways[0] = wire.DialCheckResult{URL: "wss://a", Result: wire.DialTimeout, Millis: 6000}
				u.Gateways[1] = wire.DialCheckResult{URL: "wss://b", Result: wire.DialPinMismatch}
			},
			"half":  func(u *wire.CheckReport) { u.Gateways[1].Result = wire.DialRefused },
			"clock": func(u *wire.CheckReport) { u.Millis -= 90_000; u.Version = "0.0.1" },
		}}
		fleet.OnExecute(wrappers.reply)
		all := []string{
			"db07", "db19", "ghost", "web-12", "old", "noexec", "odd's", "refuses", "proto", "nokey", "otherkey",
			"state", "cutoff", "half", "clock", "anew", "new-1", "unloved", "blank", "elsewhere", "folder", "mode",
			"waits", "logs", "win",
		}
		{
			start := time.Now()
			h, err := d.Diagnose(context.Background(), all)
			if err != nil {
				t.Fatal(err)
			}
			if elapsed := time.Since(start); elapsed > diagnoseTimeout || h.Healthy {
				t.Errorf("healthy = %v after %s, want false within diagnoseTimeout", h.Healthy, elapsed)
			}
			version := buildinfo.Version()
			healthyLines := checkLines(&h, "db07")
			assertHasPrefixes(t, healthyLines, "ok key: accepted on ", "ok ping: answers",
				"ok wrapper: sp_wrapper "+version, "ok identity: its key", "ok gateway: reaches all gateways (2)",
				"ok clock: agrees")
			if len(healthyLines) != 6 {
				t.Errorf("checks of healthy db07 = %q, want 6", healthyLines)
			}
			assertHasPrefixes(t, checkLines(&h, "web-12"),
				"fail wrapper: minion web-12 answered ping but sp_wrapper is missing (exit 127): install with: "+
					"salt web-12 state.apply saltpeter.wrapper")
			assertHasPrefixes(t, checkLines(&h, "odd's"),
				`fail wrapper: minion odd's answered ping but sp_wrapper is missing (exit 127): install with: `+
					`salt 'odd'\''s' state.apply`)
			assertHasPrefixes(t, checkLines(&h, "db19"), "ok key: ",
				"fail ping: minion db19 does not answer test.ping within 6s: is salt-minion running there?")
			assertHasPrefixes(t, checkLines(&h, "ghost"), "fail key: no master has accepted a key of minion ghost")
			assertHasPrefixes(t, checkLines(&h, "old"),
				`fail wrapper: /usr/local/bin/sp_wrapper on old can't check itself (exit 1): sp_wrapper: `+
					`unknown command "check"`)
			assertHasPrefixes(t, checkLines(&h, "noexec"),
				"fail wrapper: /usr/local/bin/sp_wrapper on noexec can't be executed (exit 126)")
			assertHasPrefixes(t, checkLines(&h, "folder"),
				"fail wrapper: /usr/local/bin/sp_wrapper on folder is a directory: remove it there, then: "+
					"salt folder state.apply")
			assertHasPrefixes(t, checkLines(&h, "mode"),
				"fail wrapper: /usr/local/bin/sp_wrapper on mode has no execute permission: "+
					"salt mode state.apply")
			assertHasPrefixes(t, checkLines(&h, "anew"),
				"fail key: minion anew does not answer, and a new key of that id is denied on n-a, n-b, "+
					"where another one is accepted: "+
					"if the host was reinstalled: salt-key -d anew, restart salt-minion there, salt-key -a anew")
			assertHasPrefixes(t, checkLines(&h, "new-1"),
				"fail key: no master has accepted a key of minion new-1; a key is pending on n-a, n-b: accept it: "+
					"salt-key -a new-1")
			assertHasPrefixes(t, checkLines(&h, "unloved"),
				"fail key: no master has accepted a key of minion unloved; one was rejected on n-a, n-b")
			assertHasPrefixes(t, checkLines(&h, "blank"),
				"warn data: its grains and pillar are not cached on n-a, n-b, or have errors, so jobs must ask the "+
					"minion itself: once its pillar renders: salt blank saltutil.refresh_pillar")
			assertHasPrefixes(t, checkLines(&h, "waits"), "ok waiting: a wrapper is waiting there",
				"fail ping: minion waits does not answer")
			if other := checkLines(&h, "elsewhere"); len(other) != 6 {
				t.Errorf("checks of a machine known to one of two masters = %q, want 6", other)
			}
			assertHasPrefixes(t, checkLines(&h, "refuses"),
				"fail wrapper: minion refuses can't run cmd.run_all: ERROR: Unable")
			assertHasPrefixes(t, checkLines(&h, "win"),
				"warn wrapper: minion win runs Windows, where there is no wrapper: set shell to cmd")
			assertHasPrefixes(t, checkLines(&h, "proto"), "fail wrapper: ")
			assertHasPrefixes(t, checkLines(&h, "nokey"),
				"fail identity: the wrapper can't prove which machine it is: /k can't be read by user salt")
			assertHasPrefixes(t, checkLines(&h, "otherkey"),
				"fail identity: the key in /etc/salt/pki/minion/minion.pem (SHA-256 0000000000000000…) is not the "+
					"one that ")
			assertHasPrefixes(t, checkLines(&h, "logs"),
				"warn logs: jobs run, but their logs can't be written in /l: permission denied: make it writable for "+
					"the minion's user")
			assertHasPrefixes(t, checkLines(&h, "state"),
				"fail state: the wrapper can't write its state to /s: read-only file system",
				"warn systemd: the wrapper gets no unit of its own, so a restart of the minion may kill commands")
			assertHasPrefixes(t, checkLines(&h, "cutoff"),
				"fail gateway: cutoff can't reach wss://a: timeout after 6000 ms",
				"fail gateway: cutoff can't reach wss://b: pin-mismatch")
			assertHasPrefixes(t, checkLines(&h, "half"), "warn gateway: half can't reach wss://b: refused")
			assertHasPrefixes(t, checkLines(&h, "clock"), "warn clock: the clock of clock is -1m30s off",
				"warn wrapper: sp_wrapper is version 0.0.1")
			if text := fmt.Sprint(h); strings.Contains(text, "canary") {
				t.Errorf("the diagnosis leaks a minion's environment: %s", text)
			}
		}
		for id, cmd := range wrappers.commands {
			if age := time.Since(id.Time()); age < 59*time.Minute || age > 3*time.Hour {
				t.Errorf("probe ID %s could collide with a launch ID, want it 1h to 3h old", id)
			}
			if strings.Contains(cmd, "--token") || !strings.Contains(cmd, " check --json ") {
				t.Errorf("command = %s, want check --json without a token", cmd)
			}
		}
	})
}

func TestDiagnoseMasters(t *testing.T) {
	runWithFleet(t, []string{"a", "b"}, useTokenIdentity,
		func(d *Doctor, fleet *salttest.Fleet, masters map[string]*salttest.FakeMaster) {
			for i := range 600 {
				fleet.UpdateMinion(fmt.Sprintf("m%03d", i), func(*salttest.Minion) {})
			}
			masters["a"].SetHealth(saltclient.Health{
				Version: "3008.1", HasZMQFiltering: true, Warnings: "job_cache is off",
			})
			diagnose := func(machines ...string) *api.Health {
				t.Helper()
				h, err := d.Diagnose(context.Background(), machines)
				if err != nil {
					t.Fatal(err)
				}
				return &h
			}
			h := diagnose()
			assertHasPrefixes(t, checkLines(h, ""), "warn master: n-a runs Salt 3008.1",
				"warn master: n-a: job_cache is off",
				"warn master: n-b sends every publish to all of its 603 minions (zmq_filtering is off): "+
					"set zmq_filtering",
				"warn identity: wrapper_identity: token", "ok clock: ")
			if !h.Healthy {
				t.Errorf("unhealthy, want warnings not to count as failures: %q", checkLines(h, ""))
			}
			masters["a"].SetHealth(saltclient.Health{Minions: 603})
			assertHasPrefixes(t, checkLines(diagnose(), ""),
				"warn master: n-a: version and zmq_filtering are unknown with this login: check on the master: "+
					"salt --version")
			masters["a"].InjectFault(salttest.Fault{Err: saltclient.ErrDenied})
			assertHasPrefixes(t, checkLines(diagnose(), ""), "warn master: n-a: denied by Salt: the node must run as")
			masters["b"].InjectFault(salttest.Fault{Err: saltclient.ErrUnreachable})
			h = diagnose("db07")
			assertHasPrefixes(t, checkLines(h, ""), "fail master: n-a: denied by Salt",
				"fail master: n-b: salt master can't be reached")
			assertHasPrefixes(t, checkLines(h, "db07"), "fail key: failed to get the key status")
			if h.Healthy {
				t.Error("reported healthy although no master works")
			}
		})
}

// One of two masters hangs. The diagnosis must still finish in time for all machines, using the other master.
func TestDiagnoseManyMachinesWithHungMaster(t *testing.T) {
	runWithFleet(t, []string{"a", "b"}, nil,
		func(d *Doctor, fleet *salttest.Fleet, masters map[string]*salttest.FakeMaster) {
			fleet.OnExecute((&fakeWrappers{commands: map[model.LaunchID]string{}}).reply)
			var all []string
			for i := range 100 {
				all = append(all, fmt.Sprintf("m%02d", i))
				fleet.UpdateMinion(all[i], func(*salttest.Minion) {})
			}
			masters["b"].InjectFault(salttest.Fault{Hang: true})
			h, err := d.Diagnose(context.Background(), all)
			if err != nil {
				t.Fatal(err)
			}
			for _, id := range all {
				for _, line := range checkLines(&h, id) {
					if !strings.HasPrefix(line, "ok ") {
						t.Errorf("%s: check = %s, want ok", id, line)
					}
				}
			}
		})
}

// The API user may publish but not call runners, so targets can't be resolved and replies can't be read.
func TestDiagnoseMissingRunnerPermission(t *testing.T) {
	runWithFleet(t, []string{"a"}, nil, func(d *Doctor, _ *salttest.Fleet, masters map[string]*salttest.FakeMaster) {
		denied := fmt.Errorf("%w: Client disabled: 'runner'", saltclient.ErrDenied)
		for _, ops := range [][]string{{"resolve", "ping"}, {"returns", "ping"}} {
			masters["a"].ClearFaults()
			masters["a"].InjectFault(salttest.Fault{Ops: ops, Err: denied})
			h, err := d.Diagnose(context.Background(), []string{"db07"})
			if err != nil || h.Healthy {
				t.Errorf("healthy = %v, error %v, want false and no error", h.Healthy, err)
			}
			clusterLines := checkLines(&h, "")
			assertHasPrefixes(t, clusterLines, "fail master: ")
			if !strings.Contains(clusterLines[0], "Client disabled: 'runner'") ||
				!strings.Contains(clusterLines[0], "netapi_enable_clients") {
				t.Errorf("%s: check = %s, want the Salt error and netapi_enable_clients", ops, clusterLines[0])
			}
			assertHasPrefixes(t, checkLines(&h, "db07"), "fail ping: it could not be pinged: ")
		}
	})
}

// The API user may not read keys. That is a failure only if wrappers authenticate with their keys.
func TestDiagnoseMissingKeyPermission(t *testing.T) {
	for identity, healthy := range map[string]bool{"salt-key": false, "token": true} {
		runWithFleet(t, []string{"a"}, func(s *model.Settings) { s.WrapperIdentity = identity },
			func(d *Doctor, _ *salttest.Fleet, masters map[string]*salttest.FakeMaster) {
				masters["a"].InjectFault(salttest.Fault{
					Ops: []string{"key"}, Err: fmt.Errorf("%w: key.print", saltclient.ErrDenied),
				})
				h, err := d.Diagnose(context.Background(), nil)
				if err != nil || h.Healthy != healthy {
					t.Errorf("%s: healthy = %v, error %v, want the expected health and no error",
						identity, h.Healthy, err)
				}
				if !healthy {
					assertHasPrefixes(t, checkLines(&h, ""),
						"fail master: n-a: denied by Salt: key.print: the node must run as")
				}
			})
	}
}

func TestDiagnoseWithoutMaster(t *testing.T) {
	runWithFleet(t, nil, nil, func(d *Doctor, _ *salttest.Fleet, _ map[string]*salttest.FakeMaster) {
		h, err := d.Diagnose(context.Background(), []string{"db07"})
		if err != nil || h.Healthy {
			t.Fatalf("diagnosis = %+v, %v, want unhealthy and no error", h, err)
		}
		assertHasPrefixes(t, checkLines(&h, ""),
			"fail launcher: no node runs on a Salt master and no salt-api endpoint is configured")
	})
}

func TestDiagnoseSimulatedMachines(t *testing.T) {
	runWithFleet(t, nil, func(s *model.Settings) { s.Launcher = model.LauncherLocal },
		func(d *Doctor, _ *salttest.Fleet, _ map[string]*salttest.FakeMaster) {
			simulated := model.DefaultLocalMinions()[0]
			h, err := d.Diagnose(context.Background(), []string{simulated, "ghost"})
			if err != nil {
				t.Fatal(err)
			}
			assertHasPrefixes(t, checkLines(&h, ""), "ok launcher: this host simulates")
			assertHasPrefixes(t, checkLines(&h, simulated), "ok machine: ",
				"fail wrapper: sp_wrapper is not at /usr/local/bin/sp_wrapper on the host of n-a")
			assertHasPrefixes(t, checkLines(&h, "ghost"), "fail machine: not simulated on this host")
		})
}

func TestCheckGatewayURLs(t *testing.T) {
	lookup := func(_ context.Context, host string) ([]string, error) {
		switch host {
		case "sp.example":
			return []string{"10.0.0.1"}, nil
		case "sp-1":
			return []string{"127.0.1.1"}, nil
		}
		return nil, errors.New("no such host")
	}
	tests := map[string]struct {
		urls     []string
		usesSalt bool
		want     []string
	}{
		"well": {[]string{"wss://sp.example:8889", "wss://10.0.0.2:8889"}, true,
			[]string{"ok gateway: wrappers are sent to wss://sp.example:8889, wss://10.0.0.2:8889"}},
		"loopback": {[]string{"wss://127.0.0.1:8889"}, true, []string{
			"warn gateway: wrappers are sent to wss://127.0.0.1:8889, which other hosts can't reach: give",
		}},
		"local": {[]string{"wss://127.0.0.1:8889"}, false, []string{"ok gateway: "}},
		"debian": {[]string{"wss://sp-1:8889"}, true,
			[]string{"warn gateway: wrappers are sent to wss://sp-1:8889, which other hosts"}},
		"everywhere": {[]string{"wss://[::]:8889"}, true,
			[]string{"warn gateway: wrappers are sent to wss://[::]:8889"}},
		"no name": {[]string{"wss://nosuch:8889"}, true, []string{
			"warn gateway: wrappers are sent to wss://nosuch:8889, which this node can't resolve: no such host",
		}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			var f findings
			f.checkGatewayURLs(t.Context(), tt.urls, tt.usesSalt, lookup)
			got := checkLines(&api.Health{Checks: f.Findings}, "")
			assertHasPrefixes(t, got, tt.want...)
			if len(got) != len(tt.want) {
				t.Errorf("wrong number of findings: %q", got)
			}
		})
	}
}

// DiagnoseFleet checks a large fleet in batches and returns only the problems.
func TestDiagnoseFleet(t *testing.T) {
	runWithFleet(t, []string{"a"}, nil,
		func(d *Doctor, fleet *salttest.Fleet, masters map[string]*salttest.FakeMaster) {
			wrappers := &fakeWrappers{
				commands:   map[model.LaunchID]string{},
				rawReplies: map[string]saltclient.Return{"m0003": {Code: 127}, "m0999": {Code: 127}},
			}
			fleet.OnExecute(wrappers.reply)
			for i := range 1200 {
				fleet.UpdateMinion(fmt.Sprintf("m%04d", i), func(*salttest.Minion) {})
			}
			fleet.UpdateMinion("web-12", func(m *salttest.Minion) { m.Down = true })
			checked := 0
			batches := 0
			after := ""
			var unhealthy []string
			for more := true; more; more = after != "" {
				got, err := d.DiagnoseFleet(context.Background(), after)
				if err != nil || got.Total != 1203 {
					t.Fatalf("DiagnoseFleet = %+v, %v, want a total of 1203", got, err)
				}
				for _, check := range got.Checks {
					if check.Level == api.LevelOK {
						t.Errorf("a passing check is listed: %+v", check)
					}
					if check.Machine != "" {
						unhealthy = append(unhealthy, check.Machine)
					}
				}
				checked += got.Machines
				batches++
				after = got.Next
			}
			if want := []string{"m0003", "m0999", "web-12"}; checked != 1203 || batches != 3 ||
				!slices.Equal(unhealthy, want) {
				t.Errorf("checked %d in %d batches, unhealthy %q, want 1203 in 3 and %q",
					checked, batches, unhealthy, want)
			}
			masters["a"].InjectFault(salttest.Fault{Err: saltclient.ErrUnreachable})
			if got, err := d.DiagnoseFleet(context.Background(), ""); err != nil || got.Healthy || got.Machines > 0 {
				t.Errorf("without a master: got %+v, %v, want unhealthy and no machines", got, err)
			}
			got, err := d.DiagnoseFleet(context.Background(), "m0003")
			if model.CodeOf(err) != model.CodeUnavailable {
				t.Errorf("later batch without a master: got %+v, %v, want CodeUnavailable", got, err)
			}
		})
}
