// Package saltrig runs real Salt for Go tests. It uses integration/salt/rig.py to start masters and minions as
// processes on loopback addresses, and that script documents the setup. Like integration/rig, this package imports no
// product code.
//
// A [Rig] is owned by a supervisor process ("rig.py hold"). The supervisor stops and deletes everything when its stdin
// closes, so it cleans up however the test ends. If a supervisor is killed, the next one removes what it left behind.
// The only goroutine is the one that os/exec starts, which ends with [Rig.Close].
package saltrig

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// Options describes the rig to start. The zero value means the default Salt version with two masters, six minions and
// no salt-api.
type Options struct {
	// Version is "3006", "3007", "3008" or a full version number. The default is $SALT_VERSION, or else 3008.
	Version string
	// Masters is the number of masters, which are named m1, m2 and so on. The default is 2.
	Masters int
	// Minions is the number of minions, which are named mn01, mn02 and so on. The default is 6.
	Minions int
	// IDs are the minion IDs of the first minions. The remaining minions use their name as their ID.
	IDs []string
	// API starts a salt-api for each master, named m1-api and so on.
	API bool
	// States is the directory of Salt states and _modules that the masters serve. The default is an empty directory.
	States string
	// MasterOpts overrides settings in every master's configuration.
	MasterOpts map[string]any
	// MinionOpts overrides settings in every minion's configuration.
	MinionOpts map[string]any
}

// Master is one Salt master of a rig.
type Master struct {
	Name    string
	Address string // a loopback address in 127.0.0.0/8
	Conf    string // directory that contains the file "master", as passed to a bridge
	PKI     string // the master's pki_dir
	API     string // URL of the master's salt-api, or "" if it has none
}

// Minion is one minion of a rig.
type Minion struct {
	Name string // identifies the minion in Stop, Kill and similar methods
	ID   string
	Conf string
	PKI  string // directory that contains minion.pem and minion.pub
}

// AddProgram makes the program at path available to the minion's commands under the given name. It writes a script
// rather than a link, because some programs find their files relative to the path that they were started with.
func (m Minion) AddProgram(name, path string) error {
	script := "#!/bin/sh\nexec '" + strings.ReplaceAll(path, "'", `'\''`) + "' \"$@\"\n"
	return os.WriteFile(filepath.Join(filepath.Dir(m.Conf), "bin", name), []byte(script), 0o755)
}

// minionCacheFiles are the path formats of the files in which a master caches a minion's grains and pillar. Salt 3006
// and 3007 use the first, and 3008 uses the other two.
var minionCacheFiles = []string{"minions/%s/data.p", "grains/%s.p", "pillar/%s.p"}

// DeleteCachedData deletes a minion's grains and pillar from the master's cache.
func (m Master) DeleteCachedData(minion string) error {
	for _, pathFormat := range minionCacheFiles {
		path := filepath.Join(filepath.Dir(m.PKI), "cache", fmt.Sprintf(pathFormat, minion))
		if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// CopyCachedData makes the master's cache wrong for the minions listed in others. It overwrites their cached grains and
// pillar with those of the given minion.
func (m Master) CopyCachedData(minion string, others ...string) error {
	copied := 0
	for _, pathFormat := range minionCacheFiles {
		pathFormat = filepath.Join(filepath.Dir(m.PKI), "cache", pathFormat)
		data, err := os.ReadFile(fmt.Sprintf(pathFormat, minion))
		if err != nil {
			continue
		}
		copied++
		for _, id := range others {
			name := fmt.Sprintf(pathFormat, id)
			if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, data, 0o600)); err != nil {
				return err
			}
		}
	}
	if copied == 0 {
		return fmt.Errorf("%s remembers nothing of %s", m.Name, minion)
	}
	return nil
}

// Rig is a running set of Salt masters and minions.
type Rig struct {
	Version     string
	Dir         string
	Python      string // the Python interpreter that has Salt installed
	Bin         string // directory that contains salt-call and Salt's other programs
	States      string
	Masters     []Master
	Minions     []Minion
	Credentials []struct{ Username, Password, EAuth string } // logins for salt-api

	mu         sync.Mutex // serializes commands to the supervisor
	supervisor *exec.Cmd
	stdin      io.WriteCloser
	responses  *bufio.Reader
	closed     bool
}

// startTimeout limits how long a rig may take to start, including the first installation of Salt and the wait for
// its turn, which on a busy host comes after all earlier tests. rig.py itself allows Salt five minutes.
const startTimeout = 3 * time.Hour

// Start starts a rig and closes it when the test ends. The test fails if the rig can't be started.
//
// A rig needs several minutes and a package registry, so Start skips the test unless SALT_RIG is set. The Makefile's
// targets set it.
func Start(t testing.TB, o Options) *Rig {
	t.Helper()
	if os.Getenv("SALT_RIG") == "" {
		t.Skip("needs real Salt: make integration")
	}
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	r, err := Up(ctx, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	})
	return r
}

