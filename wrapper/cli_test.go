package wrapper

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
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

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/programs"
	"github.com/syscollective/saltpeter/internal/test/testenv"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
	"github.com/syscollective/saltpeter/wrapper/internal/runfiles"
)

// Resource budgets for a release build of sp_wrapper.
const (
	maxBinarySize = 9 << 20
	maxRSS        = 13 << 20
	maxLaunchTime = 15 * time.Millisecond
)

var builds sync.Map // maps build tags to a func() (string, error) that returns the binary's path

// buildBinary builds sp_wrapper once for each set of tags, and returns its path.
func buildBinary(t testing.TB, tags string) string {
	t.Helper()
	build, _ := builds.LoadOrStore(tags, sync.OnceValues(func() (string, error) {
		dir, err := os.MkdirTemp("", "sp_wrapper-test")
		if err != nil {
			return "", err
		}
		return programs.Install(dir, "cmd/sp_wrapper", tags)
	}))
	path, err := build.(func() (string, error))()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func removeBuilds() {
	builds.Range(func(_, build any) bool {
		if path, err := build.(func() (string, error))(); err == nil {
			os.RemoveAll(filepath.Dir(path))
		}
		return true
	})
}

// testMachine launches real wrapper processes against a testGateway.
type testMachine struct {
	gateway  *testGateway
	stateDir string
	args     []string
	bin      string
	env      []string
}

func newTestMachine(t testing.TB, tags string, specs ...model.CommandSpec) *testMachine {
	t.Helper()
	gateway := newTestGateway(t, newFakeState(specs...))
	dir := t.TempDir()
	key, _ := writeEd25519Key(t, dir)
	machine := &testMachine{
		gateway: gateway, stateDir: filepath.Join(dir, "state"), bin: buildBinary(t, tags), env: os.Environ(),
	}
	machine.args = []string{
		"launch", "--id", "20261123000000000000", "--machine", "m1", "--cluster", testCluster,
		"--urls", gateway.url, "--token", "token", "--pin", gateway.keyring.GatewayCAPin().String(),
		"--identity", identityFile, "--key", key, "--state", machine.stateDir,
	}
	t.Cleanup(func() { machine.killAll() })
	return machine
}

// launch runs `sp_wrapper launch`, and returns how long it took to exit.
func (m *testMachine) launch(t testing.TB) time.Duration {
	t.Helper()
	cmd := exec.Command(m.bin, m.args...)
	cmd.Env = m.env
	start := time.Now()
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "Wrapper started successfully\n") {
		t.Fatalf("launch = %v, output %s, want the success message", err, out)
	}
	return time.Since(start)
}

// pids returns the PIDs of this machine's detached wrappers.
func (m *testMachine) pids() (pids []int) {
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		cmdline, err := os.ReadFile(filepath.Join("/proc", entry.Name(), "cmdline"))
		if err == nil && procfs.IsAlive(pid, 0) &&
			bytes.Contains(cmdline, []byte("\x00"+modeRun+"\x00")) && bytes.Contains(cmdline, []byte(m.stateDir)) {
			pids = append(pids, pid)
		}
	}
	return pids
}

