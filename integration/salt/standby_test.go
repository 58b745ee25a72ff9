//go:build system

package salt

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// setStandbyWrappers turns the waiting_wrappers setting on or off.
func (e *testEnv) setStandbyWrappers(enabled bool) {
	e.t.Helper()
	e.must(os.WriteFile(filepath.Join(e.cluster.Dir, "config", "waiting.yaml"),
		fmt.Appendf(nil, "saltpeter_config: {waiting_wrappers: %t}\n", enabled), 0o600))
}

// This test runs standby wrappers on real minions while the leader is killed and all masters are down. The outage lasts
// a minute, or the duration in SALT_AWAY. No start may be lost during it, even under a new leader that has never
// reached a master, and the executions must match the replicated state.
func TestStandbyWrappersSurviveMasterOutage(t *testing.T) {
	outage := time.Minute
	if text := os.Getenv("SALT_AWAY"); text != "" {
		var err error
		if outage, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
	}
	env := newTestEnv(t, []*rig.Job{
		{Name: "steady", TargetType: "glob", Targets: "m1", Machines: 1, Every: 2, OutputBytes: 500},
		{Name: "all", TargetType: "glob", Targets: "m*", Machines: 6, Every: 15, OutputBytes: 2000, Seconds: 0.3},
		{
			Name:        "grain",
			TargetType:  "grain",
			Targets:     "role:web",
			Machines:    3,
			Every:       15,
			OutputBytes: 2000,
			Seconds:     0.3,
		},
		{Name: "long", Targets: "m4,m5", Machines: 2, Every: 20, OutputBytes: 20_000, Seconds: 12, ExitCode: 3},
		{Name: rig.JobManual, Targets: "m1,m6", Machines: 2, OutputBytes: 300},
	})
	env.setStandbyWrappers(true)
	env.runPhase("all well", 45*time.Second, nil)
	env.runPhase("the leader is killed", 20*time.Second, func() error {
		return env.killAndRestart(env.leader(), 3*time.Second)
	})
	env.must(env.salt.Kill("m1", "m2"))
	outageStart := time.Now()
	t.Log("all masters are away")
	time.Sleep(outage / 3)
	env.must(env.killAndRestart(env.leader(), 3*time.Second))
	time.Sleep(outage - time.Since(outageStart))
	outageEnd := time.Now()
	env.must(env.salt.Start("m1", "m2"))
	env.runPhase("they are back", 30*time.Second, nil)
	intervals := map[string]time.Duration{"steady": 2 * time.Second, "all": 15 * time.Second, "grain": 15 * time.Second}
	for job, interval := range intervals {
		runs, err := rig.List[rig.Run](env.ctx, env.cluster, "/jobs/"+job+"/runs")
		env.must(err)
		ticks := 0
		for _, run := range runs {
			if run.Scheduled == nil || run.Scheduled.Before(outageStart) || !run.Scheduled.Before(outageEnd) {
				continue
			}
			ticks++
			if run.State != "ok" {
				t.Errorf("%s is %s without a master (%s), want ok", run.ID, run.State, run.Text)
			}
		}
		if minTicks := int(outage/interval) - 1; ticks < minTicks {
			t.Errorf("only %d runs of %s in %s without a master, want one every %s", ticks, job, outage, interval)
		}
	}
	env.stopAndVerify()
}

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

// This test measures the latency from the scheduled second to the command's first instruction, with and without standby
// wrappers. For comparison, it also measures Salt's LocalClient in a process that is already running.
func TestSecondToCommandLatency(t *testing.T) {
	if os.Getenv("SALT_BENCH") == "" {
		t.Skip("measures: make bench-salt")
	}
	env := newTestEnv(t, nil)
	file := filepath.Join(env.cluster.Dir, "seconds")
	env.writeJobs("second", map[string]map[string]any{"second": {
		"schedule":      "* * * * * *",
		"command":       "date +%s.%N >> " + file,
		"targets":       "m1",
		"target_type":   "glob",
		"allow_overlap": "i know what i am doing!",
	}})
	latencies := map[string][]float64{}
	for range 3 {
		cmd := exec.CommandContext(env.ctx, env.salt.Python, "-c", localClientLatencyScript,
			filepath.Join(env.salt.Masters[0].Conf, "master"), "m1", "10")
		out, err := cmd.Output()
		env.must(err)
		var samples []float64
		env.must(json.Unmarshal(out, &samples))
		latencies["LocalClient.cmd"] = append(latencies["LocalClient.cmd"], samples...)
		for _, standby := range []bool{false, true} {
			env.setStandbyWrappers(standby)
			time.Sleep(20 * time.Second) // until the setting is active and any standby wrappers are ready
			env.must(os.Truncate(file, 0))
			time.Sleep(30 * time.Second)
			f, err := os.Open(file)
			env.must(err)
			for lines := bufio.NewScanner(f); lines.Scan(); {
				startedAt, err := strconv.ParseFloat(lines.Text(), 64)
				env.must(err)
				name := fmt.Sprintf("waiting_wrappers: %t", standby)
				latencies[name] = append(latencies[name], startedAt-float64(int64(startedAt)))
			}
			f.Close()
		}
	}
	for name, samples := range latencies {
		slices.Sort(samples)
		t.Logf("%s: %d starts, p50 %.1f ms, p99 %.1f ms",
			name, len(samples), 1000*samples[len(samples)/2], 1000*samples[len(samples)*99/100])
	}
	env.must(env.cluster.StopAll())
}