// Up starts a rig and waits until every minion has responded through every master. The caller must close the rig.
func Up(ctx context.Context, o Options) (*Rig, error) {
	args, err := o.supervisorArgs()
	if err != nil {
		return nil, err
	}
	r := &Rig{supervisor: exec.Command("python3", args...)}
	r.supervisor.Stderr = os.Stderr
	if r.stdin, err = r.supervisor.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, err := r.supervisor.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := r.supervisor.Start(); err != nil {
		return nil, fmt.Errorf("start salt rig: %w", err)
	}
	r.responses = bufio.NewReader(stdout)
	stop := context.AfterFunc(ctx, func() { _ = r.supervisor.Process.Signal(os.Interrupt) })
	defer stop()
	line, err := r.responses.ReadString('\n')
	if err == nil {
		err = json.Unmarshal([]byte(line), r)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("bring salt rig up: %w", errors.Join(ctx.Err(), err)),
			errors.New(line), r.Close())
	}
	return r, nil
}

func (o Options) supervisorArgs() ([]string, error) {
	root, err := rig.ModuleRoot()
	if err != nil {
		return nil, err
	}
	args := []string{filepath.Join(root, "integration/salt/rig.py"), "hold"}
	if o.Version == "" {
		o.Version = os.Getenv("SALT_VERSION")
	}
	if o.Version != "" {
		args = append(args, "--version", o.Version)
	}
	if o.Masters > 0 {
		args = append(args, "--masters", fmt.Sprint(o.Masters))
	}
	if o.Minions > 0 {
		args = append(args, "--minions", fmt.Sprint(o.Minions))
	}
	if o.States != "" {
		args = append(args, "--states", o.States)
	}
	if !o.API {
		args = append(args, "--no-api")
	}
	jsonFlags := map[string]any{"--ids": o.IDs, "--master-opts": o.MasterOpts, "--minion-opts": o.MinionOpts}
	for flag, value := range jsonFlags {
		encoded, err := json.Marshal(value)
		if err != nil {
			return nil, err
		}
		if string(encoded) != "null" {
			args = append(args, flag, string(encoded))
		}
	}
	return args, nil
}

// Close stops all processes, including those that Salt started, and deletes the rig's files. A second call does
// nothing.
func (r *Rig) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil
	}
	r.closed = true
	_ = r.stdin.Close()
	if err := r.supervisor.Wait(); err != nil {
		return fmt.Errorf("end salt rig: %w", err)
	}
	return nil
}

// Stop gracefully stops the named daemons, such as m1, m1-api or mn01. It kills any that still run after 20 seconds.
func (r *Rig) Stop(names ...string) error { return r.sendCommand("stop", names) }

// Start starts the named daemons again. It does not wait until they are ready.
func (r *Rig) Start(names ...string) error { return r.sendCommand("start", names) }

// Kill kills the named daemons and their children with SIGKILL.
func (r *Rig) Kill(names ...string) error { return r.sendCommand("kill", names) }

// Pause suspends the named daemons with SIGSTOP.
func (r *Rig) Pause(names ...string) error { return r.sendCommand("pause", names) }

// Resume continues the named daemons after Pause.
func (r *Rig) Resume(names ...string) error { return r.sendCommand("resume", names) }

func (r *Rig) sendCommand(command string, names []string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	request := command + " " + strings.Join(names, " ")
	if _, err := fmt.Fprintln(r.stdin, request); err != nil {
		return fmt.Errorf("salt rig: %s: %w", request, err)
	}
	response, err := r.responses.ReadString('\n')
	if err != nil {
		return fmt.Errorf("salt rig: %s: %w", request, err)
	}
	if response != "ok\n" {
		return fmt.Errorf("salt rig: %s: %s", request, strings.TrimSpace(response))
	}
	return nil
}

// IDs returns the IDs of all minions, ordered by minion name.
func (r *Rig) IDs() []string {
	var ids []string
	for _, m := range r.Minions {
		ids = append(ids, m.ID)
	}
	return ids
}

// Call runs salt-call with the configuration of minion m, as a user on that machine would, and returns its JSON output.
func (r *Rig) Call(ctx context.Context, m Minion, args ...string) (string, error) {
	args = append([]string{"-c", m.Conf, "--out=json", "--log-level=error"}, args...)
	out, err := exec.CommandContext(ctx, filepath.Join(r.Bin, "salt-call"), args...).Output()
	if err != nil {
		return string(out), fmt.Errorf("salt-call %s: %w", strings.Join(args, " "), err)
	}
	return string(out), nil
}
