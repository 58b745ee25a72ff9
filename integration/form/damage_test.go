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

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// report prints enough to fill two output files, and to make each node take a snapshot.
const (
	reportCommand = "seq -f %01000.0f 39000"
	reportJobYAML = "report: {schedule: never, targets: m1, output_limit: 64MiB, command: " + reportCommand + "}\n"
)

// deletedInUse is the one kind of damage that happens while the nodes run.
const deletedInUse = "deleted in use"

// damages returns the new content of a file, or nil to delete it.
var damages = map[string]func([]byte) []byte{
	"deleted":    func([]byte) []byte { return nil },
	deletedInUse: func([]byte) []byte { return nil },
	"emptied":    func([]byte) []byte { return []byte{} },
	"cut":        func(b []byte) []byte { return b[:len(b)/8] },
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
	"single raft.db deleted in use", "follower key flipped",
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
						trial.try(file, damage)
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

// newDamageTrial returns a trial whose data includes output files and a snapshot.
func newDamageTrial(t *testing.T, role string) *damageTrial {
	t.Helper()
	d := startDamageTrial(t, role)
	d.wantOutput = d.command("sh", "-c", reportCommand)
	d.runToCompletion(d.victim, "report", "report")
	d.waitFor("a snapshot", func(context.Context) (bool, error) {
		found, err := filepath.Glob(d.dataDir(d.victim) + "/raft/snapshots/*[0-9]")
		return len(found) > 0, err
	})
	d.stopAndCopy()
	return d
}

// startDamageTrial starts the nodes. The trial is ready after stopAndCopy.
func startDamageTrial(t *testing.T, role string) *damageTrial {
	t.Helper()
	d := &damageTrial{testCluster: newTestCluster(t), role: role, members: []int{1}, victim: 1}
	d.writeExtraConfig(reportJobYAML + "hello: {schedule: never, targets: m1, command: echo hello}\n")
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
	return d
}

func (d *damageTrial) stopAndCopy() {
	d.t.Helper()
	d.spctl(d.victim, 0, "jobs", "pause", "long")
	d.killAll()
	for _, i := range d.members {
		d.command("rm", "-f", d.dataDir(i)+"/reserve") // large, and without content
		d.keyFiles[i] = d.dataDir(i) + "/key"
		d.command("cp", "-a", d.dir+"/key", d.keyFiles[i])
		d.command("cp", "-a", d.dataDir(i), d.dataDir(i)+".copy")
	}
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

func (d *damageTrial) try(file, damage string) {
	defer d.killAll()
	for _, i := range d.members {
		d.command("rm", "-rf", d.dataDir(i), d.logPath(i))
		d.command("cp", "-a", d.dataDir(i)+".copy", d.dataDir(i))
	}
	path := filepath.Join(d.dataDir(d.victim), file)
	content := damages[damage]([]byte(d.command("cat", path)))
	if damage == deletedInUse {
		d.deleteInUse(path)
	} else if content == nil {
		d.command("rm", path)
	} else if err := os.WriteFile(path, content, 0o600); err != nil {
		d.t.Fatal(err)
	}
	d.startAll()

	if file == "key" {
		d.restoreKeyIfAdvised(path)
	}
	if !d.victimServes() {
		d.t.Log("refused")
		if d.role == "single" {
			d.recoverVictim(file)
			return
		}
		d.replaceVictim()
	}
	d.restoreRole()
	d.assertPaused("tick")
	d.assertPaused("long")
	d.assertOutputOrReport(path)
}

func (d *damageTrial) startAll() {
	for _, i := range d.members {
		d.startNode(i, d.join...)
	}
}

func (d *damageTrial) restoreRole() {
	if d.role != "leader" {
		return
	}
	d.waitHealthy(d.victim)
	if err := d.TransferLeadership(d.t.Context(), d.Nodes[d.victim-1]); err != nil {
		d.t.Fatal(err)
	}
}

// deleteInUse deletes a file of the running node. Without its log, a single node must confirm no further change.
func (d *damageTrial) deleteInUse(path string) {
	defer d.killAll()
	d.startAll()
	d.assertPaused("long")
	d.restoreRole()

	d.command("rm", "-f", path)
	_, err := d.trySpctl(d.victim, "jobs", "pause", "report")

	if err == nil && d.role == "single" && filepath.Base(path) == "raft.db" {
		d.t.Error("the node has confirmed a change that it can't store")
	}
}

// restoreKeyIfAdvised waits for that advice, and follows it. A flipped bit can make another valid key. A single node
// works with that one, and in a cluster the other nodes give the advice.
func (d *damageTrial) restoreKeyIfAdvised(path string) {
	if d.role == "single" && d.victimServes() {
		return
	}
	d.waitFor("advice about the key", func(context.Context) (bool, error) {
		if !d.nodes[d.victim].process.Alive() {
			d.assertRemedy("the key file")
			return true, nil
		}
		health, err := d.trySpctl(d.victim%3+1, "cluster", "health")
		return strings.Contains(health, "copy the key file"), err
	})
	d.killAll()
	d.command("cp", "-a", d.dir+"/key", path)
	d.startAll()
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
	d.waitForMaintenance()
	if !strings.Contains(file, "snapshots") {
		d.assertPaused("tick")
	}

	d.spctl(d.victim, 0, "maintenance", "off", "--all")
	d.assertNewRunIsLogged()
}

func (d *damageTrial) assertNewRunIsLogged() {
	path := d.logDir(d.victim) + "/hello.log"
	d.command("rm", "-f", path)
	d.waitFor("a new run", func(context.Context) (bool, error) {
		_, err := d.trySpctl(d.victim, "start", "hello", "--follow")
		return err == nil, err
	})
	d.waitFor("its job log", func(context.Context) (bool, error) {
		text, err := os.ReadFile(path)
		return strings.Count(string(text), "Starting") == 2 && strings.Contains(string(text), "Finished"), err
	})
}

func (d *damageTrial) waitForMaintenance() {
	d.waitFor("the maintenance after the recovery", func(ctx context.Context) (bool, error) {
		list, err := d.nodes[d.victim].Maintenance(ctx)
		return len(list.Items) > 0, err
	})
}

func (d *damageTrial) replaceVictim() {
	name, other := d.Nodes[d.victim-1].Name, d.victim%3+1
	d.assertRemedy("spctl cluster remove " + name)
	d.waitFor("the removal", func(context.Context) (bool, error) {
		out, err := d.trySpctl(other, "cluster", "remove", name)
		return err == nil, fmt.Errorf("%s: %w", out, err)
	})
	d.command("find", d.dataDir(d.victim), "-mindepth", "1", "!", "-name", "key", "-delete")
	d.startNode(d.victim, d.join...)
	d.waitHealthy(d.victim)
}

func (d *damageTrial) trySpctl(i int, args ...string) (string, error) {
	out, err := d.spctlCommand(i, args...).CombinedOutput()
	return string(out), err
}

func (d *damageTrial) assertPaused(job string) {
	d.waitFor("the pause of "+job, func(ctx context.Context) (bool, error) {
		got, err := d.nodes[d.victim].Job(ctx, job)
		return err == nil && got.Value.Paused != nil, err
	})
}

// assertOutputOrReport checks that the output is whole and its file is repaired. A single node may report a loss
// instead. Neither may depend on anybody reading the output.
func (d *damageTrial) assertOutputOrReport(path string) {
	isLost := false
	if strings.HasSuffix(path, ".seg") {
		_, _ = d.trySpctl(d.victim, "doctor") // makes the daily check of the files happen now
		want := d.command("cat", strings.Replace(path, "/data/", "/data.copy/", 1))
		want = want[:len(want)*3/4] // includes the damage; the end may be in the node's write buffer
		d.waitFor("the repair of the file, or a report of its loss", func(context.Context) (bool, error) {
			health, _ := d.trySpctl(d.victim, "cluster", "health")
			isLost = d.role == "single" && strings.Contains(health, "were lost")
			got, err := os.ReadFile(path)
			return isLost || strings.HasPrefix(string(got), want), err
		})
	}
	if isLost {
		return
	}
	var out []byte
	await.NoError(d.t, "the output", func() (err error) {
		out, err = d.spctlCommand(d.victim, "logs", "report", "--raw").Output()
		return err
	})
	if string(out) != d.wantOutput {
		d.t.Fatalf("the output is not whole: %s", out[max(0, len(out)-300):])
	}
}

func TestRecoverKeepsIntactSingleNode(t *testing.T) {
	d := newDamageTrial(t, "single")

	out := d.runRecover(d.victim, 0, "-y")
	d.startAll()

	if strings.Contains(out, "LOST") {
		t.Errorf("recover announces a loss:\n%s", out)
	}
	d.waitForMaintenance()
	d.assertPaused("long")
	d.assertOutputOrReport("")
}

func TestOnlyNodeWaitsForItsSegments(t *testing.T) {
	d := newDamageTrial(t, "single")
	segments := d.dataDir(1) + "/segments"
	d.command("mv", segments, segments+".away")
	d.command("mkdir", segments) // an empty mount point

	d.startAll()
	if d.victimServes() {
		t.Fatal("the node has started without its output")
	}
	d.assertRemedy("mount it or put it back")
	d.command("mv", "-T", segments+".away", segments)
	d.startAll()

	d.assertPaused("long")
	d.assertOutputOrReport("")
}

func TestOnlyNodeOutlivesKeyOfRunningCommand(t *testing.T) {
	d := startDamageTrial(t, "single")
	d.stopAndCopy()
	job, openGate := d.addGateJobs()
	defer openGate()
	d.startAll()
	d.waitFor("a running command", func(context.Context) (bool, error) {
		_, _ = d.trySpctl(1, "start", job) // refused until the job is active, and while it runs
		out, err := d.trySpctl(1, "logs", job)
		return strings.Contains(out, "waiting\nwaiting"), err
	})

	d.killAll()
	d.writeKeyFile(1, keys.Generate())
	d.startAll()

	d.assertNewRunIsLogged()
	d.assertRemedy("put the old key back")
}

func TestUnwritableJobLogIsReported(t *testing.T) {
	tc := newTestCluster(t)
	if err := os.MkdirAll(tc.logDir(1)+"/tick.log", 0o700); err != nil {
		t.Fatal(err)
	}

	tc.startNode(1)

	tc.waitFor("a warning", func(context.Context) (bool, error) {
		out, err := tc.spctlCommand(1, "cluster", "health").Output()
		return strings.Contains(string(out), "can't write its job logs: tick.log"), err
	})
}

func TestRolledBackMajorityDoesNotOverwriteIntactNode(t *testing.T) {
	d := startDamageTrial(t, "follower")
	d.stopAndCopy()
	d.startAll()
	d.waitHealthy(3)
	d.spctl(3, 0, "jobs", "pause", "hello")
	d.victim = 3
	d.assertPaused("hello")
	d.stopNode(3, syscall.SIGTERM)
	d.killAll()
	for _, i := range []int{1, 2} {
		d.command("rm", "-rf", d.dataDir(i))
		d.command("cp", "-a", d.dataDir(i)+".copy", d.dataDir(i))
		d.startNode(i, d.join...)
	}
	d.victim = 1
	d.assertPaused("long")

	d.startNode(3, d.join...)

	// Either side may win the next election. A follower of the other side must then exit.
	d.waitFor("the exit of a node", func(context.Context) (bool, error) {
		d.victim = 1 + slices.IndexFunc(d.members, func(i int) bool { return !d.nodes[i].process.Alive() })
		return d.victim > 0, nil
	})
	d.assertRemedy("run saltpeter recover on one that was NOT rolled back")
	d.killAll()
	d.runRecover(3, 0, "-y")
	d.startNode(3)
	d.victim = 3
	d.assertPaused("hello")
}
