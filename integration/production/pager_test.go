//go:build system

package production

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// pagerMessage is one notification from Alertmanager, about one group of alerts.
type pagerMessage struct {
	Status, GroupKey string
	Alerts           []alert
}

func (r *rig) pagerMessages() (messages []pagerMessage) {
	for _, line := range r.readLines("monitor", "/var/log/received/pager") {
		var message pagerMessage
		r.must(json.Unmarshal([]byte(line), &message))
		messages = append(messages, message)
	}
	return messages
}

// page is the first alert of an incident.
type page struct {
	alert
	isOpen bool
}

// subject returns the page's job, or else the name of its alert.
func (p *page) subject() string { return cmp.Or(p.Labels["job_name"], p.Labels["alertname"]) }

// pages counts as PagerDuty does: a group's key pages when it fires, and not again until it has been resolved.
func (r *rig) pages() (pages []*page) {
	byKey := map[string]*page{}
	for _, m := range r.pagerMessages() {
		isFiring := m.Status == "firing"
		if last := byKey[m.GroupKey]; last != nil && last.isOpen {
			last.isOpen = isFiring
		} else if isFiring {
			byKey[m.GroupKey] = &page{m.Alerts[0], true}
			pages = append(pages, byKey[m.GroupKey])
		}
	}
	return pages
}

func (r *rig) pagesAbout(subject string) []*page {
	return slices.DeleteFunc(r.pages(), func(p *page) bool { return p.subject() != subject })
}

// shortenAlertDelays makes a short outage raise all the alerts of a long one.
func (r *rig) shortenAlertDelays() {
	r.run("monitor", `cd /etc/prometheus
	sed -i -E 's/(group_wait|group_interval): .*/\1: 2s/' alertmanager.yml
	sed -i 's/for: 5m/for: 30s/' saltpeter.rules.yaml
	systemctl reload prometheus prometheus-alertmanager`)
}

// waitForAlert waits until Alertmanager has an alert with the given labels, whether or not that pages.
func (r *rig) waitForAlert(labels string) {
	r.Helper()
	r.runUntilOK("monitor", amtool+"query -o json "+labels+" | grep -w labels")
}

const (
	amtool = "amtool --alertmanager.url=http://localhost:9093 alert "
	marker = "Marker"
)

// flushPages waits until the alerts that Alertmanager has now have had their chance to page.
func (r *rig) flushPages() {
	before := len(r.pagesAbout(marker))
	r.run("monitor", fmt.Sprintf("%sadd %s name=%d", amtool, marker, time.Now().UnixNano()))
	r.waitFor("the marker's page", func() bool { return len(r.pagesAbout(marker)) > before })
}

// watchPages returns a function that checks the subjects of all pages from now on, apart from the ignored ones.
func (r *rig) watchPages(ignored ...string) (expect func(want ...string)) {
	r.waitForDelivery()
	r.flushPages()
	before := len(r.pages())
	subjects := func() (names []string) {
		for _, p := range r.pages()[before:] {
			names = append(names, p.subject())
		}
		slices.Sort(names)
		return without(without(names, marker), ignored...)
	}
	return func(want ...string) {
		r.Helper()
		r.pollUntil(time.Now().Add(2*maxWait), func() bool { return len(subjects()) >= len(want) })
		r.flushPages()
		if got := subjects(); !slices.Equal(got, want) {
			r.Errorf("the pages are about %v, want %v", got, want)
			for _, p := range r.pages()[before:] {
				r.Log(p.Labels, p.Annotations)
			}
		}
	}
}
