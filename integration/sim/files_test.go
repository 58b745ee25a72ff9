package sim

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// configFiles manages the configuration files of all nodes.
type configFiles struct {
	w *world

	mu                 sync.Mutex // guards the fields below
	jobs               []testJob
	maintenanceMachine string   // machine that the files put under maintenance, or empty
	removed            []string // the jobs that were ever deleted
	invalidOn          *node    // node whose file is invalid until the next edit
	versions           []string
	changeTimes        map[string][]time.Time // when each node's files changed, by node name
	writes             []fileWrite            // oldest first
}

type fileWrite struct {
	at         time.Time
	node, text string
}

func newConfigFiles(w *world) *configFiles {
	f := &configFiles{w: w, jobs: append([]testJob(nil), w.plan.jobs...), changeTimes: map[string][]time.Time{}}
	for _, n := range w.nodes {
		f.writeCurrent(n)
	}
	return f
}

func (f *configFiles) render() string {
	var b strings.Builder
	b.WriteString("saltpeter_config:\n  auth: none\n  default_wrapper_loglevel: 'off'\n")
	fmt.Fprintf(&b, "  logdir: %s\n", filepath.Join(f.w.dir, "logs"))
	for _, line := range f.w.plan.settings {
		b.WriteString("  " + line + "\n")
	}
	if f.maintenanceMachine != "" {
		fmt.Fprintf(&b, "saltpeter_maintenance:\n  machines: [%s]\n", f.maintenanceMachine)
	}
	for _, j := range f.jobs {
		j.writeYAML(&b)
	}
	return b.String()
}

// writeCurrent writes the current configuration to n's directory. It adds a syntax error if n is f.invalidOn.
func (f *configFiles) writeCurrent(n *node) {
	text := f.render()
	if !slices.Contains(f.versions, text) {
		f.versions = append(f.versions, text)
	}
	if n == f.invalidOn {
		text = "saltpeter_config: [what?\n" + text
	}
	f.writeFile(n, text)
}

func (f *configFiles) writeFile(n *node, text string) {
	path := filepath.Join(n.configDir, "jobs.yaml")
	f.changeTimes[n.name] = append(f.changeTimes[n.name], time.Now())
	f.writes = append(f.writes, fileWrite{time.Now(), n.name, text})
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		f.w.t.Error(err)
		return
	}
	if err := os.Rename(path+".new", path); err != nil {
		f.w.t.Error(err)
	}
}

// recordChange records a change to n's files without writing them. It is called when n resumes from a pause, because n
// only then reads the files that were written in the meantime.
func (f *configFiles) recordChange(n *node) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changeTimes[n.name] = append(f.changeTimes[n.name], time.Now())
}

// lastChange returns the last time that a node's files changed, up to and including before.
func (f *configFiles) lastChange(nodeName string, before time.Time) (last time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, at := range f.changeTimes[nodeName] {
		if !at.After(before) {
			last = at
		}
	}
	return last
}

// becameEqual reports whether all nodes had the same files at the time to, and one of them got those after from.
func (f *configFiles) becameEqual(from, to time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	texts := map[string]string{}
	var last fileWrite
	for _, write := range f.writes {
		if !write.at.After(to) && texts[write.node] != write.text {
			texts[write.node] = write.text
			last = write
		}
	}
	differs := func(n *node) bool { return texts[n.name] != last.text }
	return last.at.After(from) && !slices.ContainsFunc(f.w.nodes, differs)
}

// writeOldVersion writes a random earlier version of the configuration to n. This simulates a restore from a backup, or
// a deployment that missed the node.
func (f *configFiles) writeOldVersion(ev event, n *node) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.w.history.recordFault(ev.kind, "%s has files of before", n.name)
	f.writeFile(n, f.versions[ev.choice2%uint64(len(f.versions))])
}

// editAndWrite makes a random edit, and writes the result to all nodes or to just one.
func (f *configFiles) editAndWrite(ev event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.invalidOn = nil
	description := f.applyEdit(ev.choice1)
	if ev.choice2%3 == 0 {
		n := f.w.nodes[ev.choice2/3%uint64(len(f.w.nodes))]
		f.w.history.recordFault("config", "%s, on %s alone", description, n.name)
		f.writeCurrent(n)
		return
	}
	f.w.history.recordFault("config", "%s", description)
	for _, n := range f.w.nodes {
		f.writeCurrent(n)
	}
}

// endSchedule edits the job on all nodes, so that it is never due again.
func (f *configFiles) endSchedule(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.w.history.recordFault("config", "%s is never due", name)
	f.jobs[slices.IndexFunc(f.jobs, func(j testJob) bool { return j.name == name })].seconds = ""
	for _, n := range f.w.nodes {
		f.writeCurrent(n)
	}
}

// editTargets makes a job target its role in another way, on all nodes.
func (f *configFiles) editTargets(ev event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	j := &f.jobs[ev.choice1%uint64(len(f.jobs))]
	j.roleTargets = roleTargets[ev.choice2%uint64(len(roleTargets))]
	f.w.history.recordFault(ev.kind, "%s targets %s", j.name, j.roleTargets)
	for _, n := range f.w.nodes {
		f.writeCurrent(n)
	}
}

// applyEdit makes the edit that choice selects, and returns a description of it. The caller must hold f.mu.
func (f *configFiles) applyEdit(choice uint64) string {
	i := int(choice / 8 % uint64(len(f.jobs)))
	j := &f.jobs[i]
	switch choice % 8 {
	case 0, 1:
		j.seconds = []string{"*/4", "*/6", "11,12,40"}[choice/64%3]
		return j.name + " is due at " + j.seconds
	case 2, 3:
		j.script.exitCode = int(choice / 64 % 3)
		return fmt.Sprintf("%s ends with code %d", j.name, j.script.exitCode)
	case 4:
		if f.maintenanceMachine == "" {
			f.maintenanceMachine = f.w.plan.machines[0]
			return "maintenance of " + f.maintenanceMachine
		}
		f.maintenanceMachine = ""
		return "no maintenance"
	case 5:
		hasDependents := slices.ContainsFunc(f.jobs, func(other testJob) bool {
			return other.after == j.name || other.afterFailure == j.name
		})
		if len(f.jobs) > 1 && !hasDependents {
			name := j.name
			f.jobs = append(f.jobs[:i:i], f.jobs[i+1:]...)
			f.removed = append(f.removed, name)
			return name + " is gone"
		}
		return "nothing"
	case 6:
		n := f.w.nodes[choice/64%uint64(len(f.w.nodes))]
		f.invalidOn = n
		return "a broken file on " + n.name
	default:
		restored := f.w.plan.jobs[choice/64%uint64(len(f.w.plan.jobs))]
		for _, existing := range f.jobs {
			if existing.name == restored.name {
				return "nothing"
			}
		}
		f.jobs = append(f.jobs, restored)
		return restored.name + " is back"
	}
}

// wasRemoved reports whether any of the jobs was deleted from the files, even if it is back.
func (f *configFiles) wasRemoved(jobs ...string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.removed, func(name string) bool { return slices.Contains(jobs, name) })
}
