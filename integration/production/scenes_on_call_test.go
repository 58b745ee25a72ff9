//go:build system

package production

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// pages returns the alerts from Saltpeter about a job that were new to the pager, and how many of them still fire.
func (r *rig) pages(job string) (pages []alert, firing int) {
	isFiring := map[string]bool{}
	for _, a := range slices.DeleteFunc(r.pagerAlerts(job), alert.isFromPrometheus) {
		labels := fmt.Sprint(a.Labels)
		if a.Status == "firing" && !isFiring[labels] {
			pages = append(pages, a)
		}
		isFiring[labels] = a.Status == "firing"
	}
	maps.DeleteFunc(isFiring, func(_ string, fires bool) bool { return !fires })
	return pages, len(isFiring)
}

// speedUpAlertmanager shortens the time in which Alertmanager collects alerts. It returns a function that undoes that.
func (r *rig) speedUpAlertmanager() (undo func()) {
	const file, reload = "/etc/prometheus/alertmanager.yml", "; systemctl reload prometheus-alertmanager"
	r.run("monitor", `sed -i.slow -E 's/(group_wait|group_interval): .*/\1: 2s/' `+file+reload)
	return func() { r.run("monitor", "mv "+file+".slow "+file+reload) }
}

func pageForEachNewProblem(r *rig) {
	deploy := func(command string) (remove func()) {
		return r.deployJobs("on-call", "sync: {schedule: '*/5 * * * * *', targets: '*', command: '"+command+"'}\n")
	}
	expectPage := func(number int, text string) {
		// A hang takes twice as long as the runs that have waited for the dead minion.
		r.pollUntil(time.Now().Add(2*maxWait), func() bool {
			pages, _ := r.pages("sync")
			return len(pages) >= number
		})
		pages, firing := r.pages("sync")
		if len(pages) != number || firing > 2 || !strings.Contains(pages[number-1].Annotations["summary"], text) {
			r.Fatalf("the pages are %+v, and %d fire; want %d, the last with %q", pages, firing, number, text)
		}
	}
	defer r.speedUpAlertmanager()()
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
	for _, a := range slices.DeleteFunc(r.pagerAlerts("sync"), alert.isFromPrometheus) {
		if a.Status != "firing" && a.Labels["news"] == "" {
			r.Errorf("the job's own alert has ended too early: %+v", a)
		}
	}

	deploy("true")
	revive()
	r.run("db-1", "rm /run/hang")
	r.waitFor("all alerts to end", func() bool {
		_, firing := r.pages("sync")
		return firing == 0
	})
	expectPage(3, "still running on db-1")
}
