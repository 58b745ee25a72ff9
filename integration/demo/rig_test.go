//go:build system

package demo

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	_ "github.com/syscollective/saltpeter/app" // invalidates the cached test result when the binaries change
	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/vnet"
	_ "github.com/syscollective/saltpeter/wrapper"
)

// checkoutDir has the directories bin and deploy, like a checkout after "make build". TestMain creates it.
var checkoutDir string

func TestMain(m *testing.M) { os.Exit(buildAndRunTests(m)) }

func buildAndRunTests(m *testing.M) int {
	dir, err := os.MkdirTemp("", "sp-demo.")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	if _, err := rig.Build(dir+"/bin", ""); err != nil {
		panic(err)
	}
	if err := os.CopyFS(dir+"/deploy/demo", os.DirFS("../../deploy/demo")); err != nil {
		panic(err)
	}
	if err := os.Chmod(dir, 0o755); err != nil { // for normalUser
		panic(err)
	}
	checkoutDir = dir
	return m.Run()
}

// process is a child process with its captured output.
type process struct {
	t      *testing.T
	cmd    *exec.Cmd
	exited chan struct{}

	mu  sync.Mutex // guards out
	out bytes.Buffer
}

// Write captures the process's standard output and standard error.
func (p *process) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.out.Write(b)
}

func (p *process) output() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.out.String()
}

// normalUser returns the user "nobody" if the tests run as root, and otherwise nil for the current user.
func normalUser() *syscall.Credential {
	if os.Geteuid() != 0 {
		return nil
	}
	return &syscall.Credential{Uid: 65534, Gid: 65534}
}

// startProcess starts cmd as a normal user and in its own process group, as a shell does.
func startProcess(t *testing.T, cmd *exec.Cmd) *process {
	t.Helper()
	p := &process{t: t, cmd: cmd, exited: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = p, p
	// Linux shares processor time between sessions first, so the sample history gets its share on a busy host.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: normalUser()}
	cmd.WaitDelay = time.Second // leftover child processes may hold the output pipe open
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(p.exited)
		_ = cmd.Wait() // the exit status is in cmd.ProcessState
	}()
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		<-p.exited
	})
	return p
}

// waitForOutput waits until the process has printed text. It fails the test at once if the process exits without that.
func (p *process) waitForOutput(text string) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf("%q", text), func() bool { return p.hasExited() || p.hasPrinted(text) })
	if !p.hasPrinted(text) {
		p.t.Fatalf("the process exited without printing %q; output:\n%s", text, p.output())
	}
}

func (p *process) hasPrinted(text string) bool { return strings.Contains(p.output(), text) }

func (p *process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

func (p *process) waitFor(description string, condition func() bool) {
	p.t.Helper()
	await.NoError(p.t, description, func() error {
		if !condition() {
			return fmt.Errorf("timed out; output:\n%s", p.output())
		}
		return nil
	})
}

func (p *process) waitForExit() {
	p.t.Helper()
	p.waitFor("the exit of "+p.cmd.String(), p.hasExited)
}

// demo is a running demo script. Its dir is the script's TMPDIR, in which it creates its own temporary directory.
type demo struct {
	*process
	dir string
	url string
}

func startDemo(t *testing.T) *demo { return startDemoOn(t, vnet.ReserveLoopbackSubnet(), "") }

// startDemoOn starts the demo on a subnet. rest continues its command line, with flags or a pipe such as "| head".
func startDemoOn(t *testing.T, subnet, rest string) *demo {
	t.Helper()
	dir, err := os.MkdirTemp("", "sp-d.") // short, because Unix socket paths have a length limit
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir, 0o777); err != nil { // for normalUser
		t.Fatal(err)
	}
	cmd := exec.Command("sh", "-c", `exec "$0" `+rest, checkoutDir+"/deploy/demo/run")
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "NET="+subnet, "TMPDIR="+dir, "HOME="+dir, "TZ=Asia/Kathmandu")
	d := &demo{startProcess(t, cmd), dir, "http://" + subnet + ".1:8888"}
	t.Cleanup(func() {
		for _, pid := range d.livePIDs() {
			t.Errorf("process %d is still running: %s", pid, commandLine(pid))
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		os.RemoveAll(dir)
	})
	return d
}

