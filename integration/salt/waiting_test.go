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

// waiting has wrappers wait, or not.
func (w *world) waiting(on bool) {
	w.t.Helper()
	w.must(os.WriteFile(filepath.Join(w.c.Dir, "config", "waiting.yaml"), fmt.Appendf(nil, "saltpeter_config: {waiting_wrappers: %t}\n", on), 0o600))
}

// TestWaitingOnSalt: wrappers wait on real minions, while a leader is killed and all masters are away for a minute, or as SALT_AWAY says. No start
// is lost then, also under a leader that never heard a master, and what ran is what the replicated state says.
func TestWaitingOnSalt(t *testing.T) {
	away := time.Minute
	if text := os.Getenv("SALT_AWAY"); text != "" {
		var err error
		if away, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
	}
	w := begin(t, []*rig.Job{
		{Name: "steady", Type: "glob", Targets: "m1", Machines: 1, Every: 2, Bytes: 500},
		{Name: "all", Type: "glob", Targets: "m*", Machines: 6, Every: 15, Bytes: 2000, Seconds: 0.3},
		{Name: "grain", Type: "grain", Targets: "role:web", Machines: 3, Every: 15, Bytes: 2000, Seconds: 0.3},
		{Name: "long", Targets: "m4,m5", Machines: 2, Every: 20, Bytes: 20_000, Seconds: 12, Code: 3},
		{Name: rig.JobManual, Targets: "m1,m6", Machines: 2, Bytes: 300},
	})
	w.waiting(true)
	w.phase("all well", 45*time.Second, nil)
	w.phase("the leader is killed", 20*time.Second, func() error { return w.restart(w.leader(), 3*time.Second) })
	w.must(w.salt.Kill("m1", "m2"))
	from := time.Now()
	t.Log("all masters are away")
	time.Sleep(away / 3)
	w.must(w.restart(w.leader(), 3*time.Second))
	time.Sleep(away - time.Since(from))
	until := time.Now()
	w.must(w.salt.Start("m1", "m2"))
	w.phase("they are back", 30*time.Second, nil)
	for job, every := range map[string]time.Duration{"steady": 2 * time.Second, "all": 15 * time.Second, "grain": 15 * time.Second} {
		runs, err := rig.List[rig.Run](w.ctx, w.c, "/jobs/"+job+"/runs")
		w.must(err)
		ticks := 0
		for _, r := range runs {
			if r.Scheduled == nil || r.Scheduled.Before(from) || !r.Scheduled.Before(until) {
				continue
			}
			if ticks++; r.State != "ok" {
				t.Errorf("%s is %s without a master: %s", r.ID, r.State, r.Text)
			}
		}
		if least := int(away/every) - 1; ticks < least {
			t.Errorf("%d runs of %s in %s without a master, of one every %s", ticks, job, away, every)
		}
	}
	w.check()
}

// cmdScript has one minion tell the time again and again, and prints after how many seconds it did, by the caller's clock.
const cmdScript = `
import json, sys, time, salt.client, salt.config
client, out = salt.client.LocalClient(mopts=salt.config.master_config(sys.argv[1])), []
for i in range(int(sys.argv[3])):
    began = time.time()
    got = client.cmd(sys.argv[2], "cmd.run", ["date +%s.%N"])
    out.append(float(got[sys.argv[2]]) - began)
    time.sleep(0.3)
print(json.dumps(out))
`

// TestSecondToCommand measures from the scheduled second to the command's first instruction, with wrappers that wait and without, beside
// Salt's LocalClient in a running process.
func TestSecondToCommand(t *testing.T) {
	if os.Getenv("SALT_BENCH") == "" {
		t.Skip("measures: make bench-salt")
	}
	w := begin(t, nil)
	file := filepath.Join(w.c.Dir, "seconds")
	w.configure("second", map[string]map[string]any{"second": {
		"schedule": "* * * * * *", "command": "date +%s.%N >> " + file, "targets": "m1", "target_type": "glob", "allow_overlap": "i know what i am doing!",
	}})
	took := map[string][]float64{}
	for range 3 {
		cmd := exec.CommandContext(w.ctx, w.salt.Python, "-c", cmdScript, filepath.Join(w.salt.Masters[0].Conf, "master"), "m1", "10")
		out, err := cmd.Output()
		w.must(err)
		var some []float64
		w.must(json.Unmarshal(out, &some))
		took["LocalClient.cmd"] = append(took["LocalClient.cmd"], some...)
		for _, waits := range []bool{false, true} {
			w.waiting(waits)
			time.Sleep(20 * time.Second) // it is active, and wrappers wait
			w.must(os.Truncate(file, 0))
			time.Sleep(30 * time.Second)
			f, err := os.Open(file)
			w.must(err)
			for lines := bufio.NewScanner(f); lines.Scan(); {
				at, err := strconv.ParseFloat(lines.Text(), 64)
				w.must(err)
				name := fmt.Sprintf("waiting_wrappers: %t", waits)
				took[name] = append(took[name], at-float64(int64(at)))
			}
			f.Close()
		}
	}
	for name, some := range took {
		slices.Sort(some)
		t.Logf("%s: %d starts, p50 %.1f ms, p99 %.1f ms", name, len(some), 1000*some[len(some)/2], 1000*some[len(some)*99/100])
	}
	w.must(w.c.StopAll())
}
