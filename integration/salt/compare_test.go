//go:build system

package salt

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// This test makes ordinary changes to a fleet with two masters. After each change, every job must run on exactly the
// machines that "salt TARGETS test.ping" reaches. Only Salt's answers say which machines match.
//
// Every seed makes all kinds of change, in its own order and on its own machines. SALT_SEED selects the seed.
func TestJobsRunWhereSaltReaches(t *testing.T) {
	t.Parallel()
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("SALT_SEED"), "1"), 10, 64)
	if err != nil {
		t.Fatalf("SALT_SEED: %v", err)
	}
	c := newComparison(t, seed)
	changes := []struct {
		apply func()
		// needsAllOn is set if the change switches a machine off, or needs all minions to refill a cache.
		needsAllOn bool
	}{
		{c.setGrain, false},
		{c.editGrainsFile, false},
		{c.editPillarAndApplyStates, false},
		{c.editPillar, false},
		{c.redefineNodegroup, false},
		{c.editTargets, false},
		{c.excludeMachine, false},
		{c.clearCache, true},
		{c.removeRolesAndSwitchOff, true},
		{c.excludeAndRetire, true},
	}
	c.random.Shuffle(len(changes), func(i, j int) { changes[i], changes[j] = changes[j], changes[i] })

	c.play(c.setUp)
	for _, change := range changes {
		if change.needsAllOn && c.off != "" {
			c.play(c.switchOn)
		}
		c.play(change.apply)
	}
	if c.off != "" {
		c.play(c.switchOn)
	}

	c.must(c.cluster.StopAll())
}

// The nodegroup and the compound job have one of these expressions at a time. None lists a machine by name, because
// Saltpeter deliberately keeps a listed machine whose key is gone.
var (
	nodegroupDefinitions = []string{
		"G@duty:live", "I@tier:front", "web-[12]", "web-[234] and G@duty:live", "G@duty:live and not I@tier:front",
	}
	compoundTargets = []string{
		"web-*", "G@duty:live or I@tier:front", "web-* and not G@duty:spare", "N@pool or web-[34]",
	}
)

// otherRole maps each value of the grain "duty" and of the pillar key "tier" to its opposite.
var otherRole = map[string]string{"live": "spare", "spare": "live", "front": "back", "back": "front"}

// comparedJob is a job's targets, with the option that selects their type on Salt's command line.
type comparedJob struct{ targetType, saltOption, targets string }

// comparison holds the state of TestJobsRunWhereSaltReaches.
type comparison struct {
	*testEnv
	random *rand.Rand
	steps  []string // describes the changes so far

	jobs      map[string]*comparedJob
	nodegroup string            // the definition of "pool"
	duty      map[string]string // each machine's grain
	tier      map[string]string // each machine's pillar value
	refreshes int               // written to the pillar, to show which refresh a minion has completed

	off          string              // the machine that is switched off, or ""
	isKeyDeleted bool                // of the machine that is off
	clearedCache string              // the master whose cache is empty, or ""
	lastReached  map[string][]string // by job
}

func newComparison(t *testing.T, seed uint64) *comparison {
	t.Helper()
	c := &comparison{
		random: rand.New(rand.NewPCG(seed, 0)),
		jobs: map[string]*comparedJob{
			"grain":     {"grain", "--grain", "duty:live"},
			"pillar":    {"pillar", "--pillar", "tier:front"},
			"nodegroup": {"nodegroup", "--nodegroup", "pool"},
			"compound":  {"compound", "--compound", compoundTargets[0]},
		},
		nodegroup:   nodegroupDefinitions[0],
		duty:        map[string]string{"web-1": "live", "web-2": "live", "web-3": "live", "web-4": "spare"},
		tier:        map[string]string{"web-1": "back", "web-2": "front", "web-3": "front", "web-4": "front"},
		lastReached: map[string][]string{},
	}
	c.testEnv = newTestEnv(t, nil, func(o *saltrig.Options) {
		o.Minions, o.IDs = len(c.duty), slices.Sorted(maps.Keys(c.duty))
		o.MinionOpts = map[string]any{"random_reauth_delay": 1} // deleting a key makes all minions sign in again
	})
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("SALT_SEED=%d repeats these steps:\n%s", seed, strings.Join(c.steps, "\n"))
		}
	})
	return c
}

// play applies a change, compares every job with Salt, and ends the test at the first step with a difference.
func (c *comparison) play(change func()) {
	change()
	answers := c.pingTargets()

	runs := map[string]string{}
	for name := range c.jobs {
		runs[name] = c.startRun(name)
	}
	for _, name := range slices.Sorted(maps.Keys(runs)) {
		c.checkRun(c.waitForRunEnd(runs[name]), answers[name])
		c.lastReached[name] = answers[name].reached
	}

	if c.t.Failed() {
		c.t.FailNow()
	}
	c.t.Logf("         the jobs agree with Salt: %+v", answers)
}

