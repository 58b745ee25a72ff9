package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// fakeSalt fakes several Salt masters and their machines. One machine is unknown to all masters.
type fakeSalt struct{}

func (fakeSalt) Masters(context.Context) []api.SaltMaster {
	return []api.SaltMaster{
		{Name: "salt01", Version: "3007.14", PingMillis: 3, Minions: 812, Waiting: 41, InFlight: 8},
		{Name: "salt02", Version: "3007.14", PingMillis: 5, Minions: 1, Waiting: 1},
		{Name: "https://10.0.0.5:8000", Notes: "accepted keys can't be counted"},
		{Name: "salt03", Problem: "salt03: salt master can't be reached"},
	}
}

func (fakeSalt) Match(_ context.Context, kind string, targets []string, ping bool) (api.Matched, error) {
	out := api.Matched{
		TargetType: kind, Targets: targets, Launcher: "salt", Pinged: ping, Machines: []api.MatchedMachine{},
	}
	switch {
	case kind == "nodegroup":
		return out, model.Errorf(model.CodeConfig,
			"nodegroup: %s: salt01: target expression is not understood by salt: unknown nodegroup", targets[0]).
			WithHint("correct targets or target_type of the job")
	case kind == "range":
		return out, model.Errorf(model.CodeUnavailable, "no Salt master could say: no Salt master is known").
			WithHint("see: spctl doctor")
	case slices.Contains(targets, "nothing*"):
		return out, nil
	}
	out.MasterErrors = []string{"salt02: denied by Salt: no right for wheel"}
	yes, no := true, false
	out.Machines = []api.MatchedMachine{
		{Machine: "db07", Known: true, Masters: []string{"salt01", "salt03"}},
		{Machine: "db19", Known: true, Masters: []string{"salt01"}},
		{Machine: "ghost"},
	}
	out.Unknown = 1
	if ping {
		out.Machines[0].Up = &yes
		out.Machines[1].Up = &no
		out.Machines[2].Up = &no
	}
	return out, nil
}

func (f fakeSalt) MatchJob(ctx context.Context, job *model.Job, ping bool) (api.Matched, error) {
	matched, err := f.Match(ctx, job.TargetType, job.Targets, ping)
	if job.TargetType == "grain" {
		matched.Machines[0].Conflict = "Salt disagrees on whether it matches the targets"
	}
	return matched, err
}

func (fakeSalt) Diagnose(_ context.Context, machines []string) (api.Health, error) {
	if len(machines) == 0 {
		return api.Health{
			Healthy: true, Checks: []api.Check{{Level: api.LevelOK, Check: "master", Text: "salt01 answers"}},
		}, nil
	}
	return api.Health{Checks: []api.Check{
		{
			Level:   api.LevelFail,
			Check:   "wrapper",
			Machine: "web-12",
			Text:    "minion web-12 answered ping but sp_wrapper is missing (exit 127)",
			Hint:    "install with: salt 'web-12' state.apply saltpeter.wrapper",
		},
		{
			Level: api.LevelWarn,
			Check: "clock",
			Node:  "sp-1",
			Text:  "1.8s off the leader's (limit 1s)",
			Hint:  "check NTP on it and on the leader",
		},
		{Level: api.LevelOK, Check: "ping", Machine: "web-12", Text: "answers"},
	}}, nil
}

// DiagnoseFleet reports on 1,000 machines in two pages. Four machines lack the wrapper, and two can't reach a node.
func (fakeSalt) DiagnoseFleet(_ context.Context, after string) (api.Diagnosis, error) {
	missing := func(id string) api.Check {
		return api.Check{
			Level:   api.LevelFail,
			Check:   "wrapper",
			Machine: id,
			Text:    "minion " + id + " answered ping but sp_wrapper is missing (exit 127)",
			Hint:    "install with: salt '" + id + "' state.apply saltpeter.wrapper",
		}
	}
	unreachable := func(id string, ms int) api.Check {
		return api.Check{
			Level:   api.LevelWarn,
			Check:   "gateway",
			Machine: id,
			Text:    fmt.Sprintf("%s does not reach wss://10.0.0.2:8889: timeout after %d ms", id, ms),
		}
	}
	if after == "" {
		return api.Diagnosis{Checks: []api.Check{
			missing("web-1"), missing("web-2"),
			{Level: api.LevelWarn, Check: "master", Text: "salt02: salt master can't be reached"},
			unreachable("db07", 6007),
		}, Machines: 500, Total: 1000, Next: "web-2"}, nil
	}
	return api.Diagnosis{
		Checks:   []api.Check{missing("web-3"), missing("web-4"), unreachable("web-9", 6002)},
		Machines: 500,
		Total:    1000,
	}, nil
}

// serveWithFakeSalt serves a sample node that uses fakeSalt and has jobs with various targets. It returns the node and
// its address.
func serveWithFakeSalt(t *testing.T) (*apitest.Node, string) {
	t.Helper()
	n := apitest.SampleNode()
	job := func(name, kind, target string, f func(*model.Job)) {
		n.AddJob(name, func(j *model.JobStatus) {
			j.Job.TargetType, j.Job.Targets = kind, []string{target}
			if f != nil {
				f(j.Job)
			}
		})
	}
	job("match", "compound", "G@role:db or L@ghost",
		func(j *model.Job) { j.NumberOfTargets, j.Batch = 1, model.Batch{Size: 10} })
	job("group", "nodegroup", "nosuch", nil)
	job("range", "range", "%x", nil)
	job("none", "glob", "nothing*", func(j *model.Job) { j.Group = "frozen" })
	n.AddWindow(model.Window{Scope: model.ScopeMachine, Name: "db07", FromMillis: 1, Reason: "new disk"})
	n.AddWindow(model.Window{Scope: model.ScopeMachine, Name: "db19", FromMillis: 1, CanceledMillis: 2})
	n.AddWindow(model.Window{Scope: model.ScopeGroup, Name: "frozen", FromMillis: 1, Reason: "SAN firmware"})
	s, err := server.New(server.Config{Node: n, Machines: fakeSalt{}, Cluster: new(fakeCluster), Now: n.Now})
	if err != nil {
		t.Fatal(err)
	}
	return n, startServer(t, s.Handler(server.OriginNetwork))
}

