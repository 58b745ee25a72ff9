package main

import (
	"context"
	"fmt"
	"io"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
)

// fakeReach is two masters with some machines, of which one is known to neither.
type fakeReach struct{}

func (fakeReach) Masters(context.Context) []api.SaltMaster {
	return []api.SaltMaster{
		{Name: "salt01", Version: "3007.14", PingMillis: 3, Minions: 812, Waiting: 41, InFlight: 8},
		{Name: "salt02", Version: "3007.14", PingMillis: 5, Minions: 1, Waiting: 1},
		{Name: "https://10.0.0.5:8000", Notes: "accepted keys can't be counted"},
		{Name: "salt03", Problem: "salt03: salt master can't be reached"},
	}
}

func (fakeReach) Match(_ context.Context, kind string, targets []string, ping bool) (api.Matched, error) {
	out := api.Matched{TargetType: kind, Targets: targets, Launcher: "salt", Pinged: ping, Machines: []api.MatchedMachine{}}
	switch {
	case kind == "nodegroup":
		return out, saltpeter.Errorf(saltpeter.CodeConfig, "nodegroup: %s: salt01: target expression is not understood by salt: unknown nodegroup", targets[0]).
			WithHint("correct targets or target_type of the job")
	case kind == "range":
		return out, saltpeter.Errorf(saltpeter.CodeUnavailable, "no Salt master could say: no Salt master is known").WithHint("see: spctl doctor")
	case slices.Contains(targets, "nothing*"):
		return out, nil
	}
	out.Failed = []string{"salt02: salt denies it: no right for wheel"}
	yes, no := true, false
	out.Machines = []api.MatchedMachine{{Machine: "db07", Known: true, Masters: []string{"salt01", "salt03"}}, {Machine: "db19", Known: true, Masters: []string{"salt01"}}, {Machine: "ghost"}}
	out.Unknown = 1
	if ping {
		out.Machines[0].Up, out.Machines[1].Up, out.Machines[2].Up = &yes, &no, &no
	}
	return out, nil
}

func (fakeReach) Diagnose(_ context.Context, machines []string) (api.Health, error) {
	if len(machines) == 0 {
		return api.Health{Healthy: true, Checks: []api.Check{{Level: api.LevelOK, Check: "master", Text: "salt01 answers"}}}, nil
	}
	return api.Health{Checks: []api.Check{
		{Level: api.LevelFail, Check: "wrapper", Machine: "web-12", Text: "minion web-12 answered ping but sp_wrapper is missing (exit 127)", Hint: "install with: salt 'web-12' state.apply saltpeter.wrapper"},
		{Level: api.LevelWarn, Check: "clock", Node: "sp-1", Text: "1.8s off the leader's (limit 1s)", Hint: "check NTP on it and on the leader"},
		{Level: api.LevelOK, Check: "ping", Machine: "web-12", Text: "answers"},
	}}, nil
}

// DiagnoseFleet has a thousand machines in two parts: of most the wrapper is missing, and one can't reach a node.
func (fakeReach) DiagnoseFleet(_ context.Context, after string) (api.Diagnosis, error) {
	missing := func(id string) api.Check {
		return api.Check{Level: api.LevelFail, Check: "wrapper", Machine: id, Text: "minion " + id + " answered ping but sp_wrapper is missing (exit 127)", Hint: "install with: salt '" + id + "' state.apply saltpeter.wrapper"}
	}
	cut := func(id string, ms int) api.Check {
		return api.Check{Level: api.LevelWarn, Check: "gateway", Machine: id, Text: fmt.Sprintf("%s does not reach wss://10.0.0.2:8889: timeout after %d ms", id, ms)}
	}
	if after == "" {
		return api.Diagnosis{Health: api.Health{Checks: []api.Check{
			missing("web-1"), missing("web-2"), {Level: api.LevelWarn, Check: "master", Text: "salt02: salt master can't be reached"}, cut("db07", 6007),
		}}, Machines: 500, Total: 1000, Next: "web-2"}, nil
	}
	return api.Diagnosis{Health: api.Health{Checks: []api.Check{missing("web-3"), missing("web-4"), cut("web-9", 6002)}}, Machines: 500, Total: 1000}, nil
}

