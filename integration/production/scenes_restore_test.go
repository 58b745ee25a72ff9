//go:build system

package production

import (
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/integration/released"
)

// lastRelease is the commit that the upgrade begins at.
var lastRelease = released.Commits[len(released.Commits)-1]

// The job prints output that can't be compressed much, and keeps a copy on the machine.
const noisyJob = `
noisy: {schedule: never, targets: '[dw]*', command: 'record; openssl rand -base64 500000 | tee /var/tmp/printed'}
`

// printNoise runs noisyJob. It returns a function that checks that the job's latest output is that of this run.
func (r *rig) printNoise() (check func()) {
	r.checkManualStart("noisy", machines...)
	printed := strings.Join(r.readLines("web-1", "/var/tmp/printed"), "\n")
	return func() {
		r.Helper()
		if got := r.run("salt-1", "spctl logs noisy -m web-1"); got != printed {
			r.Errorf("the output has %d bytes and begins with %.80q, want %d and %.80q",
				len(got), got, len(printed), printed)
		}
	}
}

// useBalancer changes to the balancer that a section of the page sets up, and sends every kind of traffic through it.
func useBalancer(r *rig, section string) {
	r.run("lb", "systemctl disable --now haproxy nginx")
	r.follow(productionPage, section)
	r.renewCertificate()
	r.checkPage(publicURL+"/ui/jobs", "saltpeter-backup")
	r.checkWrapperThroughBalancer()

	defer r.deployJobs("noisy", noisyJob)()
	checkOutput := r.printNoise()
	r.run("ci", asAdmin+"spctl snapshot save --with-output --force saltpeter.backup")
	if size, _ := strconv.Atoi(r.run("ci", "stat -c %s saltpeter.backup")); size <= 1<<20 {
		r.Fatalf("the backup has %d bytes, want over 1 MiB", size)
	}
	r.printNoise()

	r.restore()

	checkOutput()
}

// checkWrapperThroughBalancer runs a job on a machine whose firewall blocks the nodes. The job has a splay, so it gets
// a new wrapper.
func (r *rig) checkWrapperThroughBalancer() {
	defer r.deployJobs("remote",
		"remote: {schedule: never, splay: 1s, targets: web-1, command: record, saltpeter_server_host: 10.0.1.10}")()
	r.checkTicks(0)
	defer r.beginOutage("web-1")() // "tick" doesn't know the balancer
	r.run("web-1", "for i in 1 2 3; do ip rule add to 10.0.1.1$i dport 8889 prohibit; done")
	defer r.run("web-1", "for i in 1 2 3; do ip rule del to 10.0.1.1$i dport 8889 prohibit; done")

	r.checkManualStart("remote", "web-1")
}

// restore restores the file saltpeter.backup on ci. No job starts meanwhile, because a restore turns on maintenance.
func (r *rig) restore() {
	r.checkTicks(0)
	defer r.beginOutage(machines...)()
	block := asAdmin + r.blocksOf(recoveryPage, "Restore")[0]
	for range 2 {
		_, err := r.paste("ci", block)
		r.must(err)
	}
	r.run("ci", "truncate -s 100 saltpeter.backup")
	if _, err := r.paste("ci", block); err == nil {
		r.Error("a damaged backup was restored")
	}
	r.checkManualStart("dump") // the maintenance lasts
	r.follow(recoveryPage, "After a restore")
}

func restoreNightlyBackup(r *rig) {
	removeJob := r.deployJobs("saved", "saved: {schedule: never, targets: web-1, command: record}")
	r.run("salt-3", `spctl start saltpeter-backup --follow
		scp "$(ls -t /var/backups/saltpeter/*.backup | head -n 1)" ci:saltpeter.backup`)
	removeJob()
	defer r.checkUnchanged("salt-3", r.run("salt-3", "echo /var/backups/saltpeter/*"))()

	r.restore()

	r.checkManualStart("saved", "web-1")
	r.run("salt-1", "spctl start saltpeter-backup --follow")
	r.run("ci", asAdmin+"spctl config push -y fleet/jobs")
}