func (c *comparison) logStep(format string, args ...any) {
	step := fmt.Sprintf("step %d: ", len(c.steps)) + fmt.Sprintf(format, args...)
	c.steps = append(c.steps, step)
	c.t.Logf("%5.1f s: %s", time.Since(c.startTime).Seconds(), step)
}

func (c *comparison) checkRun(run finishedRun, salt saltAnswer) {
	subject := fmt.Sprintf("%s (%s)", run.ID, c.jobs[run.Job].targets)
	if executed := c.machinesThatExecuted(run.ID); !slices.Equal(executed, salt.reached) {
		c.t.Errorf("%s ran on %v, but Salt reaches %v", subject, executed, salt.reached)
	}
	for _, target := range run.Machines {
		// A machine that has just left the job is listed once more, while the masters confirm that.
		hasLeft := target.State == "unmatched" && slices.Contains(c.lastReached[run.Job], target.Machine)
		if !hasLeft && !slices.Contains(salt.reached, target.Machine) && !slices.Contains(salt.silent, target.Machine) {
			c.t.Errorf("%s includes %s as %s (%s), but Salt neither reaches nor expects it",
				subject, target.Machine, target.State, target.Text)
		}
	}

	wantState := "ok"
	switch {
	case len(salt.silent) > 0:
		wantState = "failed"
	case len(salt.reached) == 0:
		wantState = "no-targets"
	}
	if run.State != wantState {
		c.t.Errorf("%s is %s (%s), want %s: Salt reaches %v, and %v are silent",
			subject, run.State, run.Text, wantState, salt.reached, salt.silent)
	}
}

// saltAnswer is the result of test.ping. Both lists are sorted.
type saltAnswer struct {
	reached []string
	silent  []string // a master expects them, but they don't answer
}

// pingTargets pings each job's targets through every master that has a cache, and merges the masters' answers. Without
// a cache, Salt 3008 expects no minion and older versions expect all.
func (c *comparison) pingTargets() map[string]saltAnswer {
	hasAnswered := map[string]map[string]bool{} // by job and minion
	var mu sync.Mutex                           // guards the inner maps
	var group errgroup.Group
	group.SetLimit(4)
	for name, job := range c.jobs {
		byMinion := map[string]bool{}
		hasAnswered[name] = byMinion
		for _, master := range c.salt.Masters {
			if master.Name == c.clearedCache {
				continue
			}
			group.Go(func() error {
				returns, err := c.pingUntilAnswered(master, job)
				mu.Lock()
				defer mu.Unlock()
				for id, value := range returns {
					byMinion[id] = byMinion[id] || value == true
				}
				return err
			})
		}
	}
	c.must(group.Wait())

	answers := map[string]saltAnswer{}
	for name, byMinion := range hasAnswered {
		var answer saltAnswer
		for _, id := range slices.Sorted(maps.Keys(byMinion)) {
			if byMinion[id] {
				answer.reached = append(answer.reached, id)
			} else {
				answer.silent = append(answer.silent, id)
			}
		}
		answers[name] = answer
	}
	return answers
}

// pingUntilAnswered repeats a ping while the master expects a running minion that is too busy to answer in time.
func (c *comparison) pingUntilAnswered(master saltrig.Master, job *comparedJob) (returns map[string]any, err error) {
	err = rig.Await(c.ctx, "a ping of "+job.targets+" through "+master.Name, func() (err error) {
		returns, err = c.publish(master, job.saltOption, job.targets, "test.ping")
		for id, value := range returns {
			if value != true && id != c.off {
				return fmt.Errorf("%s: %v", id, value)
			}
		}
		return err
	})
	return returns, err
}

// publish runs the salt command, and returns each minion's result. If an expected minion is silent, its result is
// Salt's message.
func (c *comparison) publish(master saltrig.Master, args ...string) (returns map[string]any, err error) {
	args = append([]string{"-c", master.Conf, "--out=json"}, args...)
	cmd := exec.CommandContext(c.ctx, filepath.Join(c.salt.Bin, "salt"), args...)
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	exitErr := cmd.Run() // salt also fails if a minion is silent, or if none matches
	if strings.HasPrefix(stdout.String(), "No minions matched the target") {
		return nil, nil
	}

	// Salt prints one object for each minion, and Decode adds it to the map.
	for decoder := json.NewDecoder(strings.NewReader(stdout.String())); err == nil && decoder.More(); {
		err = decoder.Decode(&returns)
	}
	if err != nil || len(returns) == 0 {
		return nil, fmt.Errorf("salt %q: %v: %s%s", args, errors.Join(exitErr, err), &stdout, &stderr)
	}
	return returns, nil
}

