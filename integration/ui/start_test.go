//go:build system

package ui

import (
	"fmt"
	"testing"
)

func TestStartDialogUsesTypedMachines(t *testing.T) {
	c := nodes(t)
	p := openBrowser(t).tab(t, look{width: 1280})
	buttonSays := func(text string) {
		t.Helper()
		const label = "document.querySelector('#start .primary').innerText.trim()"
		p.until("the button says "+text, fmt.Sprintf("%s === %q", label, text))
	}
	p.open(address(c.Nodes[0], "/ui/runs/"+start(t, c.Nodes[0], "uneven")))
	p.says("h1", "1 of 3 machines failed")
	p.open(address(c.Nodes[0], "/ui/jobs/uneven"))
	p.says("#start", "the machine that failed last time: m2")
	p.click("[popovertarget=start]")
	buttonSays("Start on 1 machine")
	p.click("#start [value=all]")
	buttonSays("Start on 3 machines")

	p.write("#machines", "m1, m3 m1")
	buttonSays("Start on 2 machines")
	p.click("#start [value=all]")
	p.click("#start .primary")
	p.says("#start [role=alert]", "“only these” is not chosen")

	p.click("#start [value=some]")
	p.click("#start .primary")
	p.says("h1", "Ok on both machines")
	p.open(address(c.Nodes[0], "/ui/jobs/uneven"))
	p.says("#start", "all its machines (3 last time)")
}
