//go:build system

package migration

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// version is the newest of the Python program whose wrapper works: that of 0.9.32 ends with an error.
const version = "0.9.30"

// python gives an interpreter with what the Python Saltpeter needs, and the directory of that program. Both are got once.
func python(t *testing.T) (bin, program string) {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(cache, "saltpeter", "python-"+version)
	bin, program = filepath.Join(dir, "bin", "python"), filepath.Join(dir, "saltpeter-"+version)
	if _, err := os.Stat(program); err == nil {
		return bin, program
	}
	for _, args := range [][]string{
		{"python3", "-m", "venv", dir},
		{bin, "-m", "pip", "install", "-q", "setuptools<81", "wheel", "crontab==1.0.5", "pyyaml", "websockets", "aiohttp", "opensearch-py"},
		{bin, "-m", "pip", "download", "-q", "--no-deps", "--no-binary", ":all:", "-d", dir, "saltpeter==" + version},
		{bin, "-m", "tarfile", "-e", program + ".tar.gz", dir},
	} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%q: %v\n%s", args, err, out)
		}
	}
	return bin, program
}

// process is a daemon with all that it started.
type process struct {
	cmd  *exec.Cmd
	gone chan struct{}
}

func (d *day) run(log string, env []string, args ...string) *process {
	d.t.Helper()
	out, err := os.OpenFile(filepath.Join(d.dir, log), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		d.t.Fatal(err)
	}
	defer out.Close()
	p := &process{cmd: exec.Command(args[0], args[1:]...), gone: make(chan struct{})}
	p.cmd.Env, p.cmd.Stdout, p.cmd.Stderr = append(os.Environ(), env...), out, out
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := p.cmd.Start(); err != nil {
		d.t.Fatal(err)
	}
	go func() {
		_ = p.cmd.Wait() // how it ended does not matter
		close(p.gone)
	}()
	d.t.Cleanup(func() { _ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL) })
	return p
}

// end ends a daemon as systemd does: all its processes, but not what has a session of its own.
func (p *process) end() error {
	if err := syscall.Kill(-p.cmd.Process.Pid, syscall.SIGTERM); err != nil && !errors.Is(err, syscall.ESRCH) {
		return err
	}
	select {
	case <-p.gone:
		return nil
	case <-time.After(30 * time.Second):
		return fmt.Errorf("%s does not end", p.cmd)
	}
}
