package wrapper

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// bothWays are the ways in which a command is kept waiting.
func bothWays() map[string]*processExecutor {
	child := testExecutor()
	heldOne := testExecutor()
	heldOne.holds = true
	return map[string]*processExecutor{"held": heldOne, "child": child}
}

// A command finds the same world, whichever way it was kept waiting.
func TestCommandsFindTheSameWorld(t *testing.T) {
	keepNothing() // as launch does for who started it
	for _, spec := range []func(*saltpeter.Spec){
		func(*saltpeter.Spec) {},
		func(s *saltpeter.Spec) { s.Cwd = "/usr" },
		func(s *saltpeter.Spec) { s.Env = map[string]string{"HOME": "/nowhere", "X": "a\nb"} },
		func(s *saltpeter.Spec) {
			if os.Getuid() == 0 {
				s.User = "nobody"
			}
		},
	} {
		said := map[string]string{}
		for way, executor := range bothWays() {
			s := newSpec("env | grep -v ^_= | sort; pwd; id; ulimit -a; umask; ls /proc/self/fd | wc -l; grep -E '^(Sig(Blk|Ign|Cgt)|TracerPid|NoNewPrivs|Cap)' /proc/self/status; cat /proc/self/oom_score_adj; cut -d' ' -f7 /proc/self/stat; [ $(cut -d' ' -f6 /proc/$$/stat) = $$ ] && echo leads")
			spec(s)
			executor.oom = "300"
			r := <-begin(t, s, executor).fate
			if r.ended == nil || r.ended.code != 0 {
				t.Fatalf("%s: %+v", way, r.declined)
			}
			said[way] = r.out.String()
		}
		held, child := strings.Split(said["held"], "\n"), strings.Split(said["child"], "\n")
		for i := range max(len(held), len(child)) {
			if i >= len(held) || i >= len(child) || held[i] != child[i] {
				t.Fatalf("line %d: held:\n%s\nas a child:\n%s", i, strings.Join(held[min(i, len(held)):], "\n"), strings.Join(child[min(i, len(child)):], "\n"))
			}
		}
		if !strings.Contains(said["held"], "\n300\n") || !strings.Contains(said["held"], "TracerPid:\t0") {
			t.Errorf("%s", said["held"])
		}
	}
}

// Scripts write to /dev/stderr, and programs have /dev/stdout as their log file: that opens the output's pipe again, also as another user.
func TestCommandsOpenTheirOutputAgain(t *testing.T) {
	for way, executor := range bothWays() {
		s := newSpec("echo one > /dev/stderr; echo two | tee /dev/stderr > /dev/null; echo three > /dev/fd/1")
		if os.Getuid() == 0 {
			s.User = "nobody"
		}
		r := <-begin(t, s, executor).fate
		if r.ended == nil || r.ended.code != 0 || r.out.String() != "one\ntwo\nthree\n" {
			t.Errorf("%s: %+v %q", way, r.ended, r.out.String())
		}
	}
}

// A command that is held has not begun, and never does if it is too late or given up.
func TestAHeldCommandHasNotBegun(t *testing.T) {
	executor := bothWays()["held"]
	for _, c := range []struct {
		name string
		end  func(Process) error
		runs bool
	}{
		{"let go", func(p Process) error { return p.Exec(bootTime() + time.Minute) }, true},
		{"too late", func(p Process) error { return p.Exec(bootTime() - 1) }, false},
		{"given up", func(p Process) error { p.Close(); return ErrTooLate }, false},
		{"killed meanwhile", func(p Process) error {
			p.SignalAll(syscall.SIGKILL)
			p.Wait()
			return p.Exec(bootTime() + time.Minute)
		}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			mark := t.TempDir() + "/ran"
			p, err := executor.Prepare(t.Context(), newSpec("touch "+mark))
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			if p.(*process).held == nil {
				testenv.Missing(t, "permission to use ptrace")
			}
			if s, err := readStat(p.PID()); err != nil || s.state != 't' || s.start != p.Start() {
				t.Errorf("it is %+v, %v", s, err)
			}
			if err := c.end(p); (err == nil) != c.runs {
				t.Errorf("%v", err)
			}
			p.Wait()
			p.Reap()
			if _, err := os.Stat(mark); (err == nil) != c.runs {
				t.Errorf("it ran: %t", err == nil)
			}
		})
	}
}

