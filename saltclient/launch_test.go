package saltclient

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

const (
	launchToken = "1.kJ-_x0"
	launchPin   = "ab12"
)

func newTestStarter() *PublicationBuilder {
	return &PublicationBuilder{
		Cluster:      "0b7e5c1e-5d5c-4f0e-9a37-1c2f6d1f0a11",
		IdentityMode: func() string { return model.IdentitySaltKey },
		URLs:         func(*model.Job) []string { return []string{"wss://10.0.0.1:8889", "wss://[fe80::1]:8889"} },
		Secrets:      func(model.LaunchID) (string, string, error) { return launchToken, launchPin, nil },
	}
}

func newTestLaunch(t testing.TB) *model.Launch {
	t.Helper()
	id, err := model.ParseLaunchID("20261123000000000001")
	if err != nil {
		t.Fatal(err)
	}
	return &model.Launch{ID: id, Run: 7, RunID: "backup_1795392000", Job: "backup", Machines: []string{"web-1"}}
}

func mustPublication(t testing.TB, s *PublicationBuilder, job *model.Job) *Publication {
	t.Helper()
	p, err := s.Publication(newTestLaunch(t), job, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestLaunchCommand(t *testing.T) {
	p := mustPublication(t, newTestStarter(), &model.Job{WrapperPath: "/usr/local/bin/sp_wrapper"})
	want := minionEnvTemplate + "/bin/sh -c '" + wrapperStartScript +
		"' /usr/local/bin/sp_wrapper launch --id 20261123000000000001 --machine {{ opts['id'] | string | quote }}" +
		" --cluster 0b7e5c1e-5d5c-4f0e-9a37-1c2f6d1f0a11 --urls 'wss://10.0.0.1:8889,wss://[fe80::1]:8889'" +
		" --token 1.kJ-_x0 --pin ab12 --window 1m0s" +
		" --identity salt-key --key {{ (opts['pki_dir'] ~ '/minion.pem') | quote }}" +
		"{{ (' --state ' ~ opts['sp_wrapper_state'] | string | quote) if opts.get('sp_wrapper_state') else '' }}"
	if p.Function != "cmd.run_all" || p.Kwargs["cmd"] != want || p.Kwargs["template"] != "jinja" ||
		p.Kwargs["python_shell"] != false ||
		p.Kwargs["timeout"] != 30 || p.Kwargs["output_loglevel"] != "quiet" || p.ID != newTestLaunch(t).ID {
		t.Errorf("publication = %+v\nwant a quiet, templated cmd.run_all of %s", p, want)
	}
	s := newTestStarter()
	s.IdentityMode = func() string { return model.IdentityToken }
	text := mustPublication(t, s, &model.Job{WrapperPath: "/w"}).Kwargs["cmd"].(string)
	if !strings.Contains(text, " --identity token{{") || strings.Contains(text, "--key") {
		t.Errorf("command = %s, want --identity token and no --key", text)
	}
}

func TestLaunchModule(t *testing.T) {
	s := newTestStarter()
	s.UseSaltModule = true
	p := mustPublication(t, s, &model.Job{WrapperPath: "/opt/my wrapper"})
	want := map[string]any{
		"launch_id": "20261123000000000001",
		"cluster":   s.Cluster,
		"urls":      "wss://10.0.0.1:8889,wss://[fe80::1]:8889",
		"token":     launchToken,
		"pin":       launchPin,
		"window":    "1m0s",
		"identity":  "salt-key",
		"wrapper":   "/opt/my wrapper",
		"limit":     30,
	}
	if p.Function != "saltpeter.launch" || !reflect.DeepEqual(p.Kwargs, want) {
		t.Errorf("publication = %+v, want saltpeter.launch with the expected kwargs", p)
	}
}

// renderScript is a Python script that renders and splits command templates as a minion does, once for each set of
// minion options.
const renderScript = `
import json, shlex, sys
from jinja2 import StrictUndefined
from jinja2.sandbox import SandboxedEnvironment
env = SandboxedEnvironment(undefined=StrictUndefined)
env.filters["quote"] = shlex.quote
def split_words(text):
    try: return shlex.split(text)
    except ValueError: return None
def render(text, opts):
    salt = {"match.compound": lambda terms: terms in (opts.get("matches") or [])}
    text = env.from_string(text).render(opts=opts, grains=opts.get("grains", {}), salt=salt)
    return {"text": text, "argv": split_words(text)}
request = json.load(sys.stdin)
json.dump([[render(text, opts) for opts in request["opts"]] for text in request["texts"]], sys.stdout)
`

// renderedCommand is a command template as rendered by one minion, and the words that it splits into.
type renderedCommand struct {
	Text string
	Argv []string
}

// renderOnMinions renders each template with each set of minion options. It needs Python with jinja2. The tests in
// integration/salt check the same behavior with real Salt.
func renderOnMinions(t *testing.T, templates []string, opts []map[string]any) (out [][]renderedCommand) {
	t.Helper()
	pythons := []string{"python3", "/usr/bin/python3"} // .ci/needs installs jinja2 for the system Python
	i := slices.IndexFunc(pythons, func(p string) bool { return exec.Command(p, "-c", "import jinja2").Run() == nil })
	if i < 0 {
		testenv.SkipOrFail(t, "python3 with jinja2")
	}
	in, err := json.Marshal(map[string]any{"texts": templates, "opts": opts})
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(pythons[i], "-c", renderScript)
	cmd.Stdin = bytes.NewReader(in)
	b, err := cmd.Output()
	if err != nil {
		t.Fatalf("rendering failed: %v: %s", err, err.(*exec.ExitError).Stderr)
	}
	if err := json.Unmarshal(b, &out); err != nil {
		t.Fatal(err)
	}
	return out
}

// renderArgs returns the arguments that the template text yields on each minion.
func renderArgs(t *testing.T, text string, opts []map[string]any) (out [][]string) {
	t.Helper()
	for _, m := range renderOnMinions(t, []string{text}, opts)[0] {
		out = append(out, m.Argv)
	}
	return out
}

// Each minion's ID must reach the wrapper unchanged, whatever special characters it contains.
func TestLaunchCommandRendered(t *testing.T) {
	ids := []string{
		"web-1", "web 1", " lead and trail ", "it's", `say "hi"`, `back\slash\`, "$HOME", "$(id)", "`id`", "{{ opts }}",
		"{%x%}", "{#", "a;b|c&d>e", "*", "~", "#no",
		"-x", "--identity", "--key=/etc/shadow", "Büro", "日本", "😀", "a\nb", "\t", "=", "a=b", "!", "''",
		`'"'"'`, "x\u00a0y",
	}
	wrapper := "/opt/it's {a} \"dir\"/$sp/sp_wrapper }}"
	var opts []map[string]any
	for i, id := range ids {
		opts = append(opts, map[string]any{"id": id, "pki_dir": "/etc/" + id, "config_dir": "/etc/" + id})
		if i%2 == 1 {
			opts[i]["sp_wrapper_state"] = "/var/" + id
		}
	}
	opts = append(opts, map[string]any{"id": 4711, "pki_dir": "/p", "config_dir": "/p"}) // YAML reads it as a number
	s := newTestStarter()
	command := mustPublication(t, s, &model.Job{WrapperPath: wrapper}).Kwargs["cmd"].(string)
	for i, got := range renderArgs(t, command, opts) {
		id, dir := "4711", "/p"
		if i < len(ids) {
			id, dir = ids[i], "/etc/"+ids[i]
		}
		want := []string{
			"/usr/bin/env", "SP_MINION_CONFIG_DIR=" + dir, "SP_MINION_PYTHON=", "SP_MINION_SCRIPT_DIR=",
			"SP_MINION_MODULE_DIRS=", "SP_MINION_SUDO_USER=", "SP_MINION_EVENTS=",
			"/bin/sh", "-c", wrapperStartScript, wrapper, "launch", "--id", "20261123000000000001", "--machine", id,
			"--cluster", s.Cluster, "--urls", "wss://10.0.0.1:8889,wss://[fe80::1]:8889",
			"--token", launchToken, "--pin", launchPin, "--window", "1m0s", "--identity", "salt-key",
			"--key", dir + "/minion.pem",
		}
		if i < len(ids) && i%2 == 1 {
			want = append(want, "--state", "/var/"+id)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: got  %q\nwant %q", id, got, want)
		}
	}
}

func TestMinionDescribesItself(t *testing.T) {
	opts := map[string]any{
		"config_dir": "/etc/salt", "module_dirs": []string{"/a", "/b c"}, "sudo_user": "root",
		"sock_dir": "/run/salt", "ipc_mode": "tcp", "tcp_pub_port": 4510,
		"grains": map[string]any{"pythonexecutable": "/opt/bin/python3", "pythonpath": []string{"/opt", "/opt/lib"}},
	}

	got := renderArgs(t, minionEnvTemplate, []map[string]any{opts})[0]

	want := []string{
		"/usr/bin/env", "SP_MINION_CONFIG_DIR=/etc/salt", "SP_MINION_PYTHON=/opt/bin/python3",
		"SP_MINION_SCRIPT_DIR=/opt", "SP_MINION_MODULE_DIRS=/a:/b c", "SP_MINION_SUDO_USER=root",
		"SP_MINION_EVENTS=4510",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// The script must explain a missing or unusable wrapper, and otherwise pass its arguments on unchanged.
func TestStartScript(t *testing.T) {
	var stderr strings.Builder
	cmd := exec.Command("/bin/sh", "-c", wrapperStartScript, "/no/such wrapper", "launch")
	cmd.Stderr = &stderr
	if err := cmd.Run(); cmd.ProcessState.ExitCode() != 127 ||
		stderr.String() != "sp_wrapper is not at /no/such wrapper: salt MINION state.apply saltpeter.wrapper\n" {
		t.Errorf("missing wrapper: got %v, stderr %s, want exit code 127 and an install hint", err, stderr.String())
	}
	file := filepath.Join(t.TempDir(), "sp wrapper")
	if err := os.WriteFile(file, []byte("#!/bin/sh\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		filepath.Dir(file): " is a directory: remove it, then salt MINION state.apply saltpeter.wrapper\n",
		file:               " has no mode that lets it be executed: salt MINION state.apply saltpeter.wrapper\n",
	} {
		out, err := exec.Command("/bin/sh", "-c", wrapperStartScript, path, "launch").CombinedOutput()
		if code, _ := errors.AsType[*exec.ExitError](err); code == nil || code.ExitCode() != ExitWrapperUnusable ||
			string(out) != path+want {
			t.Errorf("%s: got %v, output %s, want ExitUnusable and a repair hint", path, err, out)
		}
	}
	out, err := exec.Command("/bin/sh", "-c", wrapperStartScript, "/bin/echo", "a  b", "$c").Output()
	if err != nil || string(out) != "a  b $c\n" {
		t.Errorf("got %v, output %s, want the arguments passed through unchanged", err, out)
	}
}

// The Salt state and the OS package install the wrapper at different paths. A job that names one path must also find
// the wrapper at the other.
func TestStartScriptTriesBothStandardPaths(t *testing.T) {
	for _, path := range []string{model.WrapperPath, model.PackagedWrapperPath, "/opt/sp_wrapper"} {
		first, second := model.WrapperSearchPaths(path)
		for _, actualPath := range []string{first, second} {
			root := t.TempDir()
			err := errors.Join(
				os.MkdirAll(filepath.Dir(root+actualPath), 0o755),
				os.WriteFile(root+actualPath, []byte("#!/bin/sh\necho \"$@\"\n"), 0o755),
			)
			if err != nil {
				t.Fatal(err)
			}
			script := wrapperStartScript
			for _, standardDir := range []string{"/usr/local/bin/", "/usr/bin/"} {
				script = strings.ReplaceAll(script, " "+standardDir, " "+root+standardDir) // rewrite the case patterns
				script = strings.ReplaceAll(script, "="+standardDir, "="+root+standardDir)
			}
			out, err := exec.Command("/bin/sh", "-c", script, root+path, "launch").CombinedOutput()
			if err != nil || string(out) != "launch\n" {
				t.Errorf("configured path %s, actual path %s: got %v, output %s, want the wrapper to run",
					path, actualPath, err, out)
			}
		}
	}
}

func TestLaunchRejectsInvalidValues(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*PublicationBuilder, *model.Job)
		want   string
	}{
		"a template in the path": {func(_ *PublicationBuilder, j *model.Job) { j.WrapperPath = "/x/{{ opts }}" },
			"template"},
		"a block in the path": {func(_ *PublicationBuilder, j *model.Job) { j.WrapperPath = "/x{%y" },
			"template"},
		"a comment in the path": {func(_ *PublicationBuilder, j *model.Job) { j.WrapperPath = "/x{#y" },
			"template"},
		"a relative path": {func(_ *PublicationBuilder, j *model.Job) { j.WrapperPath = "sp_wrapper" },
			"not absolute"},
		"no path": {func(_ *PublicationBuilder, j *model.Job) { j.WrapperPath = "" }, "not absolute"},
		"a line in the path": {func(_ *PublicationBuilder, j *model.Job) { j.WrapperPath = "/x\n/y" },
			"control character"},
		"a path that is no text": {func(_ *PublicationBuilder, j *model.Job) { j.WrapperPath = "/x\xff" }, "UTF-8"},
		"an endless path": {func(_ *PublicationBuilder, j *model.Job) {
			j.WrapperPath = "/" + strings.Repeat("x", maxWrapperPathBytes)
		}, "longer"},
		"a template in a URL": {func(s *PublicationBuilder, _ *model.Job) { setGateways(s, "wss://{{x}}:1") },
			"{{x}}"},
		"a template in its path": {func(s *PublicationBuilder, _ *model.Job) { setGateways(s, "wss://h:1/{{x}}") },
			"not allowed"},
		"a comma in a URL": {func(s *PublicationBuilder, _ *model.Job) { setGateways(s, "wss://h:1/a,b") },
			"not allowed"},
		"a URL without TLS": {func(s *PublicationBuilder, _ *model.Job) { setGateways(s, "ws://h:1") }, "wss://"},
		"a password in a URL": {func(s *PublicationBuilder, _ *model.Job) { setGateways(s, "wss://u:p@h:1") },
			"not allowed"},
		"no URL":       {func(s *PublicationBuilder, _ *model.Job) { setGateways(s) }, "0 gateways"},
		"an odd token": {func(s *PublicationBuilder, _ *model.Job) { setSecrets(s, "a b", launchPin) }, "token"},
		"no pin":       {func(s *PublicationBuilder, _ *model.Job) { setSecrets(s, launchToken, "") }, "pin"},
		"an unknown kind of proof": {func(s *PublicationBuilder, _ *model.Job) {
			s.IdentityMode = func() string { return "none" }
		}, "salt-key, token"},
	} {
		s, job := newTestStarter(), &model.Job{WrapperPath: "/w"}
		c.change(s, job)
		for _, s.UseSaltModule = range []bool{false, true} {
			p, err := s.Publication(newTestLaunch(t), job, time.Minute)
			if p != nil || !errors.Is(err, errInvalidLaunch) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: got %+v, %v, want errInvalidLaunch naming the problem", name, p, err)
			}
		}
	}
	s, secretsErr := newTestStarter(), errors.New("no such key")
	s.Secrets = func(model.LaunchID) (string, string, error) { return "", "", secretsErr }
	_, err := s.Publication(newTestLaunch(t), &model.Job{WrapperPath: "/w"}, time.Minute)
	if !errors.Is(err, secretsErr) {
		t.Errorf("err = %v, want the error from Secrets", err)
	}
	_, err = newTestStarter().Publication(newTestLaunch(t), &model.Job{WrapperPath: "/w"}, 0)
	if !errors.Is(err, errInvalidLaunch) {
		t.Errorf("without a start window: err = %v, want errInvalidLaunch", err)
	}
}

func setGateways(s *PublicationBuilder, urls ...string) {
	s.URLs = func(*model.Job) []string { return urls }
}

func setSecrets(s *PublicationBuilder, token, pin string) {
	s.Secrets = func(model.LaunchID) (string, string, error) { return token, pin, nil }
}

const canary = "canary-7b1c"

// fillWithCanary stores canary in every exported part of v that can hold text, and returns how many it filled.
func fillWithCanary(v reflect.Value) (filled int) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(canary)
		return 1
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				filled += fillWithCanary(v.Field(i))
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes([]byte(canary))
			return 1
		}
		return fillWithCanary(v.Index(0))
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		filled = fillWithCanary(key) + fillWithCanary(value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	}
	return filled
}

