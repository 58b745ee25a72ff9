//go:build system

package production

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/test/await"
)

var (
	masters = []string{"salt-1", "salt-2", "salt-3"}
	// machines are the minions that the workload runs on.
	machines = []string{"db-1", "db-2", "web-1", "web-2"}
	minions  = slices.Concat(masters, machines)
)

// maxWait limits each wait.
const maxWait = await.Limit

// rig is the running deployment. Its T is that of the current scene.
type rig struct {
	*testing.T
	workload
	interrupted <-chan struct{}
	began       time.Time
	dir         string   // holds each host's files under its name
	dead        []string // the hosts that are switched off
	killedAt    map[string]time.Time
}

func (r *rig) logStep(format string, args ...any) {
	fmt.Fprintf(r.Output(), "%4.0f s  %s\n", time.Since(r.began).Seconds(), fmt.Sprintf(format, args...))
}

// execute runs a program outside the hosts, and returns its standard output. The error includes all of its output.
func execute(timeout time.Duration, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stderr = &stderr
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) mustExec(program string, args ...string) string {
	r.Helper()
	out, err := execute(20*time.Minute, program, args...)
	r.must(err)
	return out
}

// try runs a shell script on a host, up to its first command that fails.
func (r *rig) try(host, script string) (string, error) {
	return execute(2*maxWait, "./hosts", "on", host, "set -e\n"+script)
}

// run is like try, but ends the scene if the script fails.
func (r *rig) run(host, script string) string {
	r.Helper()
	out, err := r.try(host, script)
	r.must(err)
	return out
}

func (r *rig) runOnEach(hosts []string, script string) {
	r.Helper()
	for _, host := range hosts {
		r.run(host, script)
	}
}

// readLines returns the complete lines of a host's file, which may be missing. The host may be switched off.
func (r *rig) readLines(host, path string) []string {
	text, err := os.ReadFile(filepath.Join(r.dir, host, path))
	if !errors.Is(err, fs.ErrNotExist) {
		r.must(err)
	}
	lines := strings.Split(string(text), "\n")
	return lines[:len(lines)-1]
}

func (r *rig) writeFile(host, path, text string) {
	r.must(os.WriteFile(filepath.Join(r.dir, host, path), []byte(text), 0o644))
}

// pollUntil waits for a condition, and reports whether it became true before the deadline.
func (r *rig) pollUntil(deadline time.Time, condition func() bool) bool {
	for !condition() {
		if time.Now().After(deadline) {
			return false
		}
		select {
		case <-r.interrupted:
			r.Fatal("interrupted")
		case <-time.After(500 * time.Millisecond):
		}
	}
	return true
}

// waitFor waits until condition is true, or ends the scene.
func (r *rig) waitFor(description string, condition func() bool) {
	r.Helper()
	if !r.pollUntil(time.Now().Add(maxWait), condition) {
		r.Fatalf("timed out waiting for %s", description)
	}
}

// runUntilOK repeats a script until it succeeds, or ends the scene.
func (r *rig) runUntilOK(host, script string) {
	r.Helper()
	var err error
	r.pollUntil(time.Now().Add(maxWait), func() bool {
		_, err = r.try(host, script)
		return err == nil
	})
	r.must(err)
}

// startHosts provides what the page begins with: hosts with a working Salt, and the package file on the masters.
func (r *rig) startHosts() {
	if _, err := os.Stat(r.dir); err == nil {
		r.Fatalf("%s exists; if no test is using it, run make production-down", r.dir)
	}
	deb := r.buildPackage(*programs)
	r.Cleanup(func() {
		if *keep {
			r.logStep("the hosts keep running: see integration/production/hosts, and make production-down")
			return
		}
		r.mustExec("./hosts", "down")
	})
	r.logStep("starting the hosts")
	r.mustExec("./hosts", "up")
	r.copyToMasters(deb, "/root")
	r.waitForSalt(masters, minions...)
}

// buildPackage returns the path of a deb with a commit's programs, or with this checkout's if commit is empty.
func (r *rig) buildPackage(commit string) string {
	r.logStep("building the package %s", commit)
	dir := r.TempDir()
	r.mustExec("./packages", dir, commit)
	debs, err := filepath.Glob(dir + "/saltpeter_*.deb")
	r.must(err)
	return debs[0]
}

func (r *rig) copyToMasters(file, dir string) {
	for _, host := range masters {
		r.mustExec("install", "-D", "-m", "644", "-t", filepath.Join(r.dir, host, dir), file)
	}
}

// waitForSalt waits until the named minions have answered a ping through each of the given masters.
func (r *rig) waitForSalt(through []string, names ...string) {
	r.Helper()
	ids, err := json.Marshal(names)
	r.must(err)
	r.runOnEach(through, fmt.Sprintf(`wait-for-minions 150 '["/etc/salt/master"]' '%s'`, ids))
}

func (r *rig) killHost(host string) {
	r.logStep("%s loses power", host)
	r.mustExec("./hosts", "kill", host)
	r.dead = append(r.dead, host)
	r.killedAt[host] = time.Now()
}

// serverBootTime is the least time for which a master's host stays off, as a physical server does.
const serverBootTime = 80 * time.Second

func (r *rig) canBoot(host string) bool {
	return !slices.Contains(masters, host) || time.Since(r.killedAt[host]) >= serverBootTime
}

func (r *rig) bootHost(host string) {
	r.waitFor("the firmware of "+host, func() bool { return r.canBoot(host) })
	r.logStep("%s boots", host)
	r.mustExec("./hosts", "boot", host)
	r.dead = without(r.dead, host)
	r.runUntilOK(host, "systemctl is-active multi-user.target")
}

// liveMaster returns the host of a master and node that is switched on.
func (r *rig) liveMaster() string {
	return without(masters, r.dead...)[0]
}

func (r *rig) leader() string {
	var status struct{ Leader string }
	r.must(json.Unmarshal([]byte(r.run(r.liveMaster(), "spctl cluster status -o json")), &status))
	if !slices.Contains(masters, status.Leader) {
		r.Fatalf("the leader is %q, want one of %v", status.Leader, masters)
	}
	return status.Leader
}

func without(list []string, names ...string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(name string) bool { return slices.Contains(names, name) })
}
