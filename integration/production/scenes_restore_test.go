//go:build system

package production

import (
	"strconv"
	"strings"
)

// lastRelease is the commit that the upgrade begins at.
const lastRelease = "d080422"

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
	r.follow(productionPage, "Restore a backup")
}

func restoreNightlyBackup(r *rig) {
	removeJob := r.deployJobs("saved", "saved: {schedule: never, targets: web-1, command: record}")
	r.run("salt-3", `spctl start saltpeter-backup --follow
		scp "$(ls -t /var/backups/saltpeter/*.backup | head -n 1)" ci:saltpeter.backup`)
	removeJob()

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

	r.follow(upgradePage, "Upgrade")

	r.checkVersion(newVersion)
	r.run("db-1", "touch /run/upgraded")
	r.waitFor("the long command to succeed", func() bool { return len(r.executionsOf("after-long")) > 0 })
	r.follow(productionPage, deploySection)
	checkOutput()
	r.checkWorkload()

	endOutage := r.beginOutage(machines...)
	r.follow(upgradePage, "Go back")
	endOutage()

	r.checkVersion(oldVersion)
	checkOutput()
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