// The only job details that a launch sends through Salt are the wrapper path and the gateways. Not even the job's name
// is sent.
func TestLaunchOmitsJobDetails(t *testing.T) {
	var job model.Job
	if n := fillWithCanary(reflect.ValueOf(&job).Elem()); n < 20 {
		t.Fatalf("only %d fields hold the canary, want at least 20", n)
	}
	job.WrapperPath = "/usr/local/bin/sp_wrapper"
	launch := newTestLaunch(t)
	launch.Job = canary
	launch.RunID = canary
	launch.Machines = []string{canary}
	for _, module := range []bool{false, true} {
		s := newTestStarter()
		s.UseSaltModule = module
		p, err := s.Publication(launch, &job, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		text, err := json.Marshal(p)
		if err != nil || bytes.Contains(text, []byte(canary)) {
			t.Errorf("err = %v, publication = %s, want no job details in it", err, text)
		}
	}
}

// The command that starts a standby wrapper contains neither a launch ID nor a token.
func TestStandbyCommand(t *testing.T) {
	s, job := newTestStarter(), &model.Job{WrapperPath: "/opt/my wrapper"}
	p, err := s.StandbyPublication(job, 3*time.Second)
	want := minionEnvTemplate + "/bin/sh -c '" + wrapperStartScript +
		"' '/opt/my wrapper' wait --machine {{ opts['id'] | string | quote }}" +
		" --cluster 0b7e5c1e-5d5c-4f0e-9a37-1c2f6d1f0a11 --urls 'wss://10.0.0.1:8889,wss://[fe80::1]:8889' --pin ab12" +
		" --identity salt-key --key {{ (opts['pki_dir'] ~ '/minion.pem') | quote }}" +
		" --place '/opt/my wrapper' --spread 3s" +
		"{{ (' --state ' ~ opts['sp_wrapper_state'] | string | quote) if opts.get('sp_wrapper_state') else '' }}"
	if err != nil || p.Function != "cmd.run_all" || p.Kwargs["cmd"] != want {
		t.Errorf("err = %v, publication = %+v\nwant cmd.run_all of %s", err, p, want)
	}
	s.UseSaltModule = true
	if p, err = s.StandbyPublication(job, time.Second); err != nil || p.Function != "saltpeter.wait" ||
		p.Kwargs["place"] != job.WrapperPath || p.Kwargs["token"] != nil {
		t.Errorf("err = %v, publication = %+v, want saltpeter.wait with the path and no token", err, p)
	}
	s.IdentityMode = func() string { return model.IdentityToken }
	if _, err := s.StandbyPublication(job, time.Second); !errors.Is(err, errInvalidLaunch) {
		t.Errorf("with wrapper_identity token: err = %v, want errInvalidLaunch", err)
	}
}

// If a target depends on minion data, machines must be checked before their standby wrappers receive a launch.
func TestStandbyLauncherByTargetType(t *testing.T) {
	m := NewMasters(Options{})
	for kind, matchesByID := range map[string]bool{
		"glob":      true,
		"pcre":      true,
		"list":      true,
		"range":     true,
		"grain":     false,
		"pillar":    false,
		"compound":  false,
		"nodegroup": false,
		"ipcidr":    false,
	} {
		job := &model.Job{TargetType: kind, Targets: []string{"x"}, WrapperPath: "/w"}
		if got := m.StandbyKey(job); got != "/w" || m.NeedsMatchConfirmation(job) == matchesByID {
			t.Errorf("%s: Place = %q, Judged = %t, want /w, judged unless matched by ID", kind, got,
				m.NeedsMatchConfirmation(job))
		}
	}
	job := &model.Job{TargetType: "grain", Targets: []string{"os:Red Hat"}, WrapperPath: "/w"}
	if got := m.StandbyKey(job); got != "" {
		t.Errorf("Place for a grain with a space = %q, want empty", got)
	}
}