// reachServer gives the address of a node with that reach, and its scene with jobs for it.
func reachServer(t *testing.T) (*apitest.Node, string) {
	t.Helper()
	n := apitest.SampleNode()
	job := func(name, kind, target string, f func(*saltpeter.Job)) {
		n.AddJob(name, func(j *saltpeter.JobStatus) {
			j.Job.TargetType, j.Job.Targets = kind, []string{target}
			if f != nil {
				f(j.Job)
			}
		})
	}
	job("match", "compound", "G@role:db or L@ghost", func(j *saltpeter.Job) { j.NumberOfTargets, j.Batch = 1, saltpeter.Batch{Size: 10} })
	job("group", "nodegroup", "nosuch", nil)
	job("range", "range", "%x", nil)
	job("none", "glob", "nothing*", func(j *saltpeter.Job) { j.Group = "frozen" })
	n.AddWindow(saltpeter.Window{Scope: saltpeter.ScopeMachine, Name: "db07", FromMillis: 1, Reason: "new disk"})
	n.AddWindow(saltpeter.Window{Scope: saltpeter.ScopeMachine, Name: "db19", FromMillis: 1, OffMillis: 2})
	n.AddWindow(saltpeter.Window{Scope: saltpeter.ScopeGroup, Name: "frozen", FromMillis: 1, Reason: "SAN firmware"})
	s, err := server.New(server.Config{Node: n, Machines: fakeReach{}, Cluster: new(fakeMembers), Now: n.Now})
	if err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewServer(s.Handler(server.OriginNetwork))
	t.Cleanup(srv.Close)
	return n, srv.URL
}

func TestTargetsCommand(t *testing.T) {
	n, addr := reachServer(t)
	tests := map[string]struct {
		args string
		code int
	}{
		"targets":           {"jobs targets match", 0},
		"targets-ping":      {"jobs targets match --ping", 0},
		"targets-json":      {"jobs targets match --ping -o json", 0},
		"targets-none":      {"jobs targets none", 0},
		"targets-typo":      {"jobs targets macth", exitNotFound},
		"targets-nodegroup": {"jobs targets group", exitInvalidConfig},
		"targets-no-master": {"jobs targets range", exitUnreachable},
		"targets-missing":   {"jobs targets", exitUsage},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			args := strings.Fields(tt.args)
			code, out, errs := spctl(t.Context(), n, addr, nil, args...)
			if code != tt.code {
				t.Errorf("exit code %d, want %d", code, tt.code)
			}
			apitest.Golden(t, name+".golden", screen(code, out, errs, args))
		})
	}
}

// crowd is so many machines that every expression matches; fewer than none can't be told.
type crowd struct {
	fakeReach
	size int
}

func (c crowd) Match(context.Context, string, []string, bool) (api.Matched, error) {
	if c.size < 0 {
		return api.Matched{}, saltpeter.Errorf(saltpeter.CodeConfig, "no such nodegroup")
	}
	return api.Matched{Machines: make([]api.MatchedMachine, c.size)}, nil
}

// TestStartAsks before it starts on many machines, only where somebody sits at a terminal, and only if they can be counted.
func TestStartAsks(t *testing.T) {
	tests := map[string]struct {
		size         int
		args, answer string
		in, out      bool // are terminals
		asks         bool
		code         int
	}{
		"yes":             {11, "all", "y\n", true, true, true, 0},
		"no":              {11, "all", "\n", true, true, true, exitConflict},
		"nothing":         {11, "all", "", true, true, true, exitConflict},
		"few":             {10, "all", "", true, true, false, 0},
		"a few of many":   {11, "some", "", true, true, false, 0},
		"many named":      {0, "all -m" + strings.ReplaceAll(manyMachines(11), " ", ","), "YES\n", true, true, true, 0},
		"few named":       {11, "all -m a,b", "", true, true, false, 0},
		"-y":              {11, "all -y", "", true, true, false, 0},
		"nobody to ask":   {11, "all", "", false, true, false, 0},
		"output is taken": {11, "all", "", true, false, false, 0},
		"can't be told":   {-1, "all", "", true, true, false, 0},
		"there is no job": {11, "none", "", true, true, false, exitNotFound},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			n := apitest.New()
			n.AddJob("all", nil)
			n.AddJob("some", func(j *saltpeter.JobStatus) { j.Job.NumberOfTargets = 3 })
			s, err := server.New(server.Config{Node: n, Machines: crowd{size: tt.size}, Now: n.Now})
			if err != nil {
				t.Fatal(err)
			}
			srv := httptest.NewServer(s.Handler(server.OriginNetwork))
			defer srv.Close()
			var errs buffer
			env := environment{in: strings.NewReader(tt.answer), out: io.Discard, errs: &errs, asks: tt.in, tty: tt.out, now: n.Now, env: func(string) string { return "" }}
			code := run(t.Context(), env, append([]string{"--addr", srv.URL, "start"}, strings.Fields(tt.args)...))
			if asked := strings.Contains(errs.String(), "Start all on 11 machines? [y/N] "); asked != tt.asks || code != tt.code {
				t.Errorf("asked %v, exit %d: %s", asked, code, &errs)
			}
			if started := len(n.Actors()) > 0; started != (code != exitConflict) {
				t.Errorf("started: %v", started)
			}
		})
	}
}

