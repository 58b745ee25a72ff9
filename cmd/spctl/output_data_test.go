package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/syscollective/saltpeter/app"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/programs"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

const (
	jobNamePattern = `broken|hung|tardy`
	runIDPattern   = `(broken|hung|tardy)_\d+`
)

// listingCommands maps command lines to the pattern of each line that they print with -o name. An empty pattern means
// that they print nothing. RUN is replaced by a failed run's ID, and DIR by the node's directory.
var listingCommands = map[string]string{
	"":                        ``,
	"activity":                `(started|planned|created|set|loaded) .*`,
	"cluster":                 `n1`,
	"cluster health":          `[a-z_ -]{3,20}`,
	"cluster members":         `n1`,
	"cluster wait":            ``,
	"cluster status":          `n1`,
	"config check DIR/config": ``,
	"config history":          `1`,
	"config source":           ``,
	"doctor":                  `[a-z_ -]{3,20}`,
	"doctor --all":            ``,
	"events":                  `[\d.-]+`,
	"jobs":                    jobNamePattern,
	"jobs --failing":          jobNamePattern,
	"jobs explain --job hung": `(\w+ )?[\d-]+ [\d:]+( \w+)?`,
	"jobs planned":            runIDPattern,
	"jobs show hung":          `hung`,
	"jobs skips":              `hung`,
	"jobs skips hung":         `overlap`,
	"jobs targets broken":     `local-\d`,
	"machines":                `local-\d`,
	"machines --failing":      `local-1`,
	"maintenance":             `local-9`,
	"maintenance show":        `local-9`,
	"messages":                `disk full`,
	"notify":                  `ops`,
	"report --since 1h":       runIDPattern + `|hung`,
	"resources":               `disk`,
	"runs":                    runIDPattern,
	"runs machines RUN":       `local-\d`,
	"runs show RUN":           runIDPattern,
	"search disk":             runIDPattern,
	"states":                  ``,
	"status":                  ``,
	"token":                   `ci`,
	"token list":              `ci`,
	"tonight":                 jobNamePattern,
	"version":                 ``,
	"whoami":                  `uid \d+|\S+`,
	"why hung":                ``,
}

// otherCommands change something, read other files, print a command's output, or only have subcommands.
var otherCommands = []string{
	"cluster ca",
	"cluster init", "cluster leave", "cluster moved", "cluster recover", "cluster remove", "cluster transfer-leader",
	"config", "config push", "config reload", "config source files", "exec", "import", "import crontab", "import salt",
	"import saltpeter", "jobs known", "jobs pause", "jobs resume", "keygen", "kill", "logs", "maintenance off",
	"maintenance on", "notify test", "shadow", "shadow report", "snapshot", "snapshot inspect", "snapshot restore",
	"snapshot save", "start", "token create", "token revoke",
}

func TestEveryCommandIsListingOrOther(t *testing.T) {
	root := new(cli).rootCommand()
	isClassified := map[*cobra.Command]bool{}
	for _, line := range slices.AppendSeq(slices.Clone(otherCommands), maps.Keys(listingCommands)) {
		cmd, _, _ := root.Find(strings.Fields(line))
		isClassified[cmd] = true
	}

	for queue := root.Commands(); len(queue) > 0; queue = slices.Concat(queue[1:], queue[0].Commands()) {
		if !isClassified[queue[0]] {
			t.Errorf("add %q to listingCommands, or else to otherCommands", queue[0].CommandPath())
		}
	}
}

func TestOutputForProgramsHoldsOnlyData(t *testing.T) {
	n := startNodeWithProblems(t)
	failedRun := n.awaitOutput(t, "runs broken --state failed -o name", "broken")
	placeholders := strings.NewReplacer("RUN", failedRun, "DIR", n.dir)

	for _, line := range slices.Sorted(maps.Keys(listingCommands)) {
		t.Run(line, func(t *testing.T) {
			command := placeholders.Replace(line)
			want := `^$`
			if pattern := listingCommands[line]; pattern != "" {
				want = `^((` + pattern + `)\n)+$`
			}

			names, errs := n.spctl(command + " -o name")
			asJSON, _ := n.spctl(command + " -o json")
			asYAML, _ := n.spctl(command + " -o yaml")

			if !regexp.MustCompile(want).MatchString(names) {
				t.Errorf("-o name doesn't match %s:\n%s--- stderr\n%s", want, names, errs)
			}
			assertOnlyObjects(t, asJSON, json.NewDecoder(strings.NewReader(asJSON)).Decode)
			assertOnlyObjects(t, asYAML, yaml.NewDecoder(strings.NewReader(asYAML)).Decode)
		})
	}
}