func (m *testMachine) killAll() {
	for _, pid := range m.pids() {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
}

// firstTarget returns a copy of the first target.
func (m *testMachine) firstTarget() fakeTarget {
	m.gateway.node.state.mu.Lock()
	defer m.gateway.node.state.mu.Unlock()
	return *m.gateway.node.state.targets[0]
}

func (m *testMachine) waitForFinalUpdate(t testing.TB) fakeTarget {
	t.Helper()
	await.True(t, "the final update", func() bool { return m.firstTarget().final != nil })
	return m.firstTarget()
}

func (m *testMachine) waitForExit(t testing.TB) {
	t.Helper()
	await.True(t, "the wrapper's end", func() bool { return len(m.pids()) == 0 })
}

// blockingCommand returns a shell command that runs until release is called or the test ends.
func blockingCommand(t *testing.T) (command string, release func()) {
	dir := t.TempDir()
	return "while [ -d '" + dir + "' ]; do sleep 0.05; done", func() {
		if err := os.Remove(dir); err != nil {
			t.Error(err)
		}
	}
}

func TestBinaryRunsCommand(t *testing.T) {
	logDir := t.TempDir()
	spec := defaultSpec()
	spec.Command = "echo out; echo err >&2; cat /proc/$PPID/comm; cut -d' ' -f6 /proc/$PPID/stat; exit 3"
	spec.LogDir = logDir
	machine := newTestMachine(t, "", spec)
	machine.launch(t)
	target := machine.waitForFinalUpdate(t)
	if target.final.Code != 3 || !bytes.HasPrefix(target.out, []byte("out\nerr\nsp_wrapper\n")) {
		t.Errorf("final = %+v, output = %q, want code 3 with stdout and stderr", target.final, target.out)
	}
	machine.waitForExit(t)
	if left := journalFiles(machine.stateDir); len(left) != 0 {
		t.Errorf("journal files = %v, want none", left)
	}
	log, err := os.ReadFile(filepath.Join(logDir, "job.log"))
	if err != nil || !bytes.Contains(log, []byte("[job_1] Job completed: FAILED (exit code: 3)\n")) {
		t.Errorf("log = %q, %v, want a failure with exit code 3", log, err)
	}
	wrapperLog, _ := os.ReadFile(filepath.Join(machine.stateDir, "wrapper.log"))
	if bytes.Contains(wrapperLog, []byte("token")) {
		t.Errorf("the log contains the token: %s", wrapperLog)
	}
}

func TestBinaryRemarksOnAmbiguousEnvFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "env")
	if err := os.WriteFile(path, []byte("A=hunter #2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	spec := defaultSpec()
	spec.Command = `test "$A" = hunter`
	spec.Secrets = map[string]model.Secret{"A": {EnvFile: path}}
	machine := newTestMachine(t, "", spec)

	machine.launch(t)
	target := machine.waitForFinalUpdate(t)

	want := []wire.Type{wire.TypeStarted, wire.TypeRemark, wire.TypeResult}
	if !slices.Equal(target.updates, want) || target.final.Code != 0 {
		t.Errorf("updates = %v, final = %+v; want %v and code 0", target.updates, target.final, want)
	}
}

func TestBinaryRefusesStrictFIPSMode(t *testing.T) {
	for _, mode := range []string{modeLaunch, modeWait, modeCheck} {
		cmd := exec.Command(buildBinary(t, ""), mode)
		cmd.Env = []string{"GODEBUG=fips140=only"}

		out, err := cmd.CombinedOutput()

		if err == nil || !strings.Contains(string(out), "use fips140=on") {
			t.Errorf("%s: got %q, %v, want an error with advice", mode, out, err)
		}
	}
}

func TestBinaryRejectsBadArguments(t *testing.T) {
	for _, args := range [][]string{{}, {"launch"}, {"launch", "--id", "x"}, {"nonsense"}} {
		cmd := exec.Command(buildBinary(t, ""), args...)
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != 1 || len(out) == 0 {
			t.Errorf("%v: got %v, output %q, want exit code 1 and a message", args, err, out)
		}
	}
}

// 900 KB of random output must arrive unchanged, although the connection is closed repeatedly.
func TestBinaryDeliversOutputAcrossDisconnects(t *testing.T) {
	spec := defaultSpec()
	noise := filepath.Join(t.TempDir(), "noise")
	spec.Command = "head -c 900000 /dev/urandom > " + noise + "; for i in $(seq 0 29); do tail -c +$((i*30000+1)) " +
		noise + " | head -c 30000; sleep 0.05; done"
	machine := newTestMachine(t, "", spec)
	machine.launch(t)
	for round := 0; machine.firstTarget().final == nil && round < 100; round++ {
		<-time.After(100 * time.Millisecond)
		if round < 15 {
			machine.gateway.node.closeLinks()
		}
	}
	target := machine.waitForFinalUpdate(t)
	want, err := os.ReadFile(noise)
	if err != nil {
		t.Fatal(err)
	}
	if sha256.Sum256(target.out) != sha256.Sum256(want) || len(target.gaps) != 0 {
		t.Errorf("received %d bytes with %d gaps, want all %d bytes intact",
			len(target.out), len(target.gaps), len(want))
	}
}

// After a wrapper is killed with SIGKILL, the job's next wrapper finds that the command is still running, and starts
// nothing until it has ended.
func TestBinaryDetectsOrphanedCommand(t *testing.T) {
	spec := defaultSpec()
	spec.Command = "sleep 600"
	machine := newTestMachine(t, "", spec)
	machine.gateway.node.state.targets[0].entry.AllowOverlap = false
	machine.launch(t)
	await.True(t, "start", func() bool { return machine.firstTarget().started > 0 })
	wrappers := machine.pids()
	machine.killAll()
	// waitForExit would return too early, because a dying process loses its command line before it counts as dead.
	await.True(t, "the wrapper's end", func() bool {
		return !slices.ContainsFunc(wrappers, func(pid int) bool { return procfs.IsAlive(pid, 0) })
	})
	orphans, err := runfiles.NewFileJournal(machine.stateDir, procfs.BootID()).Orphans()
	if err != nil || len(orphans) != 1 || !procfs.IsAlive(orphans[0].PID, orphans[0].StartTime) {
		t.Fatalf("orphans = %+v, %v, want one live process", orphans, err)
	}
	defer syscall.Kill(-orphans[0].PID, syscall.SIGKILL)
	machine.gateway.node.state.mu.Lock()
	old := machine.gateway.node.state.targets[0]
	next := newFakeState(defaultSpec()).targets[0]
	next.entry.AllowOverlap = false
	next.entry.Run = "job_2"
	next.entry.RunNum = 2
	machine.gateway.node.state.targets = []*fakeTarget{next}
	machine.gateway.node.state.mu.Unlock()
	machine.launch(t)
	machine.waitForExit(t)
	await.True(t, "the next run's update", func() bool { return len(machine.firstTarget().updates) > 0 })
	target := machine.firstTarget()
	if len(target.updates) != 1 || target.updates[0] != wire.TypeLocked || old.final != nil {
		t.Errorf("next run's updates = %v, first run's final = %+v, want only locked, and nil",
			target.updates, old.final)
	}
	_ = syscall.Kill(-orphans[0].PID, syscall.SIGKILL)
	await.True(t, "the command's end", func() bool { return !procfs.IsAlive(orphans[0].PID, orphans[0].StartTime) })
	machine.gateway.node.state.mu.Lock()
	next.state = model.Launched
	next.updates = nil
	next.spec.Command = "exit 0"
	machine.gateway.node.state.mu.Unlock()
	machine.launch(t)
	if target := machine.waitForFinalUpdate(t); target.final.Type != wire.TypeResult || target.final.Code != 0 {
		t.Errorf("final = %+v, want a result with code 0", target.final)
	}
}

// The signals that are sent at a machine's shutdown must not cause a result to be lost.
func TestBinarySurvivesSIGTERM(t *testing.T) {
	block, release := blockingCommand(t)
	spec := defaultSpec()
	spec.Command = block + "; echo done"
	machine := newTestMachine(t, "", spec)
	machine.launch(t)
	await.True(t, "start", func() bool { return machine.firstTarget().started > 0 })
	for _, pid := range machine.pids() {
		_ = syscall.Kill(pid, syscall.SIGTERM)
		_ = syscall.Kill(pid, syscall.SIGHUP)
	}
	release()
	if target := machine.waitForFinalUpdate(t); target.final.Code != 0 || string(target.out) != "done\n" {
		t.Errorf("final = %+v, output = %q, want code 0 and \"done\"", target.final, target.out)
	}
}

func TestCrashPoints(t *testing.T) {
	if testing.Short() {
		t.Skip("builds another binary")
	}
	countRuns := func(markerFile string) int {
		b, _ := os.ReadFile(markerFile)
		return bytes.Count(b, []byte("x"))
	}
	tests := map[string]int{ // how often the command runs if the wrapper is killed at each point; -1 means at most once
		"claim.before":   0,
		"claim.after":    0,
		"grant.before":   0,
		"grant.after":    -1,
		"journal.before": 0,
		"journal.after":  0,
		"exec.before":    0,
		"exec.after":     1,
		"result.before":  1,
		"result.after":   1,
	}
	for point, want := range tests {
		t.Run(point, func(t *testing.T) {
			t.Parallel()
			markerFile := filepath.Join(t.TempDir(), "marks")
			spec := defaultSpec()
			spec.Command = "printf x >> " + markerFile
			machine := newTestMachine(t, "crashpoints", spec)
			log := filepath.Join(t.TempDir(), "crash.log")
			machine.env = append(machine.env, "SP_CRASHPOINT="+point+":kill", "SP_CRASHLOG="+log)
			machine.launch(t)
			await.True(t, "the crash", func() bool {
				b, _ := os.ReadFile(log)
				return bytes.HasPrefix(b, []byte(point+" 1 kill "))
			})
			machine.waitForExit(t)
			if want == 1 {
				await.True(t, "the command", func() bool { return countRuns(markerFile) == 1 })
			}
			if got := countRuns(markerFile); (want >= 0 && got != want) || got > 1 {
				t.Errorf("the command ran %d times, want %d", got, want)
			}
		})
	}
	t.Run("stop", func(t *testing.T) {
		spec := defaultSpec()
		spec.Command = "exit 4"
		machine := newTestMachine(t, "crashpoints", spec)
		log := filepath.Join(t.TempDir(), "crash.log")
		machine.env = append(machine.env, "SP_CRASHPOINT=result.before:1:stop", "SP_CRASHLOG="+log)
		machine.launch(t)
		await.True(t, "the stop", func() bool {
			pids := machine.pids()
			if len(pids) != 1 {
				return false
			}
			stat, err := procfs.ReadStat(pids[0])
			return err == nil && stat.State == 'T'
		})
		if machine.firstTarget().final != nil {
			t.Error("the result was sent before the stop")
		}
		_ = syscall.Kill(machine.pids()[0], syscall.SIGCONT)
		if target := machine.waitForFinalUpdate(t); target.final.Code != 4 {
			t.Errorf("final = %+v, want code 4", target.final)
		}
	})
}

func TestBinaryBudgets(t *testing.T) {
	testenv.RequireSystemTier(t)
	info, err := os.Stat(buildBinary(t, ""))
	if err != nil {
		t.Fatal(err)
	}
	spec := defaultSpec()
	spec.Command, _ = blockingCommand(t)
	machine := newTestMachine(t, "", spec)
	launchTime := machine.launch(t)
	await.True(t, "start", func() bool { return machine.firstTarget().started > 0 })
	<-time.After(300 * time.Millisecond) // let memory use settle
	rss := readMemoryStat(t, machine.pids()[0], "VmRSS")
	t.Logf(
		"file %.2f MB (budget %d), RSS %.1f MB, peak %.1f MB (budget %d), "+
			"first process %v (budget %v, see BenchmarkStart)",
		float64(info.Size())/1e6, maxBinarySize>>20, float64(rss)/1e6,
		float64(readMemoryStat(t, machine.pids()[0], "VmHWM"))/1e6, maxRSS>>20, launchTime, maxLaunchTime)
	if info.Size() > maxBinarySize {
		t.Errorf("the binary has %d bytes, want at most maxBinarySize", info.Size())
	}
	if rss > maxRSS {
		t.Errorf("RSS is %d bytes, want at most maxRSS", rss)
	}
}

// readMemoryStat returns a size from /proc/PID/status, in bytes.
func readMemoryStat(t testing.TB, pid int, field string) int64 {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, field+":"); ok {
			kb, err := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			return kb << 10
		}
	}
	t.Fatal("no " + field)
	return 0
}

