//go:build system

package production

import (
	"slices"
	"strings"
	"sync"
	"time"
)

func pageForEachNewProblem(r *rig) {
	deploy := func(command string) (remove func()) {
		return r.deployJobs("on-call", "sync: {schedule: '*/5 * * * * *', targets: '*', command: '"+command+"'}\n")
	}
	expectPage := func(number int, text string) {
		// A hang takes twice as long as the runs that have waited for the dead minion.
		r.pollUntil(time.Now().Add(2*maxWait), func() bool { return len(r.pagesAbout("sync")) >= number })
		pages := r.pagesAbout("sync")
		if last := len(pages) - 1; last != number-1 || !strings.Contains(pages[last].Annotations["summary"], text) {
			r.Fatalf("%d pages for %+v; want %d, the last with %q", len(pages), r.pagerAlerts("sync"), number, text)
		}
	}
	defer r.beginOutage("web-2")()
	r.killHost("web-2")
	revive := sync.OnceFunc(func() { r.reviveMinion("web-2") })
	defer revive()

	defer deploy("true")()
	expectPage(1, "web-2")

	deploy("false")
	expectPage(2, "db-1")

	r.run("db-1", "touch /run/hang")
	defer r.run("db-1", "rm -f /run/hang")
	deploy("while test -e /run/hang; do sleep 1; done; false")
	expectPage(3, "still running on db-1")
	for _, a := range r.pagerAlerts("sync") {
		if a.Status != "firing" && a.Labels["news"] == "" {
			r.Errorf("the job's own alert has ended too early: %+v", a)
		}
	}

	deploy("true")
	revive()
	r.run("db-1", "rm /run/hang")
	r.waitFor("all alerts to end", func() bool {
		return !slices.ContainsFunc(r.pagesAbout("sync"), func(p *page) bool { return p.isOpen })
	})
	expectPage(3, "still running on db-1")
}

func pageNobodyForSilencedJobs(r *rig) {
	defer r.deployJobs("silenced", `
quiet: {schedule: never, targets: db-1, command: 'false', notify: []}
noted: {schedule: never, targets: db-1, command: 'false'}
`)()
	expectPages := r.watchPages()
	r.run("salt-1", "spctl start quiet; spctl start noted")
	expectPages("noted")

	r.run("salt-1", "spctl jobs known noted; spctl start noted")

	r.waitForAlert("job_name=quiet severity=warning")
	r.waitForAlert("job_name=noted known=true")
	expectPages("noted")
}

func stopOneMaster(r *rig) {
	master := without(masters, r.leader())[0]
	expectPages := r.watchPages()
	defer r.waitForSalt(masters, minions...)
	defer r.run(master, "systemctl start salt-master")

	r.run(master, "systemctl stop salt-master")

	expectPages("SaltpeterUnhealthy")
}

func stopAllNodes(r *rig) {
	r.checkTicks(0)
	expectPages := r.watchPages()
	defer r.beginOutage(machines...)()
	defer r.run("salt-1", "spctl cluster wait")
	defer r.runOnEach(masters, "systemctl start saltpeter")

	r.runOnEach(masters, "systemctl stop saltpeter")

	r.waitForAlert("alertname=SaltpeterNodeDown")
	expectPages("SaltpeterNoLeader")
}