// callUntil calls a function on the minions through master, until isDone accepts the result of each minion.
func (c *comparison) callUntil(
	master saltrig.Master, minions []string, isDone func(id string, result any) bool, function ...string,
) error {
	minions = slices.Clone(minions)
	return rig.Await(c.ctx, function[0]+" through "+master.Name, func() error {
		returns, err := c.publish(master, append([]string{"--list", strings.Join(minions, ",")}, function...)...)
		minions = slices.DeleteFunc(minions, func(id string) bool { return isDone(id, returns[id]) })
		if len(minions) > 0 {
			return errors.Join(err, fmt.Errorf("waiting for %v, got %v", minions, returns))
		}
		return nil
	})
}

// refresh makes the minions reload their grains and pillar through both masters, and waits until they have. A master
// caches both when it compiles a pillar. So its cache is current once the minion has a pillar with the new stamp.
func (c *comparison) refresh(minions ...string) {
	c.refreshes++
	c.writePillar()
	isTrue := func(_ string, result any) bool { return result == true }
	isCurrent := func(id string, stamp any) bool { return stamp == fmt.Sprintf("%s-%d", c.duty[id], c.refreshes) }
	c.onEachMaster(func(master saltrig.Master) error {
		if err := c.callUntil(master, minions, isTrue, "saltutil.refresh_grains"); err != nil {
			return err
		}
		return c.callUntil(master, minions, isCurrent, "pillar.get", "stamp")
	})
}

func (c *comparison) onEachMaster(do func(saltrig.Master) error) {
	var group errgroup.Group
	for _, master := range c.salt.Masters {
		group.Go(func() error { return do(master) })
	}
	c.must(group.Wait())
}

func (c *comparison) writePillar() {
	tiers, err := json.Marshal(c.tier)
	c.must(err)
	text := fmt.Sprintf("{%% set tiers = %s %%}\ntier: {{ tiers[grains.id] }}\nstamp: {{ grains.get('duty') }}-%d\n",
		tiers, c.refreshes)
	c.replaceFile(filepath.Join(c.salt.Dir, "pillar", "rig.sls"), text)
}

func (c *comparison) writeGrainsFile(id string) {
	c.replaceFile(filepath.Join(c.minion(id).Conf, "grains"), "duty: "+c.duty[id]+"\n")
}

// activateJobs writes the jobs, and waits until the cluster has their current targets.
func (c *comparison) activateJobs() {
	jobs := map[string]map[string]any{}
	for name, job := range c.jobs {
		jobs[name] = map[string]any{
			"targets": job.targets, "target_type": job.targetType, "command": c.loggingCommand(),
		}
	}
	c.writeJobs("compared", jobs)

	c.must(rig.Await(c.ctx, "the new targets", func() error {
		var active struct{ Targets []string }
		if err := c.cluster.Get(c.ctx, "/jobs/compound", &active); err != nil {
			return err
		}
		if strings.Join(active.Targets, " ") != c.jobs["compound"].targets {
			return fmt.Errorf("they are %q", active.Targets)
		}
		return nil
	}))
}

func (c *comparison) minion(id string) saltrig.Minion {
	return c.salt.Minions[slices.Index(c.salt.IDs(), id)]
}

func (c *comparison) pickMaster() saltrig.Master {
	return c.salt.Masters[c.random.IntN(len(c.salt.Masters))]
}

// pickExcept returns a random choice other than excluded.
func (c *comparison) pickExcept(choices []string, excluded string) string {
	choices = slices.DeleteFunc(slices.Clone(choices), func(choice string) bool { return choice == excluded })
	return choices[c.random.IntN(len(choices))]
}

// pickRunning returns a random machine that is switched on.
func (c *comparison) pickRunning() string { return c.pickExcept(c.salt.IDs(), c.off) }

// pickReached returns a random machine that ran the job in the previous step, or else any that is switched on.
func (c *comparison) pickReached(job string) string {
	if len(c.lastReached[job]) == 0 {
		return c.pickRunning()
	}
	return c.pickExcept(c.lastReached[job], c.off)
}

func (c *comparison) setUp() {
	c.logStep("start with the grains %v, the pillar %v and the nodegroup %q", c.duty, c.tier, c.nodegroup)
	c.setStandbyWrappers(false) // they would outlive the minion of a machine that is switched off
	c.replaceFile(filepath.Join(c.salt.States, "top.sls"), "base: {'*': [nop]}\n")
	c.replaceFile(filepath.Join(c.salt.States, "nop.sls"), "nothing: test.nop\n")
	c.defineNodegroup("pool", c.nodegroup, c.salt.Masters...)
	for id := range c.duty {
		c.writeGrainsFile(id)
	}
	c.refresh(c.salt.IDs()...)
	c.activateJobs()
}

