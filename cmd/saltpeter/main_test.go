package main

import (
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/test/await"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// Help must go to standard output, so that it can be piped to a pager or grep.
func TestHelpGoesToStandardOutput(t *testing.T) {
	stdout, args := os.Stdout, os.Args
	defer func() { os.Stdout, os.Args = stdout, args }()
	for _, line := range []string{"saltpeter --help", "saltpeter recover --help", "saltpeter demo --help"} {
		path := t.TempDir() + "/out"
		out, err := os.Create(path)
		if err != nil {
			t.Fatal(err)
		}
		os.Stdout, os.Args = out, strings.Fields(line)
		code := runMain()
		out.Close()
		if text, _ := os.ReadFile(path); code != 0 || !strings.Contains(string(text), "port") {
			t.Errorf("%s: exit %d, stdout %q, want 0 and the help text", line, code, text)
		}
	}
}

// Without these messages, systemd would give up the start, or never restart a node that hangs.
func TestProgramNotifiesSystemdAndObeysSIGTERM(t *testing.T) {
	const argsEnv = "TEST_NODE_ARGUMENTS"
	if args := os.Getenv(argsEnv); args != "" {
		os.Args = strings.Split(args, "\n")
		main()
	}
	dir, addr := t.TempDir(), vnet.ReserveLoopbackSubnet()+".1"
	for name, text := range map[string]string{"jobs.yaml": "saltpeter_config: {launcher: local}\n", "node": "{}\n"} {
		if err := os.WriteFile(dir+"/"+name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	systemd, err := net.ListenPacket("unixgram", dir+"/notify")
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	args := append([]string{
		"saltpeter", "-c", dir, "--data-dir", t.TempDir(), "--socket", dir + "/s", "--bind", addr, "-l", t.TempDir(),
		"--local-state", t.TempDir(), "--node-file", dir + "/node",
	}, vnet.PortFlags(vnet.FindFreePorts(addr, 4))...)
	node := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run="+t.Name())
	node.Env = append(os.Environ(), argsEnv+"="+strings.Join(args, "\n"), "NOTIFY_SOCKET="+dir+"/notify")
	node.Stderr = t.Output()
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}

	_ = systemd.SetReadDeadline(time.Now().Add(await.Limit))
	message := make([]byte, 4096)
	for err == nil && !strings.HasPrefix(string(message), "READY=1") {
		_, _, err = systemd.ReadFrom(message)
	}
	_ = node.Process.Signal(syscall.SIGTERM)

	if exitErr := node.Wait(); err != nil || exitErr != nil {
		t.Errorf("waiting for READY=1: %v; exit after SIGTERM: %v", err, exitErr)
	}
}
