//go:build system

package salt

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

const (
	everyID    = "*"
	everyLinux = "G@kernel:Linux"
)

// fleetScenario starts one job for each of its targets.
type fleetScenario struct {
	name        string
	targets     []string
	isScheduled bool // the jobs are due together; otherwise spctl starts them
	hasBatches  bool // so all machines are pinged first
	killsLeader bool // as they are due
	isPartlyOff bool // a quarter of the minions is off; such scenarios come last
}

var (
	fourJobs       = []string{everyID, everyID, everyLinux, everyLinux}
	fleetScenarios = []fleetScenario{
		{name: "glob", targets: []string{everyID}},
		{name: "grain", targets: []string{everyLinux}},
		{name: "batches", targets: []string{everyID}, hasBatches: true},
		{name: "four-due", targets: fourJobs, isScheduled: true},
		{name: "four-due-kill", targets: fourJobs, isScheduled: true, killsLeader: true},
		{name: "grain-quarter-off", targets: []string{everyLinux}, isPartlyOff: true},
		{name: "four-due-quarter-off", targets: fourJobs, isScheduled: true, isPartlyOff: true},
	}
)

// largeFleet is one master with many real minions.
type largeFleet struct {
	salt *saltrig.Rig
	bus  *busRecorder
	up   int // minions that are running
}

// This test measures when the last command of a start begins, and what the start costs Salt. Each scenario has a new
// cluster, so no wrapper waits before it. The baseline is the faster of two calls of "salt '*' cmd.run", before and
// after. SALT_OLD names a directory with other programs, which then run each scenario too.
func TestLargeFleet(t *testing.T) {
	if os.Getenv("SALT_BENCH") == "" {
		t.Skip("takes both cores for minutes: make bench-salt")
	}
	builds := map[string]func(dir string) (rig.Binaries, error){"new": linkPrograms}
	if os.Getenv("SALT_OLD") != "" {
		builds["old"] = linkOldPrograms
	}
	for _, size := range []int{40, 80} {
		t.Run(strconv.Itoa(size), func(t *testing.T) {
			salt := saltrig.Start(t, saltrig.Options{Masters: 1, Minions: size})
			fleet := &largeFleet{salt: salt, bus: recordBus(t, salt, salt.Masters[0]), up: size}
			for _, scenario := range fleetScenarios {
				for _, build := range slices.Sorted(maps.Keys(builds)) {
					t.Run(scenario.name+"/"+build, func(t *testing.T) {
						fleet.play(startCluster(t, salt, "", nil, builds[build]), scenario)
					})
				}
			}
		})
	}
}

func linkOldPrograms(dir string) (rig.Binaries, error) {
	var bin rig.Binaries
	var errs []error
	for name, path := range map[string]*string{"saltpeter": &bin.Node, "sp_wrapper": &bin.Wrapper, "spctl": &bin.CLI} {
		*path = filepath.Join(dir, name)
		errs = append(errs, os.Link(filepath.Join(os.Getenv("SALT_OLD"), name), *path))
	}
	return bin, errors.Join(errs...)
}

