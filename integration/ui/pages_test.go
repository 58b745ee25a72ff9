//go:build system

package ui

import (
	"cmp"
	"fmt"
	"os"
	"testing"

	"github.com/syscollective/saltpeter/integration/rig"
)

// overflowJS evaluates to the number of pixels by which a page is wider than its window.
const overflowJS = "document.documentElement.scrollWidth - document.documentElement.clientWidth"

// pageHeadlines maps the path of every page to the expected start of its headline.
func pageHeadlines(run string) map[string]string {
	return map[string]string{
		"/ui/":            "",
		"/ui/jobs":        "12 jobs",
		"/ui/jobs/broken": "broken",
		"/ui/jobs/tried":  "tried",
		"/ui/jobs/%3Cscript%3Ealert(1)%3C%2Fscript%3E%20&%20%22co%22": "<script>alert(1)</script> & \"co\"",
		"/ui/runs/" + run: "patient is running on",
		"/ui/jobs/exec":   "One-off commands",
		"/ui/resources":   "No resources",
		"/ui/timeline":    "In the last 24 hours",
		"/ui/tonight":     "",
		"/ui/maintenance?name=m*&for=tomorrow+06:00": "Nothing is paused or in maintenance",
		"/ui/runs":          "",
		"/ui/runs?q=begun":  "",
		"/ui/activity":      "Who did what",
		"/ui/goto?q=b":      "Go to",
		"/ui/machines":      "",
		"/ui/maintenance":   "Nothing is paused or in maintenance",
		"/ui/notifications": "",
		"/ui/cluster":       "Unhealthy", // once the channel "chat" has failed for a minute
		"/ui/login":         "You are",

		"/ui/?group=web":                  "",
		"/ui/machines?machine=m1":         "m1 ",
		"/ui/failing?do=start&job=broken": "Start jobs again",
	}
}

// outputAndChartPages runs some jobs, and maps the path of each output or chart view to an element that it must have.
func outputAndChartPages(t *testing.T, cluster *rig.Cluster) map[string]string {
	t.Helper()
	verbose, rollout := "/ui/runs/"+finishRun(t, cluster, "verbose").ID, "/ui/runs/"+finishRun(t, cluster, "rolling").ID
	return map[string]string{
		verbose + "?machine=m1&find=bad+checksum": "#hit",
		rollout:                   "#lanes svg a",
		rollout + "/output":       "section pre",
		"/ui/machines?machine=m2": "#problems",
		"/ui/timeline":            "#lanes svg a",
		"/ui/tonight":             "#lanes svg a",
	}
}

// Every page must load with the expected headline and without browser errors.
func TestEveryPageLoads(t *testing.T) {
	cluster := sharedCluster(t)
	b := sharedBrowser(t)
	run := startRun(t, cluster.Nodes[1], "patient")
	defer killRun(t, cluster.Nodes[1], run)
	page := b.newTab(t, displayMode{width: 1440})
	for path, headline := range pageHeadlines(run) {
		t.Run(path, func(t *testing.T) {
			page.t = t
			page.navigate(nodeURL(cluster.Nodes[0], path))
			// A page may be a second out of date and still show state from the previous test, so wait for it to update.
			page.waitFor("the headline "+headline,
				fmt.Sprintf(
					"document.querySelector('h1')?.textContent && "+
						"document.querySelector('h1').textContent.startsWith(%q)", headline))
			page.assertNoErrors()
		})
	}
}

