package main

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// lineChan is an io.Writer that sends each log line to the channel.
type lineChan chan string

func (l lineChan) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

func TestHandleSignals(t *testing.T) {
	logged := make(lineChan, 10)
	ctx, reload := handleSignals(slog.New(slog.NewTextHandler(logged, nil)))
	send := func(s syscall.Signal, want string) {
		t.Helper()
		if err := syscall.Kill(os.Getpid(), s); err != nil {
			t.Fatal(err)
		}
		if line := <-logged; !strings.Contains(line, want) {
			t.Errorf("%v: unexpected log line %s", s, line)
		}
	}
	send(syscall.SIGHUP, "SIGHUP")
	<-reload
	send(syscall.SIGHUP, "SIGHUP")
	send(syscall.SIGHUP, "SIGHUP") // must not block although the previous reload was never received
	if ctx.Err() != nil {
		t.Error("SIGHUP stopped the node")
	}
	send(syscall.SIGTERM, "stopping: SIGTERM")
	<-ctx.Done()
	send(syscall.SIGINT, "stopping: SIGINT")
}

// TestLogWithoutReader runs itself in a subprocess whose standard error has no reader. The subprocess must survive, and
// its own children must not inherit an ignored SIGPIPE.
func TestLogWithoutReader(t *testing.T) {
	testenv.RequireSystemTier(t)
	const childEnv = "SP_TEST_LOG"
	if os.Getenv(childEnv) != "" {
		log := slog.New(slog.NewTextHandler(os.Stderr, nil))
		handleSignals(log)
		for range 3 {
			log.Info("nobody reads this")
		}
		text, _ := exec.Command("grep", "SigIgn", "/proc/self/status").Output()
		_, _ = os.Stdout.Write(text)
		return
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	r.Close()
	defer w.Close()
	var out bytes.Buffer
	cmd := exec.Command("/proc/self/exe", "-test.run=TestLogWithoutReader")
	cmd.Env = append(os.Environ(), childEnv+"=1")
	cmd.Stdout = io.Writer(&out)
	cmd.Stderr = w
	err = cmd.Run()
	_, rest, _ := strings.Cut(out.String(), "SigIgn:\t")
	ignored, _, _ := strings.Cut(rest, "\n")
	// Check only SIGPIPE, because the process that started the tests may ignore other signals.
	mask, parseErr := strconv.ParseUint(ignored, 16, 64)
	if err != nil || parseErr != nil || mask>>(syscall.SIGPIPE-1)&1 != 0 {
		t.Errorf("child: error %v, want success with SIGPIPE not ignored; output: %s",
			errors.Join(err, parseErr), out.String())
	}
}