// assertOnlyObjects checks that decode, which reads out, finds at least one object and nothing else.
func assertOnlyObjects(t *testing.T, out string, decode func(any) error) {
	t.Helper()
	for count := 0; ; count++ {
		var object map[string]any
		err := decode(&object)
		if errors.Is(err, io.EOF) && count > 0 {
			return
		}
		if err != nil {
			t.Fatalf("%v in:\n%s", err, out)
		}
		for key := range object {
			if strings.Contains(key, " ") { // a sentence with a colon is valid YAML
				t.Errorf("%q is no field's name", key)
			}
		}
	}
}

// configWithProblems takes the node's directory and a webhook's URL.
const configWithProblems = `
saltpeter_config:
  launcher: local
  local_minions: [local-1, local-2, local-3, local-4, local-5, local-9]
  default_wrapper_path: %[1]s/sp_wrapper
  default_wrapper_logdir: %[1]s
  notify: [ops]
  resources: {disk: 1}
saltpeter_notify:
  ops: {webhook: '%[2]s'}
broken: {schedule: never, targets: '*', command: '[ $SP_MACHINE_ID != local-1 ] || { echo disk full; exit 1; }'}
hung: {schedule: '* * * * * *', targets: local-2, command: sleep 3000, timeout: 0, uses: [disk]}
tardy: {schedule: never, targets: local-3, command: sleep 2, finish_within: 1s}
`

// realNode is a whole node that runs in the test's process, and starts real wrappers on this host.
type realNode struct{ dir, addr string }

// startNodeWithProblems returns a node on which "broken" has failed, "hung" is blocked and "tardy" is late.
func startNodeWithProblems(t *testing.T) *realNode {
	webhook := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(webhook.Close)
	dir := t.TempDir()
	n := startRealNode(t, dir, fmt.Sprintf(configWithProblems, dir, webhook.URL))
	n.awaitOutput(t, "jobs", "hung")
	t.Cleanup(func() {
		n.spctl("jobs pause hung")
		n.spctl("kill hung --yes")
		n.awaitOutput(t, "runs --state unfinished -o json", `"items":[]`)
	})

	n.awaitOutput(t, "start broken -o name", "broken")
	n.awaitOutput(t, "start tardy -o name", "tardy")
	n.awaitOutput(t, "start broken -o name --at "+time.Now().Add(time.Hour).Format(time.RFC3339), "broken")
	n.awaitOutput(t, "maintenance on -m local-9 --for 1h", "local-9")
	n.awaitOutput(t, "token create ci --role viewer -o name", "sp_")
	for _, kind := range []string{"failed", "late", "blocked"} {
		n.awaitOutput(t, "jobs -o json", `"kind":"`+kind+`"`)
	}
	n.awaitOutput(t, "notify", "broken")
	return n
}

func startRealNode(t *testing.T, dir, jobs string) *realNode {
	if _, err := programs.Install(dir, "cmd/sp_wrapper", ""); err != nil {
		t.Fatal(err)
	}
	err := errors.Join(
		os.Mkdir(dir+"/config", 0o700),
		os.WriteFile(dir+"/config/jobs.yaml", []byte(jobs), 0o600),
		os.WriteFile(dir+"/node.yaml", nil, 0o600),
	)
	if err != nil {
		t.Fatal(err)
	}

	host := vnet.ReserveLoopbackSubnet() + ".1"
	port := vnet.FindFreePorts(host, 2)
	settings, err := config.NodeFromArgs("-c", dir+"/config", "-l", dir+"/logs", "--data-dir", dir+"/data",
		"--local-state", dir+"/machines", "--socket", dir+"/socket", "--node-file", dir+"/node.yaml",
		"--salt-config", dir+"/none", "--name", "n1", "--bind", host,
		"--port", strconv.Itoa(port), "--websocket-port", strconv.Itoa(port+1))
	if err != nil {
		t.Fatal(err)
	}
	halfFullDisk := func() (free, total uint64) { return 50 << 30, 100 << 30 }
	node, err := app.New(app.Options{Node: settings, Hooks: app.Hooks{DiskSpace: halfFullDisk}})
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background()) // later cleanups still need the node
	runErr := make(chan error, 1)
	go func() { runErr <- node.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := errors.Join(<-runErr, node.Close()); err != nil {
			t.Error(err)
		}
	})
	return &realNode{dir: dir, addr: "unix://" + dir + "/socket"}
}

func (n *realNode) spctl(command string) (out, errs string) {
	var o, e syncBuffer
	env := processEnv{out: &o, errOut: &e, now: time.Now, getenv: func(string) string { return "" }}
	run(context.Background(), env, append(strings.Fields(command), "--addr", n.addr))
	return o.String(), e.String()
}

// awaitOutput repeats a command until its output contains want, and returns that output.
func (n *realNode) awaitOutput(t *testing.T, command, want string) string {
	t.Helper()
	var out, errs string
	await.NoError(t, fmt.Sprintf("spctl %s to print %q", command, want), func() error {
		if out, errs = n.spctl(command); !strings.Contains(out, want) {
			return errors.New(out + errs)
		}
		return nil
	})
	return out
}
