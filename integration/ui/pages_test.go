//go:build system

package ui

import (
	"fmt"
	"os"
	"testing"
)

// pages are all pages of a cluster, with what their headline begins with.
func pages(run string) map[string]string {
	return map[string]string{
		"/ui/":            "",
		"/ui/jobs":        "7 jobs",
		"/ui/jobs/broken": "broken",
		"/ui/jobs/tried":  "tried",
		"/ui/jobs/%3Cscript%3Ealert(1)%3C%2Fscript%3E%20&%20%22co%22": "<script>alert(1)</script> & \"co\"",
		"/ui/runs/" + run: "Running on",
		"/ui/jobs/exec":   "Single commands",
		"/ui/resources":   "No resources",
		"/ui/timeline":    "In the last 24 hours",
		"/ui/tonight":     "",
		"/ui/maintenance?name=m*&for=tomorrow+06:00": "Everything starts as planned",
		"/ui/runs":          "",
		"/ui/runs?q=begun":  "",
		"/ui/activity":      "Who did what",
		"/ui/goto?q=b":      "Go to",
		"/ui/machines":      "",
		"/ui/maintenance":   "Everything starts as planned",
		"/ui/notifications": "",
		"/ui/cluster":       "Healthy",
		"/ui/login":         "You are",

		"/ui/?group=web":                  "",
		"/ui/machines?machine=m1":         "",
		"/ui/failing?do=start&job=broken": "Start jobs again",
	}
}

// TestEachPage looks at every page once: it is there, live, and the browser has nothing to complain of.
func TestEachPage(t *testing.T) {
	c := nodes(t)
	b := openBrowser(t)
	run := start(t, c.Nodes[1], "patient")
	defer kill(t, c.Nodes[1], run)
	p := b.tab(t, look{width: 1440})
	for path, headline := range pages(run) {
		t.Run(path, func(t *testing.T) {
			p.t = t
			p.open(address(c.Nodes[0], path))
			// A page may be a second old: what another test has undone just before goes by itself.
			p.until("the headline "+headline, fmt.Sprintf("document.querySelector('h1')?.textContent && document.querySelector('h1').textContent.startsWith(%q)", headline))
			p.clean()
		})
	}
}

// TestLooks looks at every page wide and narrow, light and dark, with and without script: everybody can read it, and it fits.
func TestLooks(t *testing.T) {
	axe, err := os.ReadFile("node_modules/axe-core/axe.min.js")
	if err != nil {
		t.Fatalf("%v: make test-ui installs it", err)
	}
	c := nodes(t)
	b := openBrowser(t)
	run := start(t, c.Nodes[0], "patient")
	defer kill(t, c.Nodes[0], run)
	for _, l := range []look{{width: 1440}, {width: 1440, dark: true}, {width: 390}, {width: 390, dark: true}, {width: 1440, noScript: true}, {width: 390, noScript: true}} {
		t.Run(l.String(), func(t *testing.T) {
			p := b.tab(t, l)
			for path := range pages(run) {
				p.open(address(c.Nodes[0], path))
				p.until("its headline", "document.querySelector('h1')")
				if over := eval[int](p, "document.documentElement.scrollWidth - document.documentElement.clientWidth"); over > 0 {
					t.Errorf("%s is %d pixels too wide", path, over)
				}
				if l.noScript { // then axe-core does not run either
					continue
				}
				if found := violations(p, string(axe)); found != "" {
					t.Errorf("%s: %s", path, found)
				}
				p.clean()
			}
		})
	}
}

// violations has axe-core look at the page, with everything that can be opened open.
func violations(p *tab, axe string) string {
	p.t.Helper()
	return eval[string](p, `(async () => {
		for (const d of document.querySelectorAll('details')) d.open = true;
		for (const b of document.querySelectorAll('[popover]')) { b.popover = null; b.style.display = 'block'; }
		`+axe+`;
		const { violations } = await axe.run(document, { resultTypes: ['violations'] });
		return violations.map((v) => v.id + ': ' + v.help + '\n' + v.nodes.map((n) => '  ' + n.html.slice(0, 200) + ' ' + (n.any[0]?.message ?? '')).slice(0, 5).join('\n')).join('\n');
	})()`)
}