func (c *comparison) setGrain() {
	id, master := c.pickRunning(), c.pickMaster()
	c.duty[id] = otherRole[c.duty[id]]
	c.logStep("grains.setval duty %s on %s, through %s", c.duty[id], id, master.Name)
	c.runSaltCommand(c.ctx, master, "salt", "--timeout=60", id, "grains.setval", "duty", c.duty[id])
	c.refresh(id)
}

func (c *comparison) editGrainsFile() {
	id := c.pickRunning()
	c.duty[id] = otherRole[c.duty[id]]
	c.logStep("write duty: %s into the grains file of %s", c.duty[id], id)
	c.writeGrainsFile(id)
	c.refresh(id)
}

func (c *comparison) editPillar() {
	id := c.pickRunning()
	c.tier[id] = otherRole[c.tier[id]]
	c.logStep("write tier: %s into the pillar of %s", c.tier[id], id)
	c.refresh(id)
}

// editPillarAndApplyStates refreshes too, because a highstate updates only one master's copy, and not the minion's.
func (c *comparison) editPillarAndApplyStates() {
	id, master := c.pickRunning(), c.pickMaster()
	c.tier[id] = otherRole[c.tier[id]]
	c.logStep("write tier: %s into the pillar of %s, and run a highstate through %s", c.tier[id], id, master.Name)
	c.writePillar()
	c.runSaltCommand(c.ctx, master, "salt", "--timeout=60", id, "state.apply")
	c.refresh(id)
}

func (c *comparison) redefineNodegroup() {
	c.nodegroup = c.pickExcept(nodegroupDefinitions, c.nodegroup)
	c.logStep("redefine the nodegroup as %q on both masters", c.nodegroup)
	c.defineNodegroup("pool", c.nodegroup, c.salt.Masters...)
}

func (c *comparison) editTargets() {
	job := c.jobs["compound"]
	job.targets = c.pickExcept(compoundTargets, job.targets)
	c.logStep("change the compound job's targets to %q", job.targets)
	c.activateJobs()
}

func (c *comparison) excludeMachine() {
	job := c.jobs["compound"]
	job.targets = fmt.Sprintf("( %s ) and not %s", job.targets, c.pickReached("compound"))
	c.logStep("change the compound job's targets to %q", job.targets)
	c.activateJobs()
}

// clearCache compares the jobs while one master's cache is empty, and then lets the minions refill it.
func (c *comparison) clearCache() {
	c.play(func() {
		master := c.pickMaster()
		c.logStep("clear the cache of %s", master.Name)
		c.runSaltCommand(c.ctx, master, "salt-run", "cache.clear_all", "*")
		c.clearedCache = master.Name
	})

	c.logStep("refresh all minions")
	c.refresh(c.salt.IDs()...)
	c.clearedCache = ""
}

// removeRolesAndSwitchOff runs no job between its two changes, so the machine is still part of the last runs.
func (c *comparison) removeRolesAndSwitchOff() {
	id := c.pickReached("grain")
	c.duty[id], c.tier[id] = "spare", "back"
	c.logStep("give %s duty: spare and tier: back, and switch it off", id)
	c.writeGrainsFile(id)
	c.refresh(id)
	c.switchOff(id)
}

func (c *comparison) excludeAndRetire() {
	id, job := c.pickReached("compound"), c.jobs["compound"]
	job.targets = fmt.Sprintf("( %s ) and not %s", job.targets, id)
	c.logStep("switch %s off, delete its key, and change the compound job's targets to %q", id, job.targets)
	c.switchOff(id)
	c.activateJobs()
	for _, master := range c.salt.Masters {
		c.runSaltCommand(c.ctx, master, "salt-key", "--yes", "--delete", id)
	}
	c.isKeyDeleted = true
}

func (c *comparison) switchOff(id string) {
	c.must(c.salt.Kill(c.minion(id).Name))
	c.off = id
}

func (c *comparison) switchOn() {
	id := c.off
	c.logStep("switch %s on, with an accepted key", id)
	c.must(c.salt.Start(c.minion(id).Name))
	if c.isKeyDeleted {
		for _, master := range c.salt.Masters {
			c.must(rig.Await(c.ctx, "a pending key on "+master.Name, func() error {
				_, err := os.Stat(filepath.Join(master.PKI, "minions_pre", id))
				return err
			}))
			c.runSaltCommand(c.ctx, master, "salt-key", "--yes", "--accept", id)
		}
	}
	c.off, c.isKeyDeleted = "", false
	c.refresh(id)
}