// TestInterruptedQuestion: Ctrl-C ends a question, though nobody types on.
func TestInterruptedQuestion(t *testing.T) {
	n := apitest.New()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	in, typed := io.Pipe()
	defer typed.Close()
	var errs buffer
	code := make(chan int, 1)
	env := environment{in: in, out: io.Discard, errs: &errs, asks: true, tty: true, now: n.Now, env: func(string) string { return "" }}
	go func() {
		code <- run(ctx, env, []string{"--addr", serve(t, n), "start", "j", "-m", strings.Join(strings.Fields(manyMachines(11)), ",")})
	}()
	wait(t, "the question", func() bool { return strings.Contains(errs.String(), "[y/N]") })
	cancel()
	if got := <-code; got != exitInterrupted || len(n.Actors()) > 0 {
		t.Errorf("exit %d, %s", got, &errs)
	}
}

func TestDoctorCommand(t *testing.T) {
	n, addr := reachServer(t)
	tests := map[string]struct {
		args string
		code int
	}{
		"doctor":         {"doctor", 0},
		"doctor-machine": {"doctor web-12", exitFailed},
		"doctor-json":    {"doctor web-12 -o json", exitFailed},
		"doctor-many":    {"doctor" + manyMachines(101), exitUsage},
		"doctor-help":    {"doctor --help", 0},
		"doctor-all":     {"doctor --all", exitFailed},
		"doctor-wide":    {"doctor --all -o wide", exitFailed},
		"doctor-both":    {"doctor --all web-1", exitUsage},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			args := strings.Fields(tt.args)
			code, out, errs := spctl(t.Context(), n, addr, nil, args...)
			if code != tt.code {
				t.Errorf("exit code %d, want %d", code, tt.code)
			}
			apitest.Golden(t, name+".golden", screen(code, out, errs, args))
		})
	}
}

func TestStatusOfMasters(t *testing.T) {
	n, addr := reachServer(t)
	n.Configure(func(s *saltpeter.Settings) { s.Launcher = saltpeter.LauncherSalt })
	for name, args := range map[string][]string{"status-salt": {"status"}, "cluster-salt": {"cluster", "status"}} {
		code, out, errs := spctl(t.Context(), n, addr, nil, args...)
		apitest.Golden(t, name+".golden", screen(code, out, errs, args))
	}
}

// manyMachines names n machines.
func manyMachines(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, " m%d", i)
	}
	return b.String()
}

func TestConfigCheckOnline(t *testing.T) {
	n, addr := reachServer(t)
	tests := map[string]struct {
		args string
		code int
	}{
		"config-online":           {"config check --online testdata/config/online", exitInvalidConfig},
		"config-online-json":      {"config check --online testdata/config/online -o json", exitInvalidConfig},
		"config-online-no-master": {"config check --online testdata/config/range", exitUnreachable},
		"config-offline":          {"config check testdata/config/online", 0},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			args := strings.Fields(tt.args)
			code, out, errs := spctl(t.Context(), n, addr, nil, args...)
			if code != tt.code {
				t.Errorf("exit code %d, want %d", code, tt.code)
			}
			apitest.Golden(t, name+".golden", screen(code, out, errs, args))
		})
	}
}
