//go:build system

package launch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/app"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/scheduler"
	"github.com/syscollective/saltpeter/wsgateway"
)

// testNode is an in-process node that publishes its launches with Salt's own Python client.
type testNode struct {
	salt        *saltEnv
	client      *client.Client
	state       *fsm.Store
	keyring     *keys.Keyring
	clusterID   string
	gatewayAddr string
	releaseFile string // the command of the job "long" ends when it can delete this file

	useModule       bool
	onlyMinion      string                          // if set, launches go only to this minion
	editPublication func(p *saltclient.Publication) // called before each publish
}

func startTestNode(t *testing.T, env *saltEnv) *testNode {
	t.Helper()
	dir := t.TempDir()
	wrapperPort, apiPort := freePort(t), freePort(t)
	node := &testNode{
		salt: env, gatewayAddr: "127.0.0.1:" + wrapperPort, editPublication: func(*saltclient.Publication) {},
		releaseFile: filepath.Join(dir, "release"),
	}
	conf, err := json.Marshal(map[string]any{ // JSON is YAML
		"saltpeter_config": map[string]any{
			"launcher":         "local",
			"machines_ws_port": json.Number(wrapperPort),
			"start_window":     8,
			"silence_to_ping":  2,
			"ping_timeout":     2,
		},
		"hello": newJob(env.wrapperPath, "sleep 0.3; echo done by $PPID"),
		"long":  newJob(env.wrapperPath, "until rm "+node.releaseFile+"; do sleep 0.2; done"),
	})
	err = errors.Join(
		err,
		os.Mkdir(dir+"/config", 0o755),
		os.WriteFile(dir+"/config/a.yaml", conf, 0o644),
		os.WriteFile(dir+"/node.yaml", []byte("{}"), 0o644),
	)
	if err != nil {
		t.Fatal(err)
	}
	application, err := app.New(app.Options{
		Node: nodeSettings(t, dir, apiPort),
		Log:  slog.New(slog.NewTextHandler(t.Output(), nil)),
		Hooks: app.Hooks{
			WrapFSM:      func(m *fsm.Store) cluster.StateMachine { node.state = m; return m },
			WrapLauncher: func(scheduler.Launcher) scheduler.Launcher { return testLauncher{node: node} },
			Identity:     wsgateway.NewSaltKeyVerifier(node.acceptedKeys),
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	if node.keyring, err = keys.Load(dir + "/data/key"); err != nil {
		t.Fatal(err)
	}
	var identity struct {
		ClusterID string `json:"cluster_id"`
	}
	text, err := os.ReadFile(dir + "/data/node.json")
	if err := errors.Join(err, json.Unmarshal(text, &identity)); err != nil || identity.ClusterID == "" {
		t.Fatalf("read the cluster ID from node.json: %v: %s", err, text)
	}
	node.clusterID = identity.ClusterID
	ctx, cancel := context.WithCancel(context.Background())
	runErr := make(chan error, 1)
	go func() { runErr <- application.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := errors.Join(<-runErr, application.Close()); err != nil {
			t.Error(err)
		}
	})
	addrs, err := client.ParseAddrs("unix://" + dir + "/sock")
	if err != nil {
		t.Fatal(err)
	}
	if node.client, err = client.New(client.Config{Addrs: addrs, UserAgent: "test"}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(node.client.Close)
	return node
}

func newJob(wrapperPath, command string) map[string]any {
	return map[string]any{
		"command":      command,
		"targets":      "*",
		"target_type":  "glob",
		"user":         "root",
		"cwd":          "/",
		"wrapper_path": wrapperPath,
		"schedule":     "@yearly",
	}
}

func freePort(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	_, port, err := net.SplitHostPort(ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return port
}

func nodeSettings(t *testing.T, dir, port string) config.Node {
	t.Helper()
	settings, err := config.NodeFromArgs("-c", dir+"/config", "-l", dir+"/log", "--data-dir", dir+"/data",
		"--socket", dir+"/sock", "--bind", "127.0.0.1", "--port", port, "--name", "n", "--node-file", dir+"/node.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return settings
}

// acceptedKeys yields the public key that the master has accepted for machine.
func (n *testNode) acceptedKeys(_ context.Context, machine string) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		yield(os.ReadFile(filepath.Join(n.salt.Masters[0].PKI, "minions", filepath.Base(machine))))
	}
}

// testLauncher is a scheduler.Launcher that builds publications with saltclient and sends them with Salt's own client.
type testLauncher struct {
	scheduler.BasicLauncher
	node *testNode
}

func (l testLauncher) Resolve(
	_ context.Context, _ model.Job, subset []string, _ bool,
) ([]model.ResolvedMachine, error) {
	var out []model.ResolvedMachine
	for _, id := range l.node.salt.IDs() {
		if len(subset) == 0 || slices.Contains(subset, id) {
			out = append(out, model.ResolvedMachine{Machine: id, Up: true})
		}
	}
	return out, nil
}

func (l testLauncher) IsPublishReliable() bool { return false }

func (l testLauncher) PingMachines(_ context.Context, machines []string, answered func(string)) error {
	for _, machine := range machines {
		answered(machine)
	}
	return nil
}

func (l testLauncher) Publish(
	ctx context.Context, launch *model.Launch, job *model.Job, window time.Duration,
) error {
	node := l.node
	starter := node.salt.newStarter(node.useModule)
	starter.Cluster = node.clusterID
	starter.URLs = func(*model.Job) []string { return []string{"wss://" + node.gatewayAddr} }
	starter.Secrets = func(id model.LaunchID) (string, string, error) {
		view := node.state.View()
		token, pin, ok := node.keyring.LaunchCredentials(view.LaunchKey(id), view.Epoch(), node.clusterID, id.String())
		if !ok {
			return "", "", errors.New("no such key")
		}
		return token, pin.String(), nil
	}
	publication, err := starter.Publication(launch, job, window)
	if err != nil {
		return err
	}
	publication.Target.Text = launch.Machines
	if node.onlyMinion != "" {
		publication.Target.Text = []string{node.onlyMinion}
	}
	node.editPublication(publication)
	var minions []string
	if err := node.salt.publish(ctx, publication, false, &minions); err != nil {
		return err
	}
	if len(minions) != len(publication.Target.Text) {
		return fmt.Errorf("only %q", minions)
	}
	return nil
}

// startRun starts a manual run of job and returns the run's ID.
func (n *testNode) startRun(t *testing.T, job string, machines ...string) string {
	t.Helper()
	var run client.Answer[api.Run]
	await.NoError(t, "the start of "+job, func() (err error) {
		run, err = n.client.Start(t.Context(), client.Start{Job: job, Machines: machines})
		return err
	})
	return run.Value.ID
}

// waitForResults waits until every machine of run is in a final state, and returns the machines by name.
func (n *testNode) waitForResults(t *testing.T, run string) map[string]api.Machine {
	t.Helper()
	results := map[string]api.Machine{}
	await.NoError(t, "the end of "+run, func() error {
		list, err := n.client.Machines(t.Context(), run, nil, 100)
		if err != nil {
			return err
		}
		if len(list.Items) == 0 {
			return errors.New("its machines are not drawn yet")
		}
		clear(results)
		for _, m := range list.Items {
			results[m.Machine] = m
			if !m.Final() {
				return fmt.Errorf("%s is %s", m.Machine, m.State)
			}
		}
		return nil
	})
	return results
}

func (n *testNode) testRun(t *testing.T, useModule bool) {
	n.useModule = useModule
	run := n.startRun(t, "hello")
	got := n.waitForResults(t, run)
	if len(got) != len(n.salt.Minions) {
		t.Errorf("got results from %d machines, want one per minion", len(got))
	}
	for id, m := range got {
		var out strings.Builder
		err := n.client.Output(t.Context(), run, id, 0, false, &out)
		if err != nil || m.State != "ok" || !strings.HasPrefix(out.String(), "done by ") {
			t.Errorf("%s: target %+v, error %v, output %q; want ok and \"done by ...\"", id, m, err, out.String())
		}
	}
}

// testImpersonationIsRejected checks that a minion can't run a command with another minion's launch, even with the
// token.
func (n *testNode) testImpersonationIsRejected(t *testing.T) {
	ids := n.salt.IDs()
	n.useModule, n.onlyMinion = false, ids[1]
	n.editPublication = func(p *saltclient.Publication) {
		p.Kwargs["cmd"] = strings.Replace(p.Kwargs["cmd"].(string), "{{ opts['id'] | string | quote }}", ids[2], 1)
	}
	defer func() { n.onlyMinion, n.editPublication = "", func(*saltclient.Publication) {} }()
	got := n.waitForResults(t, n.startRun(t, "hello", ids[2]))
	if len(got) != 1 || got[ids[2]].State != "not-started" || got[ids[2]].Host != "" {
		t.Errorf("results = %+v, want only the impersonated machine, not started and without a host", got)
	}
}

// testWrapperOutlivesMinion checks that a run succeeds if the minion is killed or stopped, and then restarted, while
// the wrapper is running.
func (n *testNode) testWrapperOutlivesMinion(t *testing.T) {
	for _, useModule := range []bool{false, true} {
		n.useModule = useModule
		minion := n.salt.Minions[2]
		run := n.startRun(t, "long", minion.ID)
		await.NoError(t, "the command", func() error {
			got, err := n.client.Machine(t.Context(), run, minion.ID)
			if err == nil && got.Value.State != "started" {
				err = errors.New(got.Value.State)
			}
			return err
		})
		stop := n.salt.Kill
		if n.useModule {
			stop = n.salt.Stop
		}
		if err := errors.Join(stop(minion.Name), n.salt.Start(minion.Name)); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(n.releaseFile, nil, 0o644); err != nil {
			t.Fatal(err)
		}
		if got := n.waitForResults(t, run)[minion.ID]; got.State != "ok" || got.Assumed {
			t.Errorf("target = %+v, want ok and not presumed", got)
		}
	}
}
