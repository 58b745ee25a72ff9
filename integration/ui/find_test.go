//go:build system

package ui

import "testing"

// TestFindingByTyping filters the jobs by a command that no row shows, and goes to a dialog with Ctrl-K.
func TestFindingByTyping(t *testing.T) {
	c := nodes(t)
	p := openBrowser(t).tab(t, look{width: 1440})
	const ready = "!document.getElementById('keys').hidden"
	p.open(address(c.Nodes[0], "/ui/"))
	p.until("keys work", ready)
	p.keys("/")
	p.until("the field has the focus", "location.pathname === '/ui/jobs' && document.activeElement.id === 'q'")
	p.keys("rmdir")
	p.until("one row is left", "location.search.includes('q=rmdir') && document.querySelectorAll('#jobs tbody tr:not(.gr)').length === 1")
	p.says("#jobs", "tried")

	eval[bool](p, "document.dispatchEvent(new KeyboardEvent('keydown', { key: 'k', ctrlKey: true }))")
	p.keys("start pati\r")
	p.says("h1", "patient")
	p.until("the dialog has the focus", "document.activeElement.closest('#start:popover-open')")
	p.clean()
}

// TestChoosingAMachineOnAPhone shows its output, which is below the list.
func TestChoosingAMachineOnAPhone(t *testing.T) {
	c := nodes(t)
	run := start(t, c.Nodes[0], "patient")
	defer kill(t, c.Nodes[0], run)
	p := openBrowser(t).tab(t, look{width: 390})
	p.open(address(c.Nodes[0], "/ui/runs/"+run))
	p.click("#machines a[href*='machine=m2']")
	p.says("#m", "m2")
	p.until("the output is in view", "scrollY > 0 && document.getElementById('out').getBoundingClientRect().top < innerHeight")
	p.clean()
}