func upgradeAndGoBack(r *rig) {
	r.copyToMasters(r.buildPackage(lastRelease), "/root/old")
	newVersion := r.run("salt-1", "saltpeter --version")
	r.checkWorkload()
	r.removeDeployment()
	r.runOnEach(masters, "mkdir new; mv saltpeter_*.deb new/; cp old/* .")
	r.followProductionPage()
	r.startWorkload()
	oldVersion := r.run("salt-1", "saltpeter --version")
	r.deployJobs("upgrade", noisyJob+`
long: {schedule: never, targets: db-1, command: 'record; until [ -e /run/upgraded ]; do sleep 1; done'}
after-long: {after: long, targets: db-1, command: record}
`)
	checkOutput := r.printNoise()
	r.run("salt-1", "spctl start long")
	r.waitFor("the long command to start", func() bool { return len(r.executionsOf("long")) > 0 })

	r.failToUpgrade(oldVersion)
	r.follow(upgradePage, "Upgrade")
	defer r.checkUnchanged("salt-1", "old/state.backup /etc/saltpeter.key")()
	r.followInVain(upgradePage, "Upgrade") // the backups exist
	r.follow(upgradePage, "Update the wrappers")

	r.checkVersion(newVersion)
	r.run("db-1", "touch /run/upgraded")
	r.waitFor("the long command to succeed", func() bool { return len(r.executionsOf("after-long")) > 0 })
	r.follow(productionPage, deploySection)
	checkOutput()
	r.checkWorkload()

	r.runOnEach(masters, hideBackup)
	r.followInVain(upgradePage, "Go back")
	r.runOnEach(masters, returnBackup)
	r.checkVersion(newVersion)

	endOutage := r.beginOutage(machines...)
	r.failToRestoreWhileGoingBack()
	r.follow(upgradePage, "Go back")
	r.follow(upgradePage, "Update the wrappers")
	r.follow(productionPage, "4. Create tokens")
	r.run("salt-1", waitForThree)
	r.follow(recoveryPage, "After a restore")
	endOutage()

	r.checkVersion(oldVersion)
	checkOutput()
}

const (
	hideBackup   = "mv old/state.backup good.backup; head -c 1000 good.backup > old/state.backup"
	returnBackup = "mv good.backup old/state.backup"
)

// failToUpgrade begins the upgrade while a node is down, and then without the new package.
func (r *rig) failToUpgrade(oldVersion string) {
	r.run("salt-3", "systemctl stop saltpeter")
	r.followInVain(upgradePage, "Upgrade")
	r.run("salt-3", "systemctl start saltpeter; "+waitForThree)
	r.checkVersion(oldVersion)

	r.runOnEach(masters, "mv new away; "+waitForThree)
	r.followInVain(upgradePage, "Upgrade")
	r.runOnEach(masters, "mv away new; rm -f old/state.backup")
	r.checkVersion(oldVersion)
}

// failToRestoreWhileGoingBack damages the backup just before the last block. The empty cluster must then start nothing.
func (r *rig) failToRestoreWhileGoingBack() {
	blocks := r.blocksOf(upgradePage, "Go back")
	for i, block := range blocks {
		isLast := i == len(blocks)-1
		if isLast {
			r.run("salt-1", hideBackup)
		}
		if _, err := r.pasteOnItsHosts(block); (err != nil) != isLast {
			r.Fatalf("block %d of going back: %v", i+1, err)
		}
	}
	_, _ = r.tryToFollow(recoveryPage, "After a restore") // a careless person goes on
	r.run("salt-1", returnBackup)
	r.runUntilOK("salt-1", "spctl start saltpeter-backup 2>&1 | grep maintenance")
}

// removeDeployment undoes the page's steps, as far as is needed to follow it again, and clears the test's logs.
func (r *rig) removeDeployment() {
	r.runOnEach(masters, "dpkg --purge saltpeter; rm -rf setup /etc/saltpeter*")
	r.runOnEach(minions, "systemctl kill -s KILL 'sp_wrapper-*' || true; : > /var/log/executions")
	r.run("lb", "systemctl disable --now haproxy nginx")
	r.run("ci", "rm -r fleet")
	r.run("monitor", `systemctl stop prometheus prometheus-alertmanager
		rm -rf /var/lib/prometheus/*/* /var/log/received/*`)
}

func (r *rig) checkVersion(want string) {
	r.Helper()
	for _, host := range masters {
		if got := r.run(host, "/proc/$(systemctl show -P MainPID saltpeter)/exe --version"); got != want {
			r.Errorf("%s runs %s, want %s", host, got, want)
		}
	}
}
