//go:build system

package production

import (
	"fmt"
	"time"
)

// A waiting wrapper needs no master. These jobs go through Salt for every start.
const jobsThroughSalt = `
launched:
  schedule: '*/10 * * * * *'
  splay: 1s
  targets: 'G@role:web or G@role:db'
  target_type: compound
  command: record
  allow_overlap: 'i know what i am doing!'
direct: {schedule: never, targets: '[dw]*', command: record, use_wrapper: false, timeout: 20s}
`

const launchInterval = 10 * time.Second

func killHostWithMinionsOnAllMasters(r *rig) {
	// The leader's own minion is known only to the master that dies with it. "audit" fails there.
	leader := r.leader()
	survivors := without(masters, leader)
	r.restartMinion(leader, "master: "+leader)
	r.runOnEach(survivors, "rm -rf /etc/salt/pki/master/minions/"+leader+" "+cachedData(leader))
	r.waitForSalt([]string{leader}, leader)
	r.writeFile(leader, "/etc/broken-audit", "")
	defer r.deployJobs("dead-host", jobsThroughSalt+`
audit: {schedule: never, targets: 'salt-*', command: record}
sign-off: {after: audit, targets: db-1, command: record}
`)()
	deployed := time.Now().Add(time.Second)
	r.checkManualStart("audit", masters...)
	r.waitForFailureMessage("audit", leader)

	expectPages := r.watchPages("audit")
	r.killHost(leader)
	defer func() {
		r.acceptKey(leader)
		r.writeFile(leader, sceneMinionConfig, "")
		r.bootMaster(leader)
		r.waitForSalt(masters, minions...)
	}()

	r.checkBalancerServes()
	r.checkManualStart("direct", machines...)
	r.checkManualStart("audit", survivors...)
	r.checkScheduledStarts("launched", launchInterval, deployed, time.Now().Add(launchInterval), machines...)
	r.checkWorkload()
	r.checkNoRecovery("audit", leader, "sign-off")
	r.waitForAlert("alertname=SaltpeterNodeDown")
	r.waitForAlert("alertname=SaltpeterCannotLoseANode")
	expectPages("SaltpeterNodeDoesNotAnswer")
}

func killHostWithFailoverMinions(r *rig) {
	// Two minions begin on the leader's master. Each of them fails over to a master that already has another minion.
	leader := r.leader()
	others := without(masters, leader)
	endOutage := r.beginOutage(machines...)
	for minion, order := range map[string][2]string{
		"web-1": {leader, others[0]}, "web-2": {others[0], others[1]},
		"db-2": {leader, others[1]}, "db-1": {others[1], others[0]},
	} {
		const config = "{master: [%s, %s], master_type: failover, master_alive_interval: 3, retry_dns: 0}"
		r.restartMinion(minion, fmt.Sprintf(config, order[0], order[1]))
	}
	defer func() {
		defer r.beginOutage(machines...)()
		for _, minion := range machines {
			r.restartMinion(minion, "")
		}
		r.waitForSalt(masters, minions...)
	}()
	r.waitForSalt([]string{leader}, "web-1", "db-2")
	r.waitForSalt(others[:1], "web-2")
	r.waitForSalt(others[1:], "db-1")
	endOutage()
	defer r.deployJobs("failover", jobsThroughSalt)()
	deployed := time.Now().Add(time.Second)
	r.checkManualStart("direct", machines...)
	r.checkScheduledStarts("launched", launchInterval, deployed, deployed.Add(launchInterval), machines...)

	endOutage = r.beginOutage("web-1", "db-2")
	r.killHost(leader)
	defer r.bootMaster(leader)
	r.waitForSalt(others[:1], "web-1")
	r.waitForSalt(others[1:], "db-2")
	endOutage()
	r.logStep("the minions have failed over")

	until := time.Now().Add(2 * launchInterval)
	r.checkBalancerServes()
	r.checkManualStart("direct", machines...)
	r.checkScheduledStarts("launched", launchInterval, deployed, until, machines...)
	r.checkWorkload()
}

const sceneMinionConfig = "/etc/salt/minion.d/scene.conf"

// restartMinion restarts a minion with settings that override those in testdata/minion.
func (r *rig) restartMinion(minion, config string) {
	r.writeFile(minion, sceneMinionConfig, config)
	r.run(minion, "systemctl restart salt-minion")
}

// bootMaster boots a master's host, whose node must return to the cluster without help.
func (r *rig) bootMaster(host string) {
	r.bootHost(host)
	r.runUntilOK(host, "spctl cluster status | grep '3 voters' && spctl cluster status")
}

// checkBalancerServes sends enough requests for the balancer to choose each node.
func (r *rig) checkBalancerServes() {
	r.Helper()
	r.run("ci", asAdmin+"for i in 1 2 3; do spctl jobs show hello; done")
}
