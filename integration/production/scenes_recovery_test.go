//go:build system

package production

import (
	"fmt"
	"regexp"
	"strings"
	"time"
)

// cutNodeLinks adds or deletes rules on salt-1 that keep its node from the other nodes. Salt and wrappers get through.
const cutNodeLinks = `for to in 10.0.1.12 10.0.1.13; do
  for side in sport dport; do ip rule %s to $to $side 8890-8891 blackhole; done
done`

// recoverAndBootLostHosts recovers salt-1. The other hosts boot again, first without a link to it, and then with one.
func recoverAndBootLostHosts(r *rig) {
	lost := []string{"salt-2", "salt-3"}
	due := time.Now().Add(serverBootTime + 45*time.Second)
	defer r.deployJobs("once", fmt.Sprintf(
		"once: {schedule: '%s *', targets: 'db-*', command: 'record; sleep 20', retry: {times: 2, delay: 1s}}",
		due.UTC().Format("5 4 15 2 1")))()
	r.checkTicks(0)
	defer r.beginOutage(machines...)()
	for _, host := range lost {
		r.killHost(host)
	}
	r.follow(recoveryPage, "Lost majority")
	r.follow(recoveryPage, "After a restore")

	r.run("salt-1", fmt.Sprintf(cutNodeLinks, "add"))
	for _, host := range lost {
		r.bootHost(host)
	}
	r.waitFor("the long job", func() bool { return len(r.executionsOf("once")) > 0 })
	r.run("salt-1", fmt.Sprintf(cutNodeLinks, "del"))
	for _, host := range masters {
		r.runUntilOK(host, "spctl cluster health | grep 'fail.*both clusters'")
	}
	isDeclined := func() bool {
		const script = "for run in $(spctl runs once -o name); do spctl runs machines $run -o json; done"
		return strings.Contains(r.run("salt-1", script)+r.run("salt-2", script), "as a second cluster")
	}
	wasDeclined := r.pollUntil(due.Add(2*maxWait), isDeclined)
	if ran := r.executionsOf("once"); len(ran) != 2 || !wasDeclined {
		r.Errorf("the long job ran as %v, want once on each machine; a second start was declined: %t", ran, wasDeclined)
	}

	for _, host := range lost {
		r.killHost(host)
	}
	for _, host := range lost {
		r.bootHost(host)
	}
	for _, host := range lost {
		r.runUntilOK(host, "spctl cluster health | grep 'recovered without it'")
	}
	r.runOnEach(lost, "systemctl stop saltpeter; rm -r /var/{lib,log}/saltpeter; systemctl start saltpeter")
	r.run("salt-1", "spctl cluster wait --voters 3")
	r.waitForSalt(masters, minions...)
}

// removeNodeWithoutReplacement removes the dead node salt-3, whose replacement has a wrong key at first. The alert
// after an hour is left to TestShrunkClusterIsReportedAfterAnHour.
func removeNodeWithoutReplacement(r *rig) {
	expectPages := r.watchPages()
	r.run("salt-3", `systemctl stop saltpeter; rm -r /var/{lib,log}/saltpeter
		cp -p /etc/saltpeter.key good.key; spctl keygen > /etc/saltpeter.key`)
	r.runUntilOK("salt-1", "spctl cluster remove salt-3")
	r.run("salt-3", "systemctl start saltpeter")
	defer func() {
		r.run("salt-3", "mv good.key /etc/saltpeter.key; systemctl restart saltpeter")
		r.run("salt-1", "spctl cluster wait --voters 3")
		r.runUntilOK("salt-1", "spctl cluster health > health; ! grep shrunk health")
	}()

	r.waitForAlert("alertname=SaltpeterNodeDown")
	expectPages()
	r.run("salt-1", "spctl cluster status | grep -w HEALTHY; spctl cluster wait")
	r.run("salt-2", "spctl cluster health | grep 'warn.*shrunk to 2 voters'")
	r.run("monitor", "amtool config routes test --config.file /etc/prometheus/alertmanager.yml "+
		"--verify.receivers pager alertname=SaltpeterTooFewVoters")

	condition := regexp.MustCompile(`if: (spctl cluster wait)(.*)`).FindStringSubmatch(r.readPatchNightJobs())
	r.run("salt-1", fmt.Sprintf("touch /run/reboot-required; trap 'rm /run/reboot-required' EXIT\n"+
		"code=0; (%s --timeout 5s%s) || code=$?; test $code = 2", condition[1], condition[2]))
}

// restoreWhileOldClusterRuns restores a backup into a new cluster on salt-3, while the other two nodes keep running.
func restoreWhileOldClusterRuns(r *rig) {
	const paths = "/var/lib/saltpeter /var/log/saltpeter /etc/saltpeter-node.yaml"
	r.run("salt-3", `spctl snapshot save --force drill.backup; systemctl stop saltpeter
		for path in `+paths+`; do mv $path $path.kept; done
		grep -v ^join /etc/saltpeter-node.yaml.kept > /etc/saltpeter-node.yaml
		echo 'advertise: 10.0.1.13' >> /etc/saltpeter-node.yaml; systemctl start saltpeter`)
	defer func() {
		r.run("salt-3", `systemctl stop saltpeter
			for path in `+paths+`; do rm -r $path; mv $path.kept $path; done
			systemctl start saltpeter; spctl cluster wait --voters 3`)
	}()
	r.run("salt-3", "spctl cluster wait; spctl snapshot restore --foreign -y drill.backup")
	isDeclined := func() bool {
		const script = "for run in $(spctl runs tick --limit 5 -o name); do spctl runs machines $run -o json; done"
		return strings.Contains(r.run("salt-1", script)+r.run("salt-3", script), "as a second cluster")
	}

	r.checkTicks(2 * tickInterval)
	if isDeclined() {
		r.Error("a drill under maintenance has cost a start")
	}

	r.run("salt-3", "spctl maintenance off --all")
	if !r.pollUntil(time.Now().Add(maxWait), isDeclined) {
		r.Error("no machine has declined a start of the second cluster")
	}
	r.checkTicks(3 * tickInterval) // checkWorkload then finds any command that ran twice
}

// growFromQuickstart follows the quickstart on salt-1, and then the production page.
func growFromQuickstart(r *rig) {
	r.checkWorkload()
	r.removeDeployment()
	for _, s := range r.readSections("quickstart.md") {
		if len(s.blocks) > 0 {
			r.follow("quickstart.md", s.title)
		}
	}
	if jobs := r.run("salt-1", "spctl jobs -o name"); jobs != "" {
		r.Errorf("the quickstart leaves these jobs: %s", jobs)
	}
	firstRun := r.run("salt-1", "spctl runs hello -o name | tail -n 1")

	r.followProductionPage()

	r.run("salt-3", "spctl logs "+firstRun+" -m web-1 | grep 'hello from web-1'")
	r.startWorkload()
}