// exitNoLeader is spctl's exit code if the cluster has no leader. An overloaded host can cause that at any time.
const exitNoLeader = 6

// readyMessage is in the last line of the demo's instructions.
const readyMessage = "Ctrl-C stops the demo"

// waitUntilReady waits until the demo has printed its instructions.
func (d *demo) waitUntilReady() {
	d.t.Helper()
	d.waitForOutput(readyMessage)
}

// printedCommand returns the first command in the demo's instructions that contains substring.
func (d *demo) printedCommand(substring string) string {
	d.t.Helper()
	_, list, _ := strings.Cut(d.output(), "In another terminal:\n")
	for line := range strings.Lines(list) {
		if strings.HasPrefix(line, "  ") && strings.Contains(line, substring) {
			return strings.TrimSpace(line)
		}
	}
	d.t.Fatalf("the demo prints no command with %q:\n%s", substring, d.output())
	return ""
}

// shellCommand returns a shell that runs command as a user in another terminal would, after the first line of the
// demo's instructions.
func (d *demo) shellCommand(command string) *exec.Cmd {
	cmd := exec.Command("sh", "-c", d.printedCommand("/env")+"\n"+command)
	cmd.Dir = d.dir
	cmd.Env = append(os.Environ(), "HOME="+d.dir, "SPCTL_TOKEN=sp_of-another-cluster")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: normalUser()}
	return cmd
}

// startInBackground starts command in a shell and does not wait for it.
func (d *demo) startInBackground(command string) *process {
	d.t.Helper()
	return startProcess(d.t, d.shellCommand(command))
}

// runInShell runs command in a shell and returns its output and exit code. Processes that it starts in the background
// keep running.
func (d *demo) runInShell(command string) (string, int) {
	d.t.Helper()
	cmd := d.shellCommand(command)
	out, err := os.CreateTemp(d.dir, "out.")
	if err != nil {
		d.t.Fatal(err)
	}
	defer os.Remove(out.Name())
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	_ = cmd.Run() // the caller checks the exit code
	text, err := os.ReadFile(out.Name())
	if err != nil {
		d.t.Fatal(err)
	}
	return string(text), cmd.ProcessState.ExitCode()
}

// mustRunInShell runs a command that must succeed. It repeats the command while spctl finds no leader.
func (d *demo) mustRunInShell(command string) (out string) {
	d.t.Helper()
	var code int
	d.waitFor(command, func() bool {
		out, code = d.runInShell(command)
		return code != exitNoLeader
	})
	if code != 0 {
		d.t.Fatalf("%s: exit code %d, %s\nthe demo wrote:\n%s", command, code, out, d.output())
	}
	return out
}

// mustRunPrinted runs the command in the demo's instructions that contains substring, and returns its output.
func (d *demo) mustRunPrinted(substring string) string {
	d.t.Helper()
	return d.mustRunInShell(d.printedCommand(substring))
}

// waitUntilHealthy waits until the cluster is healthy with three voters.
func (d *demo) waitUntilHealthy() {
	d.t.Helper()
	d.waitFor("healthy cluster", func() bool {
		out, _ := d.runInShell("spctl cluster status -o json")
		var cluster api.Cluster
		return json.Unmarshal([]byte(out), &cluster) == nil && cluster.Healthy && cluster.Voters == 3
	})
}

// get returns the body of a page or an API response from the demo's address. It repeats the request while the cluster
// has no leader, and fails the test for any other status than OK.
func (d *demo) get(path string) string {
	d.t.Helper()
	var body []byte
	d.waitFor("GET "+path, func() bool {
		response, err := http.Get(d.url + path)
		if err != nil {
			d.t.Fatal(err)
		}
		defer response.Body.Close()
		if response.StatusCode == http.StatusServiceUnavailable {
			return false
		}
		body, err = io.ReadAll(response.Body)
		if err != nil || response.StatusCode != http.StatusOK {
			d.t.Fatalf("GET %s: %s, %v: %s", path, response.Status, err, body)
		}
		return true
	})
	return string(body)
}