// Every page must fit the viewport and pass the accessibility checks. The test covers wide and narrow screens, light
// and dark mode, and JavaScript on and off.
func TestPagesFitAndAreAccessible(t *testing.T) {
	axe, err := os.ReadFile("node_modules/axe-core/axe.min.js")
	if err != nil {
		t.Fatalf("%v: make test-ui installs it", err)
	}
	cluster := sharedCluster(t)
	b := sharedBrowser(t)
	run := startRun(t, cluster.Nodes[0], "patient")
	defer killRun(t, cluster.Nodes[0], run)
	required := outputAndChartPages(t, cluster)
	for path := range pageHeadlines(run) {
		required[path] = cmp.Or(required[path], "h1")
	}
	for _, mode := range []displayMode{
		{width: 1440},
		{width: 390},
		{width: 1440, noScript: true},
		{width: 390, noScript: true},
	} {
		t.Run(mode.String(), func(t *testing.T) {
			page := b.newTab(t, mode)
			for path, selector := range required {
				page.navigate(nodeURL(cluster.Nodes[0], path))
				page.waitFor(selector+" on "+path, fmt.Sprintf("document.querySelector(%q)", selector))
				if overflow := eval[int](page, overflowJS); overflow > 0 {
					t.Errorf("%s is %d pixels too wide", path, overflow)
				}
				if mode.noScript { // axe-core needs JavaScript
					continue
				}
				eval[bool](page, string(axe)+"; true")
				if found := axeViolations(page, "undefined"); found != "" {
					t.Errorf("%s has accessibility violations: %s", path, found)
				}
				page.setDarkMode(true) // changes only colors
				if found := axeViolations(page, "['color-contrast', 'link-in-text-block']"); found != "" {
					t.Errorf("%s has accessibility violations in dark mode: %s", path, found)
				}
				page.setDarkMode(false)
				page.assertNoErrors()
			}
		})
	}
}

// axeViolations opens all collapsed sections and popovers, runs the axe-core accessibility checker, and returns its
// findings as text. rulesJS is a JavaScript expression for the rules to check, or "undefined" for all rules.
func axeViolations(page *tab, rulesJS string) string {
	page.t.Helper()
	return eval[string](page, `(async () => {
		for (const d of document.querySelectorAll('details')) d.open = true;
		for (const b of document.querySelectorAll('[popover]')) { b.popover = null; b.style.display = 'block'; }
		const { violations } = await axe.run(document, { resultTypes: ['violations'], runOnly: `+rulesJS+` });
		return violations.map((v) => v.id + ': ' + v.help + '\n' + `+
		`v.nodes.map((n) => '  ' + n.html.slice(0, 200) + ' ' + (n.any[0]?.message ?? ''))`+
		`.slice(0, 5).join('\n')).join('\n');
	})()`)
}

// An hour that the user expands on the Tonight page must go into the address, which Back returns to.
func TestExpandedHourIsInAddress(t *testing.T) {
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	page.navigate(nodeURL(cluster.Nodes[0], "/ui/tonight"))
	page.waitFor("the script runs", "!document.getElementById('keys').hidden")
	// The cluster has too few jobs for collapsed hours, so add one where a refresh leaves it alone.
	eval[bool](page, `!document.body.insertAdjacentHTML('beforeend',
		'<details data-hour="2026-12-24T02:00:00Z"><summary>02:00</summary></details>')`)
	page.click("[data-hour] summary")
	page.waitFor("the hour", "new URL(location.href).searchParams.get('hour') === '2026-12-24T02:00:00Z'")
	page.click("[data-hour] summary")
	page.waitFor("no hour", "location.search === ''")
}

// The tabs of the navigation must fit in one row, and include Overview and Cluster.
func TestNavigationFitsOneRow(t *testing.T) {
	const rowsJS = `new Set([...document.querySelectorAll('.top > nav > *')]
		.filter((e) => e.checkVisibility()).map((e) => e.offsetTop)).size`
	cluster := sharedCluster(t)
	for _, width := range []int64{390, 800, 1024, 1280} {
		page := sharedBrowser(t).newTab(t, displayMode{width: width})

		page.navigate(nodeURL(cluster.Nodes[0], "/ui/jobs"))

		page.waitFor("the Overview tab", `document.querySelector('nav > a[href="/ui/"]').checkVisibility()`)
		page.waitFor("the Cluster tab", `document.querySelector('nav > a[href="/ui/cluster"]').checkVisibility()`)
		if rows := eval[int](page, rowsJS); rows != 1 {
			t.Errorf("at %d pixels, the tabs take %d rows, want 1", width, rows)
		}
	}
}
