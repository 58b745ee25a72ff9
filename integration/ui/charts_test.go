//go:build system

package ui

import (
	"fmt"
	"math"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// barOf returns the selector of the bar that leads to a run.
func barOf(run api.Run) string { return fmt.Sprintf("#lanes svg a[href$='%s']", run.ID) }

// extent is where a bar begins and ends, as shares of the chart's width.
type extent struct{ From, To float64 }

func (e extent) length() float64 { return e.To - e.From }

// measureBar returns the extent of a bar as the browser has laid it out.
func (p *tab) measureBar(selector string) extent {
	p.t.Helper()
	p.waitFor("the bar "+selector, fmt.Sprintf("document.querySelector(%q)", selector))
	return eval[extent](p, fmt.Sprintf(`(() => {
		const bar = document.querySelector(%q).getBoundingClientRect();
		const axis = document.querySelector('#lanes .rule > svg').getBoundingClientRect();
		return { From: (bar.left - axis.left) / axis.width, To: (bar.right - axis.left) / axis.width };
	})()`, selector))
}

// waitForBarName waits until the chart shows a bar's name that begins with prefix, inside the viewport.
func (p *tab) waitForBarName(prefix string) {
	p.t.Helper()
	p.waitFor("the name "+prefix, fmt.Sprintf(`(() => {
		const name = document.querySelector('.bar-name');
		const { left, right, top, bottom } = name.getBoundingClientRect();
		return name.checkVisibility() && name.textContent.startsWith(%q)
			&& left >= 0 && right <= innerWidth && top >= 0 && bottom <= innerHeight;
	})()`, prefix))
}

// A report runs twice, the first time beside a backup.
func TestTimelineShowsWhatRanBesideJob(t *testing.T) {
	cluster := sharedCluster(t)
	backupID := startRun(t, cluster.Nodes[0], "backup")
	first := finishRun(t, cluster, "report")
	releaseRun(t, cluster, backupID)
	backup := waitForEnd(t, cluster, backupID)
	second := finishRun(t, cluster, "report")
	from, to := backup.Claimed.Time().Truncate(time.Second), second.Ended.Time().Truncate(time.Second).Add(time.Second)
	periodURL := nodeURL(cluster.Nodes[0], "/ui/timeline?"+
		url.Values{"since": {from.Format(time.RFC3339)}, "until": {to.Format(time.RFC3339)}}.Encode())

	t.Run("mouse", func(t *testing.T) {
		page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
		page.open(nodeURL(cluster.Nodes[0], "/ui/"))
		page.click("nav > a[href='/ui/timeline']")
		page.waitForText("#lanes li > a", "report")
		page.waitForScript()
		// At the lower edge of the window, the name has no room under its bar.
		sendCommand(page, emulation.SetDeviceMetricsOverride,
			emulation.SetDeviceMetricsOverrideParams{Width: 1440, Height: 300, DeviceScaleFactor: 1})
		page.hover(barOf(backup))
		page.waitForBarName("backup, ")
		page.click(barOf(backup))
		page.waitForText("#id", backup.ID)
		page.assertNoErrors()
	})

	t.Run("lengths", func(t *testing.T) {
		for _, width := range []int64{1440, 390} {
			page := sharedBrowser(t).newTab(t, displayMode{width: width})
			page.open(periodURL)
			share := func(at api.Time) float64 { return at.Time().Sub(from).Seconds() / to.Sub(from).Seconds() }
			for _, run := range []api.Run{backup, first, second} {
				got, want := page.measureBar(barOf(run)), extent{share(run.Claimed), share(run.Ended)}
				if math.Abs(got.From-want.From) > 0.02 || math.Abs(got.To-want.To) > 0.02 {
					t.Errorf("at %d pixels, the bar of %s covers %.2f, want %.2f", width, run.ID, got, want)
				}
			}
		}
	})

	t.Run("keyboard", func(t *testing.T) {
		page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
		page.open(periodURL)
		page.tabTo(barOf(first))
		page.waitForBarName("report, ")
		page.hover("#lanes .rule text") // a pointer that is on no bar must leave the name alone
		page.waitForBarName("report, ")
		const nameLeftJS = "document.querySelector('.bar-name').getBoundingClientRect().left"
		firstLeft := eval[float64](page, nameLeftJS)
		page.pressKeys("→")
		page.waitForFocus(barOf(second))
		page.waitFor("the name to follow the focus", fmt.Sprintf("%s > %f", nameLeftJS, firstLeft+1))
		page.pressKeys("←")
		page.waitForFocus(barOf(first))
		page.pressKeys("\x1b")
		page.waitFor("Escape to hide the name", "!document.querySelector('.bar-name').checkVisibility()")
		page.pressKeys("→\r")
		page.waitForText("#id", second.ID)
		page.assertNoErrors()
	})
}

func TestMachinePageShowsWhatRunsNext(t *testing.T) {
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	page.open(nodeURL(cluster.Nodes[0], "/ui/"))
	page.click("nav > a[href='/ui/machines']")
	page.click("#m-m2 a")
	page.waitForText("h1", "m2 fails")
	page.waitForText("#problems", "No space left on device")
	page.waitFor("the daily job's time", `document.querySelector('#next tr:has(a[href$="/daily"]) time')
		.textContent.includes('11:00')`)

	jobs := eval[[]string](page, "[...document.querySelectorAll('#next tr:has(time) a')].map((a) => a.textContent)")
	if slices.Sort(jobs); !slices.Equal(jobs, []string{"broken", "daily", "fine"}) {
		t.Errorf("the jobs with a next start are %q, want broken, daily and fine", jobs)
	}
	starts := eval[[]int64](page, `[...document.querySelectorAll('#next tr')]
		.map((row) => Date.parse(row.querySelector('time')?.dateTime ?? '9999'))`)
	if !slices.IsSorted(starts) {
		t.Errorf("the rows have the starts %v, want the next one first", starts)
	}
	page.assertNoErrors()
}

func TestRolloutShowsWhichMachineHeldItUp(t *testing.T) {
	cluster := sharedCluster(t)
	var run api.Run
	await.True(t, "a rollout in which m2 is the slowest", func() bool { // a stall can delay another machine more
		run = finishRun(t, cluster, "rolling")
		return run.Ended.Time().Sub(run.Claimed.Time()) < 7*time.Second // m2 sleeps for four of them
	})
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	page.open(nodeURL(cluster.Nodes[0], "/ui/"))
	page.click("nav > a[href='/ui/runs']")
	page.click(fmt.Sprintf("#runs a[href*='%s']", run.ID))
	page.waitForText("#slowest", "m2")
	page.waitForScript()

	commandBar := func(machine string) string { return "#lanes svg a.ok[href$='machine=" + machine + "']" }
	machines := eval[[]string](page, "[...document.querySelectorAll('#lanes li > a')].map((a) => a.textContent)")
	if len(machines) != 3 {
		t.Fatalf("the chart has the rows %q, want one for each of 3 machines", machines)
	}
	var previous extent
	for _, machine := range machines {
		bar := page.measureBar(commandBar(machine))
		if bar.From < previous.To-0.01 {
			t.Errorf("the bar of %s covers %.2f, want it after the row above, %.2f", machine, bar, previous)
		}
		if machine != "m2" && bar.length() >= page.measureBar(commandBar("m2")).length() {
			t.Errorf("the bar of %s covers %.2f, want it shorter than that of m2", machine, bar)
		}
		previous = bar
	}

	page.hover(commandBar("m2"))
	page.waitForBarName("m2, ")
	page.click(commandBar("m2"))
	page.waitForText("#out", "rebuilt the <b>index")
	page.assertNoErrors()
}