// Nothing stays of a command whose wrapper is killed while it starts it: whoever inherits it would trace it, and never let it go.
func TestNobodyInheritsAHeldCommand(t *testing.T) {
	if out, err := exec.Command("/proc/self/exe", "kill-holders").CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// killHolders is a parent of wrappers that are killed, and inherits what they leave.
func killHolders() int {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		fmt.Println(err)
		return 1
	}
	for i := range 60 {
		if err := exec.Command("/proc/self/exe", "hold").Start(); err != nil {
			fmt.Println(err)
			return 1
		}
		for {
			var status unix.WaitStatus
			pid, err := unix.Wait4(-1, &status, 0, nil)
			if errors.Is(err, unix.ECHILD) {
				break
			}
			if err == nil && status.Stopped() {
				_ = unix.Kill(pid, unix.SIGKILL)
				fmt.Printf("the command of killed wrapper %d is held for ever\n", i+1)
				return 1
			}
		}
	}
	return 0
}

// holdUntilKilled holds one command after the other, and is killed in the midst of it.
func holdUntilKilled() {
	executor := bothWays()["held"]
	for range 4 {
		go func() {
			for {
				if p, err := executor.hold(instruction{Argv: []string{"/bin/true"}, Dirs: []string{"/"}}); err == nil {
					p.Close()
					p.Reap()
				}
			}
		}()
	}
	time.Sleep(20 * time.Millisecond)
	_ = unix.Kill(os.Getpid(), unix.SIGKILL)
	select {}
}

// What can't be held is told as before: by the child.
func TestWhatCannotBeHeldIsExplained(t *testing.T) {
	s := newSpec("true")
	s.Cwd = "/nowhere"
	r := <-begin(t, s, bothWays()["held"]).fate
	if r.declined == nil || !strings.HasPrefix(r.declined.text, "change directory: chdir /nowhere") {
		t.Errorf("%+v", r.declined)
	}
	if _, err := user.Lookup("nobody"); err != nil || os.Getuid() != 0 {
		return
	}
	closed := t.TempDir()
	if err := os.Chmod(closed, 0o700); err != nil {
		t.Fatal(err)
	}
	s = newSpec("true")
	s.User, s.Cwd = "nobody", closed
	if r := <-begin(t, s, bothWays()["held"]).fate; r.declined == nil || !strings.HasPrefix(r.declined.text, "change directory: chdir "+closed) {
		t.Errorf("%+v", r.declined)
	}
}

// BenchmarkCPU runs whole wrappers, as a launch starts them, and gives the CPU that a run of `true` costs its machine beside that command:
// "run-ms", and "command-ms" for `sh -c true` alone.
func BenchmarkCPU(b *testing.B) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil { // what detached itself is counted here
		b.Fatal(err)
	}
	defer func() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0) }()
	spent := func(f func()) time.Duration {
		var before, after syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_CHILDREN, &before)
		f()
		for { // detached ones
			if pid, err := unix.Wait4(-1, nil, 0, nil); pid <= 0 && err != unix.EINTR {
				break
			}
		}
		_ = syscall.Getrusage(syscall.RUSAGE_CHILDREN, &after)
		return time.Duration(after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano())
	}
	minion := writePEM(b, &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(saltKey())})
	for _, kind := range []string{identityFile, identitySalt} {
		b.Run(kind, func(b *testing.B) {
			var run, command time.Duration
			for b.Loop() {
				spec := spec1()
				spec.Command = "true"
				m := newMachine(b, "", spec)
				if kind == identitySalt {
					m.args = append(m.args, "--identity", kind, "--key", minion) // the later ones count
				}
				run += spent(func() {
					m.launch(b)
					m.waitFinal(b)
				})
				command += spent(func() { _ = exec.Command("/bin/sh", "-c", "true").Run() })
			}
			b.ReportMetric((run-command).Seconds()*1000/float64(b.N), "run-ms")
			b.ReportMetric(command.Seconds()*1000/float64(b.N), "command-ms")
		})
	}
}
