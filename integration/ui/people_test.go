//go:build system

package ui

import (
	"strings"
	"testing"
)

// TestWithTheMouse does everything that people do, and sees the effect on the page.
func TestWithTheMouse(t *testing.T) {
	c := nodes(t)
	p := openBrowser(t).tab(t, look{width: 1440})
	p.open(address(c.Nodes[0], "/ui/jobs/patient"))
	p.click("[popovertarget=start]")
	p.click("#start [value=some]")
	p.write("#machines", "m2 m3")
	p.write("#start [name=note]", "trying <b>it")
	p.click("#start .primary")
	p.says("h1", "Running on 2 machines")
	p.says("main", "“trying <b>it”")
	p.says("#out", "begun")
	p.click("[popovertarget=kill]")
	p.click("#kill .danger")
	p.says("h1", "Killed by")

	p.open(address(c.Nodes[1], "/ui/jobs/fine"))
	p.click("[popovertarget=pause]")
	p.write("#pause [name=reason]", "a release")
	p.click("#pause .primary")
	p.says("main", "a release")
	p.click("[popovertarget=resume]")
	p.click("#resume .primary")
	p.says("main", "Next start")

	p.open(address(c.Nodes[2], "/ui/maintenance"))
	p.write("#begin [name=name]", "db")
	p.click("#begin [value=group]")
	p.says("#covers", "will be skipped")
	p.click("#begin .primary")
	p.says("h1", "Group db is in maintenance until")
	p.click("#now button")
	p.click("[popover]:popover-open .primary")
	p.says("h1", "Everything starts as planned")

	p.open(address(c.Nodes[0], "/ui/jobs/broken"))
	p.click("[popovertarget=known]")
	p.write("#known [name=remark]", "a disk is ordered")
	p.click("#known .primary")
	p.says("main", "a disk is ordered")
	p.open(address(c.Nodes[1], "/ui/"))
	p.says("#old", "1 known")
	p.clean()
}

// TestAskingWhileItRuns opens the question whether to start a job that runs: it can be answered as soon as the run has ended, and what was typed stays.
func TestAskingWhileItRuns(t *testing.T) {
	c := nodes(t)
	p := openBrowser(t).tab(t, look{width: 1440})
	run := start(t, c.Nodes[1], "patient")
	p.open(address(c.Nodes[0], "/ui/jobs/patient"))
	p.says("main", "running")
	p.click("[popovertarget=start]")
	p.write("#start [name=note]", "once more")
	p.says("#start", "It can start again when that run has ended")
	p.point("#start .primary")
	kill(t, c.Nodes[1], run)
	p.click("#start .primary")
	p.says("h1", "Running on 3 machines")
	p.says("main", "“once more”")
	p.click("[popovertarget=kill]")
	p.click("#kill .danger")
	p.says("h1", "Killed by")
	p.clean()
}

// TestWhatFollowsAFailure looks at a run that is tried again, and at who was told of another, and sends a test.
func TestWhatFollowsAFailure(t *testing.T) {
	c := nodes(t)
	p := openBrowser(t).tab(t, look{width: 390, dark: true})
	run := start(t, c.Nodes[0], "tried")
	p.open(address(c.Nodes[1], "/ui/runs/"+run))
	p.says("h1", "It failed on its only machine")
	p.says("h2", "1 of 1 machine is ok so far")
	p.click("#attempts tr:nth-child(2) a")
	p.says("h1", "Ok on its only machine")
	p.says("#attempts tr[aria-current]", "2nd")
	p.click(".crumb a + a")
	p.says("main", "Tried twice")
	p.says("#words", "http://127.0.0.1:9/… is called")
	if strings.Contains(eval[string](p, "document.documentElement.innerHTML"), "secret") {
		t.Error("the page tells the heartbeat's whole address")
	}

	p.open(address(c.Nodes[2], "/ui/cluster"))
	p.says("main", "Not all notifications arrive")
	p.click("main a[href='/ui/notifications']")
	p.says("h1", "1 of 2 channels is failing")
	p.says("#c-chat", "answers 502: the chat <b>is away")
	p.says("#told", "Waiting for chat")
	p.reach("#c-ops button")
	p.keys("\r")
	p.says("#c-ops #tested", "n3 sent it")
	p.reach("#c-chat button")
	p.keys("\r")
	p.says("#c-chat #tested", "could not send")
	p.clean()
}

// TestWithTheKeyboard starts and kills a run, and pauses a job, without a mouse.
func TestWithTheKeyboard(t *testing.T) {
	c := nodes(t)
	p := openBrowser(t).tab(t, look{width: 1440})
	p.open(address(c.Nodes[0], "/ui/"))
	p.until("keys work", "!document.getElementById('keys').hidden")
	p.keys("gj")
	p.says("h1", "7 jobs")
	p.until("keys work", "!document.getElementById('keys').hidden")
	p.keys("/")
	p.keys("patient")
	p.until("one row is left", "document.querySelectorAll('#jobs tbody tr:not(.gr):not([hidden])').length === 1")
	p.reach("#jobs td a")
	p.keys("\r")
	p.says("h1", "patient")
	p.reach("[popovertarget=start]")
	p.keys("\r")
	p.reach("#start .primary")
	p.keys("\r")
	p.says("h1", "Running on 3 machines")
	p.reach("[popovertarget=kill]")
	p.keys("\r")
	p.until("the safe answer has the focus", "document.activeElement.textContent === 'Let it run'")
	p.keys("\x1b")
	p.until("Escape closes it", "!document.querySelector(':popover-open')")
	p.keys("\r")
	p.reach("#kill .danger")
	p.keys("\r")
	p.says("h1", "Killed by")
	p.reach(".crumb a + a")
	p.keys("\r")
	p.reach("[popovertarget=pause]")
	p.keys("\r")
	p.reach("#pause .primary")
	p.keys("\r")
	p.says("main", "paused until")
	p.clean()
}
