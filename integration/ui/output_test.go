//go:build system

package ui

import (
	"fmt"
	"slices"
	"testing"
)

// numberedLinesJS evaluates to the lines of output, each after its number and a colon.
const numberedLinesJS = `(() => {
	const out = document.getElementById('out').cloneNode(true);
	for (const a of out.querySelectorAll('a[data-n]')) a.replaceWith(a.dataset.n + ':');
	return out.textContent.split('\n').filter(Boolean);
})()`

// hitIsVisibleJS is true if the marked line is inside the viewport, and nothing covers or clips it.
const hitIsVisibleJS = `(() => {
	const hit = document.getElementById('hit');
	const { left, top, bottom } = hit.getClientRects()[0];
	return [top + 1, bottom - 1].every((y) => hit.contains(document.elementFromPoint(left + 4, y)));
})()`

// waitForHit waits until the user can see the marked line, which must have the given number and text.
func (p *tab) waitForHit(number int, text string) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf("a mark on line %d, %q", number, text), fmt.Sprintf(
		"document.getElementById('hit').previousSibling.dataset.n === '%d' && "+
			"document.getElementById('hit').textContent.trimEnd() === %q", number, text))
	p.waitForScript()
	p.waitFor("the marked line to be in view", hitIsVisibleJS)
}

// searchFromOverview types text into the overview's search field, and clicks the hit in a run.
func (p *tab) searchFromOverview(overviewURL, text, run string) {
	p.t.Helper()
	p.open(overviewURL)
	p.typeInto("main [role=search] [name=q]", text+"\r")
	p.waitForText("main mark", text)
	p.click(fmt.Sprintf("main a[href*='%s'][href*='find=']", run))
}

// The hits are thousands of lines from each other, and from both ends of the output.
func TestSearchLandsOnItsLine(t *testing.T) {
	cluster := sharedCluster(t)
	run := finishRun(t, cluster, "verbose")
	for _, mode := range []displayMode{{width: 1440}, {width: 390}} {
		t.Run(mode.String(), func(t *testing.T) {
			page := sharedBrowser(t).newTab(t, mode)
			page.searchFromOverview(nodeURL(cluster.Nodes[0], "/ui/"), "bad checksum", run.ID)
			page.waitForHit(1200, "copied file 1200: bad checksum")
			page.waitForText("#out", "copied file 1199\ncopied file 1200: bad checksum\ncopied file 1201\n")

			page.click("#next-hit")
			page.waitForHit(4000, "copied file 4000: bad checksum")
			page.waitForText("#panel [role=status]", "No later line has it")
			page.assertNoErrors()
		})
	}
}

func TestFindInRunWithKeyboard(t *testing.T) {
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	page.open(nodeURL(cluster.Nodes[0], "/ui/runs/"+finishRun(t, cluster, "verbose").ID))
	page.pressKeys("/BAD CHECKSUM\r")
	page.waitForHit(1200, "copied file 1200: bad checksum")
	page.waitForFocus("#next-hit")
	page.pressKeys("\r")
	page.waitForHit(4000, "copied file 4000: bad checksum")

	page.pressKeys("⇤")
	page.waitForFocus("[name=line]")
	page.pressKeys("17\r")
	page.waitForHit(17, "copied file 17")
	page.assertNoErrors()
}

func TestLinkToLineLandsOnIt(t *testing.T) {
	cluster := sharedCluster(t)
	run := finishRun(t, cluster, "verbose")
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	page.open(nodeURL(cluster.Nodes[0], "/ui/runs/"+run.ID+"?machine=m1&line=3000"))
	page.waitForHit(3000, "copied file 3000")
	page.click("#out a[data-n='3003']")
	page.waitForHit(3003, "copied file 3003")

	colleague := sharedBrowser(t).newTab(t, displayMode{width: 390})
	colleague.open(eval[string](page, "location.href"))
	colleague.waitForHit(3003, "copied file 3003")
	page.assertNoErrors()
}

func TestLineNumbersContinueInLiveOutput(t *testing.T) {
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	run := startRun(t, cluster.Nodes[0], "counting")
	defer killRun(t, cluster.Nodes[0], run)
	page.open(nodeURL(cluster.Nodes[0], "/ui/runs/"+run))
	page.waitForText("#out", "line 20\n")
	// Load the page again, so that the first numbers come with the page and the others with the stream.
	page.open(nodeURL(cluster.Nodes[0], "/ui/runs/"+run))

	releaseRun(t, cluster, run)

	page.waitForText("#out", "line 500\n")
	for i, line := range eval[[]string](page, numberedLinesJS) {
		if want := fmt.Sprintf("%d:line %[1]d", i+1); line != want {
			t.Fatalf("got the numbered line %q, want %q", line, want)
		}
	}
	page.click("#out a[data-n='498']")
	page.waitForHit(498, "line 498")
	page.assertNoErrors()
}

func TestEqualOutputsAppearOnce(t *testing.T) {
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	page.open(nodeURL(cluster.Nodes[0], "/ui/runs/"+finishRun(t, cluster, "rolling").ID))
	page.click("main a[href$='/output']")
	page.waitForText("h1", "2 different results on 3 machines")
	page.waitForScript()

	got := eval[[]string](page, `[...document.querySelectorAll('main section')]
		.map((s) => s.querySelector('h2 a').textContent + ': ' + s.querySelector('pre').textContent).sort()`)
	if want := []string{"m1 and m3: up to date\n", "m2: rebuilt the <b>index\n"}; !slices.Equal(got, want) {
		t.Errorf("got the outputs %q, want %q", got, want)
	}
	page.click("main pre a[href*='machine=m2']")
	page.waitForHit(1, "rebuilt the <b>index")
	page.assertNoErrors()
}

func TestMarkedOutputStaysText(t *testing.T) {
	const text = `<img src=x> &amp; "co" </mark></pre>`
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	page.searchFromOverview(nodeURL(cluster.Nodes[0], "/ui/"), text, finishRun(t, cluster, "verbose").ID)
	page.waitForHit(2500, "copied file 2500: "+text)
	page.waitForText("#out", text+"\ncopied file 2501\n")
	page.waitForText("#panel [role=status]", text)
	if eval[bool](page, "!!document.querySelector('main img')") {
		t.Error("the text became an element")
	}
	page.assertNoErrors()
}