func (f *largeFleet) play(e *testEnv, scenario fleetScenario) {
	for scenario.isPartlyOff && f.up > len(f.salt.Minions)*3/4 {
		f.up--
		e.must(f.salt.Kill(f.salt.Minions[f.up].Name))
	}
	baseline := f.measureSaltCall(e)

	stamps := filepath.Join(e.cluster.Dir, "stamps")
	eventsBefore := len(f.waitUntilIdle(e))
	start := time.Now().UTC().Truncate(time.Second).Add(19 * time.Second)
	jobs := map[string]map[string]any{}
	for i, targets := range scenario.targets {
		job := map[string]any{"command": stampCommand(stamps), "targets": targets}
		if targets == everyLinux {
			job["target_type"] = "compound"
		}
		if scenario.hasBatches {
			job["batch_size"] = f.up / 2
		}
		if scenario.isScheduled {
			job["schedule"] = scheduleAt(start)
		}
		jobs[fmt.Sprint("fleet-", i)] = job
	}
	e.writeJobs("fleet", jobs)
	leader := e.leader()
	if scenario.isScheduled {
		time.Sleep(time.Until(start))
	} else {
		start = time.Now()
		e.must(exec.CommandContext(e.ctx, e.cluster.Bin.CLI, "--addr", "http://"+leader.Addr+":8888",
			"start", "fleet-0").Run())
	}
	if scenario.killsLeader {
		e.must(leader.Stop(syscall.SIGKILL))
	}

	delay := waitForStamps(e, stamps, f.up*len(jobs)).Sub(start)
	e.waitForRuns("fleet", len(jobs), 3*time.Minute)
	waitForStamps(e, stamps, f.up*len(jobs)) // no command has run twice
	publishes, calls := countSaltJobs(f.waitUntilIdle(e)[eventsBefore:])
	e.cluster.Kill()
	baseline = min(baseline, f.measureSaltCall(e))
	e.t.Logf("last start after %.2f s, Salt's own call %.2f s, ratio %.2f; %d publishes, %.2f calls for each minion %v",
		delay.Seconds(), baseline.Seconds(), delay.Seconds()/baseline.Seconds(), publishes,
		float64(calls["all"])/float64(f.up), calls)
}

func stampCommand(file string) string { return "date +%s%N >> " + file }

// waitForStamps waits until file has exactly count lines from stampCommand, and returns the latest of their times.
func waitForStamps(e *testEnv, file string, count int) time.Time {
	var stamps []string
	e.must(rig.Await(e.ctx, "the commands", func() error {
		text, _ := os.ReadFile(file) // it is missing until the first command
		if stamps = strings.Fields(string(text)); len(stamps) != count {
			return fmt.Errorf("%d have run, want %d", len(stamps), count)
		}
		return nil
	}))
	nanos, err := strconv.ParseInt(slices.Max(stamps), 10, 64)
	e.must(err)
	return time.Unix(0, nanos)
}

// measureSaltCall returns the time from calling the salt program until the last minion runs its command.
func (f *largeFleet) measureSaltCall(e *testEnv) time.Duration {
	f.waitUntilIdle(e)
	stamps := filepath.Join(e.t.TempDir(), "stamps")
	start := time.Now()
	e.runSaltCommand(e.ctx, f.salt.Masters[0], "salt", "--async", everyID, "cmd.run", stampCommand(stamps))
	return waitForStamps(e, stamps, f.up).Sub(start)
}

// waitUntilIdle waits until Salt has had no job or return for two seconds. It returns all events so far.
func (f *largeFleet) waitUntilIdle(e *testEnv) (events []byte) {
	count, changedAt := -1, time.Now()
	e.must(rig.Await(e.ctx, "Salt to be idle", func() error {
		events = f.bus.contents()
		if now := bytes.Count(events, []byte(`"salt/job/`)); now != count {
			count, changedAt = now, time.Now()
		}
		if time.Since(changedAt) < 2*time.Second {
			return errors.New("it is still busy")
		}
		return nil
	}))
	return events
}

// countSaltJobs counts the publishes among a master's events, and the minions' returns by function and as "all".
func countSaltJobs(events []byte) (publishes int, calls map[string]int) {
	calls = map[string]int{}
	for line := range bytes.Lines(events) {
		var event struct {
			Tag  string
			Data struct{ Fun string }
		}
		switch err := json.Unmarshal(line, &event); {
		case err != nil || !strings.HasPrefix(event.Tag, "salt/job/"):
		case strings.HasSuffix(event.Tag, "/new"):
			publishes++
		case strings.Contains(event.Tag, "/ret/"):
			calls[event.Data.Fun]++
			calls["all"]++
		}
	}
	return publishes, calls
}
