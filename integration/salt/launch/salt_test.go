//go:build system

package launch

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
)

// publishScript reads a publication from stdin and publishes it with Salt's own client. It prints the minions that are
// expected to respond or, if "wait" is set, their returns.
const publishScript = `
import json, sys, salt.client, salt.config
p = json.load(sys.stdin)
c = salt.client.LocalClient(mopts=salt.config.master_config(p["conf"]))
if p["wait"]:
    json.dump(c.cmd(p["tgt"], p["fun"], [], tgt_type="list", kwarg=p["kwarg"], ` +
	`full_return=True, timeout=20), sys.stdout)
else:
    json.dump(c.run_job(p["tgt"], p["fun"], [], tgt_type="list", jid=p["jid"], kwarg=p["kwarg"])["minions"], sys.stdout)
`

// minionReturn is one minion's result for a Salt job.
type minionReturn struct {
	Ret     json.RawMessage `json:"ret"`
	Retcode int             `json:"retcode"`
}

func (r minionReturn) String() string { return string(r.Ret) }

// saltEnv is a Salt rig that serves Saltpeter's states and the wrapper under test.
type saltEnv struct {
	*saltrig.Rig
	wrapperPath string // where the states install the wrapper
}

const (
	unusualMinionID   = "Büro 1,'x'$(y) {z}"
	unusualWrapperDir = "it's a {folder}"
)

// newSaltEnv starts a master and three minions. The master serves the states in deploy/salt and a freshly built
// wrapper.
func newSaltEnv(t *testing.T) *saltEnv {
	t.Helper()
	if os.Getenv("SALT_RIG") == "" {
		t.Skip("needs real Salt: make integration")
	}
	root, err := rig.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	statesDir := t.TempDir()
	err = errors.Join(
		os.Chmod(statesDir, 0o755),
		os.CopyFS(statesDir, os.DirFS(filepath.Join(root, "deploy/salt"))),
		os.MkdirAll(statesDir+"/saltpeter/files", 0o755),
	)
	if err != nil {
		t.Fatal(err)
	}
	for _, arch := range []string{"amd64", "arm64"} {
		build := exec.Command("go", "build", "-trimpath", "-ldflags", "-s -w",
			"-o", statesDir+"/saltpeter/files/sp_wrapper-linux-"+arch, "./cmd/sp_wrapper")
		build.Dir, build.Env = root, append(os.Environ(), "CGO_ENABLED=0", "GOARCH="+arch)
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("build: %v: %s", err, out)
		}
	}
	env := &saltEnv{wrapperPath: filepath.Join(t.TempDir(), unusualWrapperDir, "sp_wrapper")}
	env.Rig = saltrig.Start(t, saltrig.Options{
		Masters: 1, Minions: 3, IDs: []string{unusualMinionID}, States: statesDir,
	})
	return env
}

// publish publishes p with Salt's own client and decodes the result into out. The result is the list of minions that
// are expected to respond or, if wait is set, a map of their returns.
func (e *saltEnv) publish(ctx context.Context, p *saltclient.Publication, wait bool, out any) error {
	request, err := json.Marshal(map[string]any{
		"conf":  filepath.Join(e.Masters[0].Conf, "master"),
		"tgt":   p.Target.Text,
		"fun":   p.Function,
		"kwarg": p.Kwargs,
		"jid":   p.ID.String(),
		"wait":  wait,
	})
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, e.Python, "-c", publishScript)
	cmd.Stdin = bytes.NewReader(request)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	if err != nil {
		return errors.Join(err, errors.New(stderr.String()))
	}
	return json.Unmarshal(stdout, out)
}

// publishToAll publishes p to every minion and waits for all of their returns.
func (e *saltEnv) publishToAll(t *testing.T, p *saltclient.Publication) map[string]minionReturn {
	t.Helper()
	p.Target = saltclient.TargetExpression{Type: "list", Text: e.IDs()}
	var returns map[string]minionReturn
	if err := e.publish(t.Context(), p, true, &returns); err != nil {
		t.Fatal(err)
	}
	if len(returns) != len(e.Minions) {
		t.Fatalf("%d of %d minions returned: %v", len(returns), len(e.Minions), returns)
	}
	return returns
}

// applyWrapperState applies saltpeter.wrapper on minion, and returns the sorted IDs of the states that made changes.
func (e *saltEnv) applyWrapperState(t *testing.T, minion saltrig.Minion) (changed []string) {
	t.Helper()
	pillar, err := json.Marshal(map[string]any{
		"saltpeter": map[string]any{"wrapper": map[string]any{"path": e.wrapperPath}},
	})
	if err != nil {
		t.Fatal(err)
	}
	out, err := e.Call(t.Context(), minion, "state.apply", "saltpeter.wrapper", "pillar="+string(pillar))
	if err != nil {
		t.Fatalf("state.apply: %v: %s", err, out)
	}
	var response struct {
		Local map[string]struct {
			Result  bool           `json:"result"`
			Changes map[string]any `json:"changes"`
			Comment string         `json:"comment"`
		} `json:"local"`
	}
	if err := json.Unmarshal([]byte(out), &response); err != nil || len(response.Local) != 4 {
		t.Fatalf("want 4 state results, got error %v: %s", err, out)
	}
	for id, state := range response.Local {
		if !state.Result {
			t.Fatalf("state %s failed: %s", id, state.Comment)
		}
		if len(state.Changes) > 0 {
			changed = append(changed, strings.Split(id, "_|-")[1])
		}
	}
	slices.Sort(changed)
	return changed
}

// newStarter returns a Starter that builds publications the way a node does, but with placeholder URLs and secrets.
func (e *saltEnv) newStarter(useModule bool) *saltclient.PublicationBuilder {
	return &saltclient.PublicationBuilder{
		Cluster: "0b7e5c1e-5d5c-4f0e-9a37-1c2f6d1f0a11", UseSaltModule: useModule,
		IdentityMode: func() string { return model.IdentitySaltKey },
		URLs:         func(*model.Job) []string { return []string{"wss://127.0.0.1:1"} },
		Secrets:      func(model.LaunchID) (string, string, error) { return "token", strings.Repeat("ab", 32), nil },
	}
}
