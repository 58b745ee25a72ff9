//go:build system

package salt

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

const (
	latencyRounds   = 3
	samplesPerRound = 35
	warmUpStarts    = 15 // are not measured, because the setting may not be active or the standby wrapper not ready
)

// localClientLatencyScript repeatedly runs "date" on one minion. For each call, it prints the seconds from the start of
// the call until the command ran.
const localClientLatencyScript = `
import json, sys, time, salt.client, salt.config
client, out = salt.client.LocalClient(mopts=salt.config.master_config(sys.argv[1])), []
for i in range(int(sys.argv[3])):
    began = time.time()
    got = client.cmd(sys.argv[2], "cmd.run", ["date +%s.%N"])
    out.append(float(got[sys.argv[2]]) - began)
    time.sleep(0.3)
print(json.dumps(out))
`

// sampleLocalClient returns the delays, in seconds, of samplesPerRound calls of Salt's LocalClient.
func (e *testEnv) sampleLocalClient() (delays []float64) {
	e.t.Helper()
	out, err := exec.CommandContext(e.ctx, e.salt.Python, "-c", localClientLatencyScript,
		filepath.Join(e.salt.Masters[0].Conf, "master"), "m1", strconv.Itoa(samplesPerRound)).Output()
	e.must(err)
	e.must(json.Unmarshal(out, &delays))
	return delays
}

// sampleStarts waits until a job has appended count more timestamps to file. It returns how many seconds after a whole
// second each of them was taken.
func (e *testEnv) sampleStarts(file string, count int) (delays []float64) {
	e.t.Helper()
	e.must(os.WriteFile(file, nil, 0o600))
	var stamps []string
	e.must(rig.WaitFor(e.ctx, time.Duration(count)*time.Second+time.Minute, "the starts", func() error {
		text, err := os.ReadFile(file)
		if stamps = strings.Fields(string(text)); err == nil && len(stamps) < count {
			return fmt.Errorf("%d of %d commands have run", len(stamps), count)
		}
		return err
	}))
	for _, stamp := range stamps {
		seconds, err := strconv.ParseFloat(stamp, 64)
		e.must(err)
		delays = append(delays, seconds-math.Floor(seconds))
	}
	return delays
}

// percentileMillis returns a percentile of delays in seconds, in milliseconds.
func percentileMillis(delays []float64, percent int) float64 {
	return 1000 * slices.Sorted(slices.Values(delays))[(len(delays)-1)*percent/100]
}

// This test measures the latency from the scheduled second to the command's first instruction, with and without standby
// wrappers. The baseline is Salt's LocalClient in a process that is already running.
func TestSecondToCommandLatency(t *testing.T) {
	if os.Getenv("SALT_BENCH") == "" {
		t.Skip("measures: make bench-salt")
	}
	env := newTestEnv(t, nil)
	file := filepath.Join(env.cluster.Dir, "seconds")
	env.setStandbyWrappers(false)
	env.writeJobs("second", map[string]map[string]any{"second": {
		"schedule":      "* * * * * *",
		"command":       "date +%s.%N >> " + file,
		"targets":       "m1",
		"target_type":   "glob",
		"allow_overlap": "i know what i am doing!",
	}})
	viaSalt := env.sampleStarts(file, 5+samplesPerRound)[5:] // the first starts also install the wrapper
	env.setStandbyWrappers(true)
	env.sampleStarts(file, warmUpStarts)
	var viaStandby, localClient []float64
	for range latencyRounds {
		localClient = append(localClient, env.sampleLocalClient()...)
		viaStandby = append(viaStandby, env.sampleStarts(file, samplesPerRound)...)
	}
	for _, goal := range []struct {
		percent int
		ratio   float64
	}{{50, 0.12}, {99, 0.2}} {
		delay, baseline := percentileMillis(viaStandby, goal.percent), percentileMillis(localClient, goal.percent)
		t.Logf("p%d: %.1f ms; LocalClient %.1f ms; ratio %.2f (goal %.2f); with waiting_wrappers: false %.1f ms",
			goal.percent, delay, baseline, delay/baseline, goal.ratio, percentileMillis(viaSalt, goal.percent))
	}
	env.must(env.cluster.StopAll())
}
