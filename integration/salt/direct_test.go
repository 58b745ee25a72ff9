//go:build system

package salt

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// aloneJobs are jobs that Salt alone runs. Their commands write a line when they begin and one when they end, each with one call.
const aloneJobs = `
alone:
  command: 'echo "start $SP_JOB_NAME $SP_JOB_INSTANCE_NAME $$" >> %[1]s; echo "out of $SP_JOB_NAME" ; echo err >&2; sleep 8; echo "end $SP_JOB_NAME $SP_JOB_INSTANCE_NAME $$" >> %[1]s; exit 3'
  targets: 'm*'
  target_type: glob
  use_wrapper: false
  sec: '0'
  min: '0'
  hour: '0'
  dom: '1'
  mon: '1'
  dow: '*'
  year: '2099'
endless:
  command: 'echo "start $SP_JOB_NAME $SP_JOB_INSTANCE_NAME $$" >> %[1]s; sleep 60; echo "end $SP_JOB_NAME $SP_JOB_INSTANCE_NAME $$" >> %[1]s'
  targets: m1,m4
  target_type: list
  use_wrapper: false
  sec: '0'
  min: '0'
  hour: '0'
  dom: '1'
  mon: '1'
  dow: '*'
  year: '2099'
  kill_grace: 2
limited:
  command: 'echo "start $SP_JOB_NAME $SP_JOB_INSTANCE_NAME $$" >> %[1]s; sleep 60'
  targets: m2
  target_type: list
  use_wrapper: false
  sec: '0'
  min: '0'
  hour: '0'
  dom: '1'
  mon: '1'
  dow: '*'
  year: '2099'
  timeout: 3
`

// Salt alone runs the command: published once, also when the leader is killed after that; what comes back is found by whoever leads next, at the
// master that it came to.
func TestSaltAlone(t *testing.T) {
	w := begin(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1, Bytes: 100}})
	log := filepath.Join(w.c.Dir, "alone.txt")
	w.must(os.WriteFile(filepath.Join(w.c.Dir, "config", "alone.yaml"), fmt.Appendf(nil, aloneJobs, log), 0o644))
	w.must(rig.WaitFor(w.ctx, 30*time.Second, "the jobs to be active", func() error {
		var j struct{ Name string }
		return w.c.Get(w.ctx, "/jobs/limited", &j)
	}))

	id := w.startAlone(log, "alone", minions)
	w.t.Log("the leader is killed while the commands run")
	w.must(w.restart(w.leader(), 2*time.Second))
	w.alone(id, "failed", minions, func(m rig.Target) bool {
		const output = "out of alone\nerr" // Salt strips the last line feed
		return m.State == "failed" && m.Code != nil && *m.Code == 3 && !m.Presumed && m.Stored == len(output)
	})
	w.lines(log, id, minions, minions)

	id = w.startAlone(log, "limited", 1)
	w.alone(id, "failed", 1, func(m rig.Target) bool { return m.State == "timeout" && *m.Code == 124 && !m.Presumed })

	id = w.startAlone(log, "endless", 2)
	w.must(w.op.Kill(w.ctx, id))
	w.alone(id, "killed", 2, func(m rig.Target) bool { return m.State == "killed" && *m.Code == 143 && m.Presumed })
	w.lines(log, id, 2, 0)
	w.must(w.c.StopAll())
}

// startAlone starts a job and waits until so many machines run it.
func (w *world) startAlone(log, job string, machines int) string {
	w.t.Helper()
	id, err := w.op.StartManualRun(w.ctx, job)
	w.must(err)
	w.must(rig.WaitFor(w.ctx, 20*time.Second, "the commands of "+id+" to run", func() error {
		if started, _ := count(log, id); started != machines {
			return fmt.Errorf("%d of %d run", started, machines)
		}
		return nil
	}))
	return id
}

// alone waits for a run's end and looks at its machines.
func (w *world) alone(id, state string, machines int, good func(rig.Target) bool) {
	w.t.Helper()
	w.must(rig.WaitFor(w.ctx, 90*time.Second, "the end of "+id, func() error {
		var r rig.Run
		if err := w.c.Get(w.ctx, "/runs/"+id, &r); err != nil {
			return err
		}
		if r.Ended == nil {
			return errors.New("it is " + r.State)
		}
		if r.State != state {
			w.t.Errorf("%s is %s, want %s", id, r.State, state)
		}
		return nil
	}))
	found, err := rig.List[rig.Target](w.ctx, w.c, "/runs/"+id+"/machines")
	w.must(err)
	if len(found) != machines {
		w.t.Errorf("%s has %d machines, want %d", id, len(found), machines)
	}
	for _, m := range found {
		if m.Code == nil || !good(m) {
			w.t.Errorf("%s: %+v", id, m)
		}
	}
}

// lines compares how often commands of a run began and ended.
func (w *world) lines(log, id string, starts, ends int) {
	w.t.Helper()
	if s, e := count(log, id); s != starts || e != ends {
		w.t.Errorf("%s: %d commands began and %d ended, want %d and %d", id, s, e, starts, ends)
	}
}

func count(log, id string) (starts, ends int) {
	b, _ := os.ReadFile(log) // not there before the first
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) == 4 && f[2] == id {
			switch f[0] {
			case "start":
				starts++
			case "end":
				ends++
			}
		}
	}
	return starts, ends
}
