//go:build system

package form

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// report prints enough to fill two output files, and to make each node take a snapshot.
const (
	reportCommand = "seq -f %01000.0f 39000"
	reportJobYAML = "report: {schedule: never, targets: m1, output_limit: 64MiB, command: " + reportCommand + "}\n"
)

// damages returns the new content of a file, or nil to delete it.
var damages = map[string]func([]byte) []byte{
	"deleted": func([]byte) []byte { return nil },
	"emptied": func([]byte) []byte { return []byte{} },
	"cut":     func(b []byte) []byte { return b[:len(b)/8] },
	"flipped": func(b []byte) []byte {
		if len(b) > 0 {
			b[len(b)/2] ^= 1
		}
		return b
	},
}

// damageSample lists the cases that run unless ALL_DAMAGE is set.
var damageSample = []string{
	"single raft.db deleted", "single raft.db cut", "single node.json flipped", "single 0000000001.0000.seg flipped",
	"follower 0000000001.0000.seg flipped", "follower raft.db emptied", "leader meta.json flipped",
}

// damageTrial is a stopped cluster with a copy of its data. The job "tick" was paused before the snapshot, and the
// job "long" after it.
type damageTrial struct {
	*testCluster
	role       string
	members    []int
	victim     int
	join       []string
	wantOutput string
}

// TestDamagedFiles damages each file of a data directory. The node must either run with the right state and report any
// output that it has lost, or refuse to start and name a remedy that works.
func TestDamagedFiles(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"single", "follower", "leader"} {
		t.Run(role, func(t *testing.T) {
			trial := newDamageTrial(t, role)
			tried := 0
			for _, file := range trial.files() {
				for _, damage := range slices.Sorted(maps.Keys(damages)) {
					name := role + " " + filepath.Base(file) + " " + damage
					if os.Getenv("ALL_DAMAGE") != "" || slices.Contains(damageSample, name) {
						t.Log(file, damage)
						trial.try(file, damages[damage])
						tried++
					}
				}
			}
			if want := strings.Count(strings.Join(damageSample, ","), role); tried < want {
				t.Errorf("tried %d cases, want at least %d", tried, want)
			}
		})
	}
}

func newDamageTrial(t *testing.T, role string) *damageTrial {
	t.Helper()
	d := &damageTrial{testCluster: newTestCluster(t), role: role, members: []int{1}, victim: 1}
	d.wantOutput = d.command("sh", "-c", reportCommand)
	d.writeExtraConfig(reportJobYAML)
	if role == "single" {
		d.startNode(1)
		d.waitFor("the jobs", func(ctx context.Context) (bool, error) {
			_, err := d.nodes[1].Job(ctx, "tick")
			return err == nil, err
		})
	} else {
		d.members, d.join = []int{1, 2, 3}, []string{d.addr(1), d.addr(2), d.addr(3)}
		if d.victim = d.formCluster(); role == "follower" {
			d.victim = d.victim%3 + 1
		}
	}

	d.spctl(d.victim, 0, "jobs", "pause", "tick")
	d.spctl(d.victim, 0, "start", "report", "--follow")
	d.waitFor("a snapshot", func(context.Context) (bool, error) {
		found, err := filepath.Glob(d.dataDir(d.victim) + "/raft/snapshots/*[0-9]")
		return len(found) > 0, err
	})
	d.spctl(d.victim, 0, "jobs", "pause", "long")
	d.killAll()
	for _, i := range d.members {
		d.command("rm", "-f", d.dataDir(i)+"/reserve") // large, and without content
		d.command("cp", "-a", d.dataDir(i), d.dataDir(i)+".copy")
	}
	return d
}

func (d *damageTrial) command(name string, args ...string) string {
	d.t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		d.t.Fatalf("%s: %v: %s", name, err, out)
	}
	return string(out)
}

func (d *damageTrial) killAll() {
	for i := range d.nodes {
		d.stopNode(i, syscall.SIGKILL)
	}
}

func (d *damageTrial) files() (paths []string) {
	err := fs.WalkDir(os.DirFS(d.dataDir(d.victim)), ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			paths = append(paths, path)
		}
		return err
	})
	if err != nil {
		d.t.Fatal(err)
	}
	return paths
}

