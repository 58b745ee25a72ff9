//go:build system

package production

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// cachedData returns the paths of a minion's grains and pillar in a master's cache, for old and new versions of Salt.
func cachedData(minion string) string {
	return fmt.Sprintf("/var/cache/salt/master/{minions/%[1]s,grains/%[1]s.p,pillar/%[1]s.p}", minion)
}

// refreshCaches makes minions send their grains to all masters.
func (r *rig) refreshCaches(names ...string) {
	r.runOnEach(masters, "salt -t 30 -L "+strings.Join(names, ",")+" pillar.items")
}

func loseCache(r *rig) {
	defer r.refreshCaches(minions...)

	r.run(r.leader(), "rm -rf "+cachedData("*"))
	r.checkManualStart("dump", "db-1", "db-2")

	// Only db-1 returns to the caches. If db-2 were dropped, "dump" would succeed.
	r.runOnEach(masters, "rm -rf "+cachedData("*"))
	r.refreshCaches("db-1")
	r.checkManualStart("dump", "db-1", "db-2")
	r.checkTicks(resolveAhead + tickInterval)
}

func changeRole(r *rig) {
	setDuty := func(minion, duty string) {
		r.run("salt-1", "salt -t 30 "+minion+" grains.setval duty "+duty)
		for _, master := range masters {
			r.runUntilOK(master, "salt "+minion+" match.grain duty:"+duty+" | grep True")
		}
	}
	setDuty("web-1", "primary")
	defer r.deployJobs("role", `
billing:
  schedule: '*/3 * * * * *'
  targets: 'duty:primary'
  target_type: grain
  command: record
  allow_overlap: 'i know what i am doing!'
`)()
	deployed := time.Now().Add(time.Second)
	r.checkScheduledStarts("billing", tickInterval, deployed, deployed.Add(3*tickInterval), "web-1")
	r.run("salt-2", "tar -cf old-grains.tar --ignore-failed-read "+cachedData("web-1"))

	// salt-2 keeps the old grains, as a master does that the minion has left.
	setDuty("web-1", "replica")
	demoted := time.Now()
	r.run("salt-2", "tar -xmf old-grains.tar -C /")
	setDuty("web-2", "primary")

	resolved := time.Now().Add(resolveAhead)
	r.checkScheduledStarts("billing", tickInterval, resolved, resolved.Add(2*tickInterval), "web-2")
	wrong := slices.DeleteFunc(r.executionsOf("billing"), func(e execution) bool {
		return e.machine != "web-1" || r.dueTime(e).Before(demoted)
	})
	if len(wrong) > 0 {
		r.Errorf("web-1 lost its role at %d, but still ran %v", demoted.Unix(), wrong)
	}
}

func retireMinion(r *rig) {
	defer r.deployJobs("retirement", `
archive: {schedule: never, targets: 'web-*', command: record}
report: {after: archive, targets: web-1, command: record}
`)()
	defer r.beginOutage("web-2")()
	r.killHost("web-2")
	defer func() {
		r.acceptKey("web-2")
		r.reviveMinion("web-2")
	}()
	r.checkManualStart("archive", "web-1")
	r.waitForFailureMessage("archive", "web-2")
	r.checkNoRecovery("archive", "web-2", "report")

	r.runOnEach(masters, "salt-key -y -d web-2")
	out, _ := r.try("salt-1", "spctl start archive --failed --follow 2>&1") // it has no machine to run on
	r.logStep("%s", out)

	r.waitFor("report, which only web-2 held back", func() bool { return len(r.executionsOf("report")) > 0 })
	r.waitFor("a message that web-2 has left archive", func() bool {
		return slices.ContainsFunc(r.chatChanges("archive"), func(c change) bool {
			return c.Over && strings.Contains(c.Title+c.Reason, "web-2")
		})
	})
	if got := r.executionsOf("archive"); len(got) != 1 {
		r.Errorf("archive ran as %v, want only its first run on web-1", got)
	}
}

// acceptKey makes all masters accept a minion's key.
func (r *rig) acceptKey(minion string) {
	key := strings.Join(r.readLines(minion, "/etc/salt/pki/minion/minion.pub"), "\n") + "\n"
	for _, master := range masters {
		r.writeFile(master, "/etc/salt/pki/master/minions/"+minion, key)
	}
}

// reviveMinion boots a minion's host, and waits until it runs jobs again.
func (r *rig) reviveMinion(minion string) {
	r.bootHost(minion)
	r.waitForSalt(masters, minions...)
	before := len(r.readLines(minion, "/var/log/executions"))
	r.waitFor(minion+" to get jobs again",
		func() bool { return len(r.readLines(minion, "/var/log/executions")) > before })
}
