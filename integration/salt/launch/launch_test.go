//go:build system

package launch

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
)

// This test starts with minions that have no Saltpeter files. Launches must first report what is missing, and the Salt
// states must then install it. After that, both cmd.run_all and the Salt module must start wrappers that authenticate
// with their minion's key.
func TestInstallAndLaunchOnFreshMinions(t *testing.T) {
	env := newSaltEnv(t)
	t.Run("what is missing is said", env.testMissingFilesAreReported)
	t.Run("states", env.testStatesInstallWrapper)
	t.Run("other architecture", env.testOwnSourceAllowsOtherArchitecture)
	if t.Failed() {
		return
	}
	t.Run("argv", env.testRenderedArguments)
	t.Run("module", env.testModule)
	node := startTestNode(t, env)
	t.Run("runs by cmd.run_all", func(t *testing.T) { node.testRun(t, false) })
	t.Run("runs by the module", func(t *testing.T) { node.testRun(t, true) })
	t.Run("another minion's id", node.testImpersonationIsRejected)
	t.Run("outlives its minion", node.testWrapperOutlivesMinion)
}

func (e *saltEnv) newPublication(t *testing.T, useModule bool) *saltclient.Publication {
	t.Helper()
	launch := &model.Launch{ID: model.LaunchIDAt(time.Now())}
	p, err := e.newStarter(useModule).Publication(launch, &model.Job{WrapperPath: e.wrapperPath}, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func (e *saltEnv) testMissingFilesAreReported(t *testing.T) {
	for id, got := range e.publishToAll(t, e.newPublication(t, false)) {
		var ret struct {
			Retcode int    `json:"retcode"`
			Stderr  string `json:"stderr"`
		}
		wantHint := "not at " + e.wrapperPath + ": salt MINION state.apply saltpeter.wrapper"
		err := json.Unmarshal(got.Ret, &ret)
		if err != nil || ret.Retcode != 127 || !strings.Contains(ret.Stderr, wantHint) {
			t.Errorf("%s without the wrapper returned %v, want code 127 and a hint", id, got)
		}
	}
	for id, got := range e.publishToAll(t, e.newPublication(t, true)) {
		if got.Retcode == 0 || !strings.Contains(got.String(), "'saltpeter.launch' is not available") {
			t.Errorf("%s without the module returned %v, want a \"not available\" error", id, got)
		}
	}
}

func (e *saltEnv) testOwnSourceAllowsOtherArchitecture(t *testing.T) {
	for _, tt := range []struct{ wrapperPillar, want string }{
		{`{}`, "there is no sp_wrapper"},
		{`{"source": "salt://own-{arch}"}`, "salt://own-s390x"},
	} {
		template := `{% set grains = {"kernel": "Linux", "cpuarch": "s390x"} %}` +
			`{% set salt = {"file.dirname": salt["file.dirname"], ` +
			`"pillar.get": {"saltpeter:wrapper": ` + tt.wrapperPillar + `}.get} %}` +
			`{% include "saltpeter/wrapper.sls" %}`

		out, err := e.Call(t.Context(), e.Minions[0], "slsutil.renderer", "default_renderer=jinja", "string="+template)

		if err != nil || !strings.Contains(out, tt.want) {
			t.Errorf("pillar %s: got %s, %v, want %q", tt.wrapperPillar, out, err, tt.want)
		}
	}
}

func (e *saltEnv) testStatesInstallWrapper(t *testing.T) {
	want := []string{"saltpeter module", "sp_wrapper", "sp_wrapper directory", "sp_wrapper works"}
	for _, minion := range e.Minions {
		if changed := e.applyWrapperState(t, minion); !slices.Equal(changed, want) {
			t.Errorf("%s: the first apply changed %q, want %q", minion.ID, changed, want)
		}
		// The minions share one host and thus one wrapper, but each needs its own module.
		want = want[:1]
	}
	if changed := e.applyWrapperState(t, e.Minions[0]); len(changed) != 0 {
		t.Errorf("the second apply changed %q, want nothing", changed)
	}
	if info, err := os.Stat(e.wrapperPath); err != nil || info.Mode() != 0o755 {
		t.Errorf("Stat(wrapper) = %v, %v, want mode 0755", info, err)
	}
	if err := os.WriteFile(e.wrapperPath, []byte("something else"), 0o600); err != nil {
		t.Fatal(err)
	}
	if changed := e.applyWrapperState(t, e.Minions[1]); len(changed) != 2 {
		t.Errorf("the apply over a damaged wrapper changed %q, want 2 changes", changed)
	}
}

// testRenderedArguments checks the arguments that each minion produces from the command with Salt's own Jinja renderer
// and argument splitter. It replaces the shell with a program that prints its arguments.
func (e *saltEnv) testRenderedArguments(t *testing.T) {
	publication := e.newPublication(t, false)
	const printArguments = "/usr/bin/python3 -c 'import json, sys; json.dump(sys.argv[1:], sys.stdout)'"
	publication.Kwargs["cmd"] = strings.Replace(publication.Kwargs["cmd"].(string), "/bin/sh -c", printArguments, 1)
	pkiDirs := map[string]string{}
	for _, minion := range e.Minions {
		pkiDirs[minion.ID] = minion.PKI
	}
	for id, got := range e.publishToAll(t, publication) {
		var ret struct{ Stdout string }
		var argv []string
		if err := json.Unmarshal(got.Ret, &ret); err != nil || json.Unmarshal([]byte(ret.Stdout), &argv) != nil {
			t.Fatalf("%s: cannot decode the arguments from %v", id, got)
		}
		flagValue := func(flag string) string { return argv[slices.Index(argv, flag)+1] }
		if argv[1] != e.wrapperPath || flagValue("--machine") != id ||
			flagValue("--key") != pkiDirs[id]+"/minion.pem" ||
			!strings.HasSuffix(flagValue("--state"), "/sp_wrapper") || len(argv) != 23 {
			t.Errorf("%s: argv = %q, want 23 with the wrapper path and this minion's ID, key and state", id, argv)
		}
	}
}

func (e *saltEnv) testModule(t *testing.T) {
	version := &saltclient.Publication{Function: "saltpeter.version", Kwargs: map[string]any{"wrapper": e.wrapperPath}}
	for id, got := range e.publishToAll(t, version) {
		if got.Retcode != 0 || len(got.String()) < 4 || strings.Contains(got.String(), "sp_wrapper") {
			t.Errorf("%s: saltpeter.version = %v, want code 0 and only the version", id, got)
		}
	}
	missingWrapper := e.newPublication(t, true)
	missingWrapper.Kwargs["wrapper"] = "/no/such/wrapper"
	failingWrapper := e.newPublication(t, true)
	failingWrapper.Kwargs["wrapper"] = "/bin/false"
	invalidPin := e.newPublication(t, true)
	invalidPin.Kwargs["pin"] = "ab"
	unmatched := e.newPublication(t, true)
	unmatched.Kwargs["match"] = []string{"G@role:nobody"}
	for wantMessage, publication := range map[string]*saltclient.Publication{
		"not at /no/such/wrapper: salt ": missingWrapper,
		"ended with code 1":              failingWrapper,
		"pin":                            invalidPin,
		"own data does not match":        unmatched,
	} {
		for id, got := range e.publishToAll(t, publication) {
			if got.Retcode == 0 || !strings.Contains(got.String(), "ERROR: ") ||
				!strings.Contains(got.String(), wantMessage) {
				t.Errorf("%s: want an error containing %s, got %v", id, wantMessage, got)
			}
		}
	}
}