// waitForText reads a view until it has all the parts. A node omits details that take too long to collect.
func (d *demo) waitForText(description string, readView func() string, parts ...string) {
	d.t.Helper()
	await.NoError(d.t, description, func() error {
		text := readView()
		for _, part := range parts {
			if !strings.Contains(text, part) {
				return fmt.Errorf("it lacks %q:\n%.5000s", part, text)
			}
		}
		return nil
	})
}

// assertContains fails the test unless the text from source contains all of the parts.
func assertContains(t *testing.T, source, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%s lacks %q:\n%.5000s", source, part, text)
		}
	}
}

// interrupt simulates Ctrl-C by sending SIGINT to the demo's process group.
func (d *demo) interrupt() {
	d.t.Helper()
	d.signal(syscall.SIGINT, -d.cmd.Process.Pid)
}

func (d *demo) assertExitCode(code int) {
	d.t.Helper()
	d.process.waitForExit()
	if got := d.cmd.ProcessState.ExitCode(); got != code {
		d.t.Errorf("process ended with %s, want exit code %d; output:\n%s", d.cmd.ProcessState, code, d.output())
	}
}

// assertCleanedUp fails the test if the demo left any files or processes behind.
func (d *demo) assertCleanedUp() {
	d.t.Helper()
	if files, err := os.ReadDir(d.dir); err != nil || len(files) > 0 {
		d.t.Errorf("remaining files = %v, %v, want none", files, err)
	}
	if remaining := d.livePIDs(); len(remaining) > 0 {
		for _, pid := range remaining {
			d.t.Errorf("process %d is still running: %s", pid, commandLine(pid))
		}
	}
}

// livePIDs returns the demo's running processes. They have the demo's directory in their command line or environment,
// or belong to its process group.
func (d *demo) livePIDs() (pids []int) {
	for _, pid := range allPIDs() {
		environment, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
		group, err := syscall.Getpgid(pid)
		usesDir := strings.Contains(commandLine(pid), d.dir+"/") || bytes.Contains(environment, []byte("TMPDIR="+d.dir))
		inGroup := err == nil && group == d.cmd.Process.Pid
		if usesDir || inGroup {
			pids = append(pids, pid)
		}
	}
	return slices.DeleteFunc(pids, hasExited)
}

// pidsMatching returns the demo's running processes whose command line contains substring.
func (d *demo) pidsMatching(substring string) []int {
	return slices.DeleteFunc(d.livePIDs(), func(pid int) bool { return !strings.Contains(commandLine(pid), substring) })
}

// nodePIDs returns the processes of the demo's nodes that have the given arguments. It omits their children, which have
// the same command line until they call exec.
func (d *demo) nodePIDs(arguments string) []int {
	return slices.DeleteFunc(d.pidsMatching("/saltpeter -c "), func(pid int) bool {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		isChildOfDemo := bytes.Contains(status, fmt.Appendf(nil, "\nPPid:\t%d\n", d.cmd.Process.Pid))
		return !isChildOfDemo || !strings.Contains(commandLine(pid), arguments)
	})
}

func (d *demo) signal(sig syscall.Signal, pids ...int) {
	d.t.Helper()
	for _, pid := range pids {
		if err := syscall.Kill(pid, sig); err != nil {
			d.t.Fatal(err)
		}
	}
}

func allPIDs() (pids []int) {
	procs, _ := os.ReadDir("/proc")
	for _, p := range procs {
		if pid, err := strconv.Atoi(p.Name()); err == nil && pid != os.Getpid() {
			pids = append(pids, pid)
		}
	}
	return pids
}

func commandLine(pid int) string {
	b, _ := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "cmdline"))
	return string(bytes.ReplaceAll(b, []byte{0}, []byte{' '}))
}

// hasExited reports whether a process is a zombie or no longer exists.
func hasExited(pid int) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return true
	}
	_, rest, _ := bytes.Cut(b, []byte(") "))
	return len(rest) > 0 && rest[0] == 'Z'
}
