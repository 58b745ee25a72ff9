//go:build system

package production

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// The jobs of this scene run "systemctl reboot", which only ends the container that they run in.

const jobsBesidePatchNight = `
every-minute: {schedule: '* * * * *', targets: '*', command: record}
patched: {after: [patch-nodes, patch-db], targets: db-1, command: record}
stays-down:
  schedule: never
  targets: 'web-*'
  command: record
  batch_size: 1
  retry: {times: 1, delay: 0s}
  reboot: {command: systemctl reboot, timeout: 25s}
stopped:
  schedule: never
  targets: 'db-*'
  command: record; until rm /run/go-on; do sleep 1; done
  batch_size: 1
  reboot: {command: systemctl reboot}
breaks:
  schedule: never
  targets: 'db-*'
  function: test.ping
  batch_size: 1
  reboot: {command: systemctl reboot, check: 'false', timeout: 25s}
`

// holdAptLocks takes each of apt's locks for a while, as unattended-upgrades does.
const holdAptLocks = `systemd-run python3 -c 'import fcntl, time
locks = [open(path, "w") for path in ("/var/lib/apt/lists/lock", "/var/lib/dpkg/lock-frontend")]
for lock in locks: fcntl.lockf(lock, fcntl.LOCK_EX)
for lock in locks: time.sleep(12); lock.close()'`

// stopRolloutWithMaintenance begins a maintenance during the first command, and then changes the leader.
func (r *rig) stopRolloutWithMaintenance() {
	r.run("salt-1", "spctl start stopped")
	r.waitFor("the first command", func() bool { return len(r.executionsOf("stopped")) > 0 })
	first := r.executionsOf("stopped")[0]

	r.run("salt-1", "spctl maintenance on --job stopped --for 1h; spctl cluster transfer-leader")
	r.run(first.machine, "touch /run/go-on")

	r.runUntilOK("salt-1", "spctl runs stopped --state failed -o name | grep .")
	r.run(first.machine, "test ! -e /run/go-on; systemctl is-system-running")
	if ran := r.executionsOf("stopped"); len(ran) != 1 {
		r.Errorf("the stopped job ran as %v, want one machine", ran)
	}
}

// rebootWatcher boots the hosts that shut down, as their firmware would.
type rebootWatcher struct {
	*rig
	shutdowns []string
	staysDown string // the prefix of the hosts that don't boot
}

func (r *rig) hasShutDown(host string) bool {
	pid, err := os.ReadFile(filepath.Join(r.dir, host+".pid"))
	r.must(err)
	_, err = os.Stat("/proc/" + string(pid) + "/root")
	return err != nil
}

func roleOf(host string) string { return strings.Split(host, "-")[0] }

// watchUntil checks that no host goes down before the others of its role are fully up.
func (w *rebootWatcher) watchUntil(description string, isDone func() bool) {
	w.Helper()
	hasEnded := w.pollUntil(time.Now().Add(8*maxWait), func() bool {
		for _, host := range without(minions, w.dead...) {
			if !w.hasShutDown(host) {
				continue
			}
			for _, other := range without(minions, host) {
				if roleOf(other) == roleOf(host) {
					w.run(other, "systemctl is-system-running")
				}
			}
			w.shutdowns = append(w.shutdowns, host)
			w.killHost(host)
		}
		for _, host := range w.dead {
			if roleOf(host) != w.staysDown && w.canBoot(host) {
				w.bootHost(host)
			}
		}
		return isDone()
	})
	if !hasEnded {
		w.Fatalf("timed out waiting for %s; these hosts have shut down: %v", description, w.shutdowns)
	}
}

// readPatchNightJobs returns the manual's jobs, without their schedules.
func (r *rig) readPatchNightJobs() (jobs string) {
	sections := r.readSections("rollouts.md")
	i := slices.IndexFunc(sections, func(s section) bool { return s.title == "Patch night" })
	for _, block := range sections[i].blocks {
		jobs += strings.TrimPrefix(block, "yaml")
	}
	return strings.ReplaceAll(jobs, "'0 3 * * sat'", "never")
}

func (r *rig) countMessages(jobs ...string) (count int) {
	for _, job := range jobs {
		count += len(r.chatChanges(job)) + len(r.pagerAlerts(job))
	}
	return count
}

func patchAndRebootEveryHost(r *rig) {
	withRPM := []string{"db-1", "db-2"}
	r.runOnEach(withRPM, "offer-update rpm")
	r.runOnEach(without(minions, withRPM...), "offer-update deb")
	defer r.deployJobs("patch-night", r.readPatchNightJobs()+jobsBesidePatchNight)()
	defer r.beginOutage(machines...)()
	defer func() {
		for _, host := range slices.Clone(r.dead) {
			r.bootHost(host)
		}
		r.waitForSalt(masters, minions...)
	}()
	quietJobs := []string{"every-minute", "patch-first", "patch-rest", "patch-nodes", "patch-db"}

	expectPages := r.watchPages()
	r.stopRolloutWithMaintenance()

	r.runOnEach([]string{"web-1", "web-2"}, holdAptLocks)
	w := &rebootWatcher{rig: r}
	r.run("salt-1", "spctl start -y patch-first; spctl start -y patch-db")
	w.watchUntil("the end of patch night", func() bool {
		return len(r.executionsOf("patched"))+r.countMessages(quietJobs...) > 0
	})
	if !slices.Equal(slices.Sorted(slices.Values(w.shutdowns)), slices.Sorted(slices.Values(minions))) {
		r.Fatalf("these hosts have shut down: %v; want each once", w.shutdowns)
	}
	r.runOnEach(withRPM, "rpm -q linux-firmware-2")
	r.runOnEach(without(minions, withRPM...), "dpkg -s sample | grep -x 'Version: 2'")

	expectPages()

	r.checkFailedRebootsStopRollouts()
	expectPages("breaks", "stays-down")
	if len(r.executionsOf("every-minute")) == 0 {
		r.Error("the other job has never run")
	}
	for _, job := range quietJobs {
		if r.countMessages(job) > 0 {
			r.Errorf("messages about %s: %+v %+v", job, r.chatChanges(job), r.pagerAlerts(job))
		}
	}
}

func (r *rig) checkFailedRebootsStopRollouts() {
	w := &rebootWatcher{rig: r, staysDown: "web"}
	r.run("salt-1", "spctl start -y stays-down; spctl start -y breaks")
	w.watchUntil("both messages", func() bool {
		return len(r.chatChanges("stays-down")) > 0 && len(r.chatChanges("breaks")) > 0
	})
	r.waitForDelivery()

	for job, reason := range map[string]string{"stays-down": "did not come back", "breaks": "did not pass its check"} {
		if got := r.chatChanges(job); len(got) != 1 || !strings.Contains(got[0].Reason, reason) {
			r.Errorf("messages about %s: %+v; want one with %q", job, got, reason)
		}
	}
	if ran := r.executionsOf("stays-down"); len(w.shutdowns) != 2 || len(ran) != 1 {
		r.Errorf("%v have shut down, and the executions are %v; want one machine of each job", w.shutdowns, ran)
	}
}