// BenchmarkStart measures `sp_wrapper launch` as ns/op. It also reports the time until the detached process has sent
// hello as "hello-ms", and the time until the command has started as "start-ms".
func BenchmarkStart(b *testing.B) {
	var toHello, toStarted time.Duration
	for b.Loop() {
		b.StopTimer()
		spec := defaultSpec()
		machine := newTestMachine(b, "", spec)
		b.StartTimer()
		start := time.Now()
		machine.launch(b)
		b.StopTimer()
		for machine.hellos() == 0 {
			<-time.After(100 * time.Microsecond)
		}
		toHello += time.Since(start)
		for machine.firstTarget().started == 0 {
			<-time.After(100 * time.Microsecond)
		}
		toStarted += time.Since(start)
		machine.waitForFinalUpdate(b)
		machine.waitForExit(b)
		b.StartTimer()
	}
	b.ReportMetric(float64(toHello.Microseconds())/1000/float64(b.N), "hello-ms")
	b.ReportMetric(float64(toStarted.Microseconds())/1000/float64(b.N), "start-ms")
}

func (m *testMachine) hellos() int {
	m.gateway.node.state.mu.Lock()
	defer m.gateway.node.state.mu.Unlock()
	return m.gateway.node.hellos
}

// BenchmarkCPU launches real wrappers that run `true`. It reports the CPU time of `sh -c true` alone as "command-ms",
// and the additional CPU time of a run as "run-ms".
func BenchmarkCPU(b *testing.B) {
	// Adopt the detached processes, so that their CPU time is counted.
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		b.Fatal(err)
	}
	defer func() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0) }()
	measureCPU := func(f func()) time.Duration {
		var before, after syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_CHILDREN, &before)
		f()
		for { // reap the detached processes
			if pid, err := unix.Wait4(-1, nil, 0, nil); pid <= 0 && err != unix.EINTR {
				break
			}
		}
		_ = syscall.Getrusage(syscall.RUSAGE_CHILDREN, &after)
		return time.Duration(after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano())
	}
	keyPath := writePEM(b, &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(testSaltKey())})
	for _, kind := range []string{identityFile, identitySalt} {
		b.Run(kind, func(b *testing.B) {
			var run, command time.Duration
			for b.Loop() {
				spec := defaultSpec()
				spec.Command = "true"
				machine := newTestMachine(b, "", spec)
				if kind == identitySalt {
					// later flags override earlier ones
					machine.args = append(machine.args, "--identity", kind, "--key", keyPath)
				}
				run += measureCPU(func() {
					machine.launch(b)
					machine.waitForFinalUpdate(b)
				})
				command += measureCPU(func() { _ = exec.Command("/bin/sh", "-c", "true").Run() })
			}
			b.ReportMetric((run-command).Seconds()*1000/float64(b.N), "run-ms")
			b.ReportMetric(command.Seconds()*1000/float64(b.N), "command-ms")
		})
	}
}