func TestTargetsCommand(t *testing.T) {
	n, addr := serveWithFakeSalt(t)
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
			code, out, errs := runSpctl(t.Context(), n, addr, nil, args...)
			if code != tt.code {
				t.Errorf("exit code %d, want %d", code, tt.code)
			}
			apitest.AssertGolden(t, name+".golden", transcript(code, out, errs, args))
		})
	}
}

// fixedSizeFleet matches size machines for every expression. If size is negative, matching fails.
type fixedSizeFleet struct {
	fakeSalt
	size int
}

func (f fixedSizeFleet) Match(context.Context, string, []string, bool) (api.Matched, error) {
	if f.size < 0 {
		return api.Matched{}, model.Errorf(model.CodeConfig, "no such nodegroup")
	}
	return api.Matched{Machines: make([]api.MatchedMachine, f.size)}, nil
}

func (f fixedSizeFleet) MatchJob(ctx context.Context, job *model.Job, ping bool) (api.Matched, error) {
	return f.Match(ctx, job.TargetType, job.Targets, ping)
}

// spctl start asks for confirmation only on a terminal, and only if it can determine that the run has many machines.
func TestStartConfirmation(t *testing.T) {
	tests := map[string]struct {
		size                int
		args, answer        string
		stdinTTY, stdoutTTY bool
		wantPrompt          bool
		code                int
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
			synctest.Test(t, func(t *testing.T) {
				n := apitest.New()
				n.AddJob("all", nil)
				n.AddJob("some", func(j *model.JobStatus) { j.Job.NumberOfTargets = 3 })
				s, err := server.New(server.Config{Node: n, Machines: fixedSizeFleet{size: tt.size}, Now: n.Now})
				if err != nil {
					t.Fatal(err)
				}
				addr := startServer(t, s.Handler(server.OriginNetwork))
				var errs syncBuffer
				env := processEnv{
					in:        strings.NewReader(tt.answer),
					out:       io.Discard,
					errOut:    &errs,
					stdinTTY:  tt.stdinTTY,
					stdoutTTY: tt.stdoutTTY,
					now:       n.Now,
					dial:      dialTestServer,
					getenv:    func(string) string { return "" },
				}
				code := run(t.Context(), env, append([]string{"--addr", addr, "start"}, strings.Fields(tt.args)...))
				asked := strings.Contains(errs.String(), "Start all on 11 machines? [y/N] ")
				if asked != tt.wantPrompt || code != tt.code {
					t.Errorf("unexpected prompt or exit code: prompted %v, exit %d: %s", asked, code, &errs)
				}
				if started := len(n.Actors()) > 0; started != (code == 0) {
					t.Errorf("started = %v, want a start only with exit code 0", started)
				}
			})
		})
	}
}

// Ctrl-C ends a confirmation prompt without further input.
func TestConfirmationInterrupted(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	in, typed := io.Pipe()
	defer typed.Close()
	var errs syncBuffer
	code := make(chan int, 1)
	env := processEnv{
		in:        in,
		out:       io.Discard,
		errOut:    &errs,
		stdinTTY:  true,
		stdoutTTY: true,
		now:       n.Now,
		dial:      dialTestServer,
		getenv:    func(string) string { return "" },
	}
	go func() {
		code <- run(ctx, env, []string{
			"--addr", serve(t, n), "start", "j", "-m", strings.Join(strings.Fields(manyMachines(11)), ","),
		})
	}()
	await.True(t, "the question", func() bool { return strings.Contains(errs.String(), "[y/N]") })
	cancel()
	if got := <-code; got != exitInterrupted || len(n.Actors()) > 0 {
		t.Errorf("exit %d, want exitInterrupted and no changes: %s", got, &errs)
	}
}

func TestDoctorCommand(t *testing.T) {
	n, addr := serveWithFakeSalt(t)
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
			code, out, errs := runSpctl(t.Context(), n, addr, nil, args...)
			if code != tt.code {
				t.Errorf("exit code %d, want %d", code, tt.code)
			}
			apitest.AssertGolden(t, name+".golden", transcript(code, out, errs, args))
		})
	}
}

func TestStatusShowsSaltMasters(t *testing.T) { synctest.Test(t, testStatusShowsSaltMasters) }

func testStatusShowsSaltMasters(t *testing.T) {
	n, addr := serveWithFakeSalt(t)
	n.Configure(func(s *model.Settings) { s.Launcher = model.LauncherSalt })
	for name, args := range map[string][]string{"status-salt": {"status"}, "cluster-salt": {"cluster", "status"}} {
		code, out, errs := runSpctl(t.Context(), n, addr, nil, args...)
		apitest.AssertGolden(t, name+".golden", transcript(code, out, errs, args))
	}
}

// manyMachines returns n machine names, each preceded by a space.
func manyMachines(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, " m%d", i)
	}
	return b.String()
}

func TestConfigCheckOnline(t *testing.T) {
	n, addr := serveWithFakeSalt(t)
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
			code, out, errs := runSpctl(t.Context(), n, addr, nil, args...)
			if code != tt.code {
				t.Errorf("exit code %d, want %d", code, tt.code)
			}
			apitest.AssertGolden(t, name+".golden", transcript(code, out, errs, args))
		})
	}
}