func (d *damageTrial) try(file string, damage func([]byte) []byte) {
	defer d.killAll()
	for _, i := range d.members {
		d.command("rm", "-rf", d.dataDir(i), d.logPath(i))
		d.command("cp", "-a", d.dataDir(i)+".copy", d.dataDir(i))
	}
	path := filepath.Join(d.dataDir(d.victim), file)
	if content := damage([]byte(d.command("cat", path))); content == nil {
		d.command("rm", path)
	} else if err := os.WriteFile(path, content, 0o600); err != nil {
		d.t.Fatal(err)
	}
	for _, i := range d.members {
		d.startNode(i, d.join...)
	}

	if !d.victimServes() {
		d.t.Log("refused")
		if d.role == "single" {
			d.recoverVictim(file)
			return
		}
		d.replaceVictim()
	}
	if d.role == "leader" && d.waitHealthy(d.victim) != d.victim {
		d.spctl(d.victim, 0, "cluster", "transfer-leader", d.Nodes[d.victim-1].Name)
	}
	d.assertPaused("tick")
	d.assertPaused("long")
	d.assertOutputOrReport(path)
}

func (d *damageTrial) logPath(i int) string { return fmt.Sprintf("%s/n%d.log", d.dir, i) }

// victimServes waits until the damaged node serves the cluster's current state, or exits.
func (d *damageTrial) victimServes() bool {
	node := d.nodes[d.victim]
	d.waitFor("the node to serve or exit", func(ctx context.Context) (bool, error) {
		if !node.process.Alive() {
			return true, nil
		}
		got, err := node.Cluster(ctx)
		return err == nil && strings.HasPrefix(got.Value.Leader, "n"), err
	})
	return node.process.Alive()
}

func (d *damageTrial) assertRemedy(want string) {
	d.stopNode(d.victim, syscall.SIGKILL)
	if log := d.command("cat", d.logPath(d.victim)); !strings.Contains(log, want) {
		d.t.Fatalf("the node exited without naming the remedy %q", want)
	}
}

func (d *damageTrial) recoverVictim(file string) {
	d.assertRemedy("saltpeter recover")
	d.runRecover(d.victim, 0, "-y")
	d.startNode(d.victim)
	d.waitFor("the maintenance after the recovery", func(ctx context.Context) (bool, error) {
		list, err := d.nodes[d.victim].Maintenance(ctx)
		return len(list.Items) > 0, err
	})
	if !strings.Contains(file, "snapshots") {
		d.assertPaused("tick")
	}
}

func (d *damageTrial) replaceVictim() {
	name, other := d.Nodes[d.victim-1].Name, d.victim%3+1
	d.assertRemedy("spctl cluster remove " + name)
	d.waitFor("the removal", func(context.Context) (bool, error) {
		out, err := d.trySpctl(other, "cluster", "remove", name)
		return err == nil, fmt.Errorf("%s: %w", out, err)
	})
	d.command("rm", "-rf", d.dataDir(d.victim))
	d.startNode(d.victim, d.join...)
	d.waitHealthy(d.victim)
}

func (d *damageTrial) trySpctl(i int, args ...string) (string, error) {
	args = append([]string{"--addr", fmt.Sprintf("unix://%s/n%d.sock", d.dir, i)}, args...)
	out, err := exec.Command(d.Bin.CLI, args...).CombinedOutput()
	return string(out), err
}

func (d *damageTrial) assertPaused(job string) {
	d.waitFor("the pause of "+job, func(ctx context.Context) (bool, error) {
		got, err := d.nodes[d.victim].Job(ctx, job)
		return err == nil && got.Value.Paused != nil, err
	})
}

// assertOutputOrReport checks that the output is whole and its file is repaired. A single node may report a loss
// instead.
func (d *damageTrial) assertOutputOrReport(path string) {
	out, err := d.trySpctl(d.victim, "logs", "report")
	if err != nil || !strings.Contains(out, d.wantOutput) {
		if d.role != "single" {
			d.t.Fatalf("the output is not whole: %v: %s", err, out[max(0, len(out)-300):])
		}
		d.waitFor("a report of the loss", func(context.Context) (bool, error) {
			health, err := d.trySpctl(d.victim, "cluster", "health")
			return strings.Contains(health, "were lost"), err
		})
	}
	if d.role != "single" && strings.HasSuffix(path, ".seg") {
		want := d.command("cat", strings.Replace(path, "/data/", "/data.copy/", 1))
		d.waitFor("the repair of the file", func(context.Context) (bool, error) {
			got, err := os.ReadFile(path)
			return strings.HasPrefix(string(got), want), err
		})
	}
}
