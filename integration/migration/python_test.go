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

	"github.com/syscollective/saltpeter/internal/test/await"
)

// pythonSaltpeterVersion is the newest release of the Python Saltpeter with a working wrapper. The wrapper of 0.9.32
// exits with an error.
const pythonSaltpeterVersion = "0.9.30"

// installPythonSaltpeter downloads the Python Saltpeter and its dependencies into the user's cache directory, unless
// they are already there. It returns the paths of the Python interpreter and of the source directory.
func installPythonSaltpeter(t *testing.T) (interpreter, sourceDir string) {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(cache, "saltpeter", "python-"+pythonSaltpeterVersion)
	interpreter = filepath.Join(dir, "bin", "python")
	sourceDir = filepath.Join(dir, "saltpeter-"+pythonSaltpeterVersion)
	if _, err := os.Stat(sourceDir); err == nil {
		return interpreter, sourceDir
	}
	for _, args := range [][]string{
		{"python3", "-m", "venv", dir},
		{interpreter, "-m", "pip", "install", "-q", "setuptools<81", "wheel", "crontab==1.0.5", "pyyaml", "websockets",
			"aiohttp", "opensearch-py"},
		{interpreter, "-m", "pip", "download", "-q", "--no-deps", "--no-binary", ":all:", "-d", dir,
			"saltpeter==" + pythonSaltpeterVersion},
		{interpreter, "-m", "tarfile", "-e", sourceDir + ".tar.gz", dir},
	} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%q: %v\n%s", args, err, out)
		}
	}
	return interpreter, sourceDir
}

// process is a daemon that runs in its own process group, together with its children.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{}
}

func (h *testHost) startDaemon(logName string, env []string, args ...string) *process {
	h.t.Helper()
	out, err := os.OpenFile(filepath.Join(h.dir, logName), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		h.t.Fatal(err)
	}
	defer out.Close()
	p := &process{cmd: exec.Command(args[0], args[1:]...), exited: make(chan struct{})}
	p.cmd.Env = append(os.Environ(), env...)
	p.cmd.Stdout = out
	p.cmd.Stderr = out
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := p.cmd.Start(); err != nil {
		h.t.Fatal(err)
	}
	go func() {
		_ = p.cmd.Wait() // the exit status does not matter
		close(p.exited)
	}()
	h.t.Cleanup(func() { _ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL) })
	return p
}

// stop stops the daemon as systemd would. It sends SIGTERM to the process group, which spares children that have their
// own session, and waits for the daemon to exit.
func (p *process) stop() error {
	if err := syscall.Kill(-p.cmd.Process.Pid, syscall.SIGTERM); err != nil && !errors.Is(err, syscall.ESRCH) {
		return err
	}
	select {
	case <-p.exited:
		return nil
	case <-time.After(await.Limit):
		return fmt.Errorf("%s does not end", p.cmd)
	}
}
