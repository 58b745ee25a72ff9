//go:build system

package salt

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// ended waits for a run's end and gives it with its machines.
func (w *world) ended(id string) onceRun {
	w.t.Helper()
	var run onceRun
	w.must(rig.WaitFor(w.ctx, 2*time.Minute, id+" to end", func() error {
		if err := w.c.Get(w.ctx, "/runs/"+id, &run.Run); err != nil {
			return err
		}
		if run.Ended == nil {
			return fmt.Errorf("it is %s", run.State)
		}
		return nil
	}))
	var err error
	run.Machines, err = rig.List[onceMachine](w.ctx, w.c, "/runs/"+id+"/machines")
	w.must(err)
	return run
}

// listensTo has a minion know one master only.
func (w *world) listensTo(minion, master string) error {
	i := slices.IndexFunc(w.salt.Minions, func(m saltrig.Minion) bool { return m.Name == minion })
	j := slices.IndexFunc(w.salt.Masters, func(m saltrig.Master) bool { return m.Name == master })
	path := filepath.Join(w.salt.Minions[i].Conf, "minion")
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	conf := map[string]any{}
	if err := json.Unmarshal(text, &conf); err != nil {
		return err
	}
	conf["master"] = []string{w.salt.Masters[j].Address}
	if text, err = json.Marshal(conf); err != nil {
		return err
	}
	return errors.Join(os.WriteFile(path, text, 0o600), w.salt.Kill(minion), w.salt.Start(minion))
}

// Whom a run has and who of them works, where not all are up, not all listen to the same masters, or nobody can say who is meant.
func TestWhoIsInARun(t *testing.T) {
	w := begin(t, nil)
	w.must(w.listensTo("mn05", "m2"))
	w.must(w.salt.Kill("mn06"))
	jobs := map[string]map[string]any{
		"one-master": {"targets": "m5", "target_type": "list"},
		"some":       {"targets": "m*", "target_type": "glob", "number_of_targets": 2},
		"tenth":      {"targets": "m[1-5]", "target_type": "pcre", "batch_size": "10%"},
		"ghosts":     {"targets": "role:db", "target_type": "grain"},
		"nodegroup":  {"targets": "nowhere", "target_type": "nodegroup"},
		"compound":   {"targets": "G@role:web and (", "target_type": "compound"},
		"range":      {"targets": "%web", "target_type": "range"},
	}
	for _, j := range jobs {
		j["command"], j["cwd"], j["user"] = "sleep 0.5", "/", "root"
	}
	w.configure("who", jobs)
	runs := map[string]string{}
	for name := range jobs {
		runs[name] = w.start(name)
	}
	machines := func(job string) (ok, unreachable []string) {
		run := w.ended(runs[job])
		for _, m := range run.Machines {
			switch m.State {
			case "ok":
				ok = append(ok, m.Machine)
			case "unreachable":
				unreachable = append(unreachable, m.Machine)
			default:
				t.Errorf("%s: %s is %s: %s", job, m.Machine, m.State, m.Text)
			}
		}
		return ok, unreachable
	}
	for _, c := range []struct {
		job      string
		ok, down int
	}{{"one-master", 1, 0}, {"some", 2, 0}, {"tenth", 5, 0}, {"ghosts", 2, 1}} {
		if ok, down := machines(c.job); len(ok) != c.ok || len(down) != c.down {
			t.Errorf("%s: ok %v, unreachable %v; wanted %d and %d", c.job, ok, down, c.ok, c.down)
		}
	}
	tenth := w.ended(runs["tenth"]).Machines
	slices.SortFunc(tenth, func(a, b onceMachine) int { return a.Started.Compare(b.Started) })
	for i := 1; i < len(tenth); i++ {
		if tenth[i].Started.Before(tenth[i-1].Ended) {
			t.Errorf("%s started before %s had ended", tenth[i].Machine, tenth[i-1].Machine)
		}
	}

	cmd := exec.CommandContext(w.ctx, w.c.Bin.CLI, "config", "check", "--online", filepath.Join(w.c.Dir, "config"))
	cmd.Env = append(os.Environ(), "SPCTL_ADDR=http://"+w.c.Nodes[2].Addr+":8888")
	said, err := cmd.CombinedOutput()
	t.Logf("spctl config check --online: %v\n%s", err, said)
	for _, name := range []string{"nodegroup", "compound", "range"} {
		if run := w.ended(runs[name]); run.State != "launch-failed" || run.Text == "" {
			t.Errorf("%s is %s: %q", name, run.State, run.Text)
		} else {
			t.Logf("%s: %s", name, run.Text)
		}
		if !strings.Contains(string(said), name) {
			t.Errorf("config check --online says nothing of %s", name)
		}
	}
	if cmd.ProcessState.ExitCode() != 8 {
		t.Errorf("config check --online ended with %d", cmd.ProcessState.ExitCode())
	}
	w.must(w.c.StopAll())
}
