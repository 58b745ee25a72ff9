//go:build system

package ui

import (
	"bufio"
	"bytes"
	"flag"
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/model/zones"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// "make screenshots" sets these flags.
var (
	manualPictureDir = flag.String("manual-pictures", "", "keep the manual's pictures in this directory")
	pagePictureDir   = flag.String("page-pictures", "", "save a picture of every page of the demo in this directory")
)

// The size of the manual's pictures.
const (
	manualPictureWidth    = 1280
	maxManualPictureBytes = 150_000
)

// demo is a running "saltpeter demo".
type demo struct {
	t     *testing.T
	url   string
	zone  *time.Location
	setup string // the shell command that the demo prints for other terminals
}

// startDemo starts the demo, and waits until it has notified the failures of its first runs.
func startDemo(t *testing.T) *demo {
	t.Helper()
	binDir := t.TempDir()
	if _, err := rig.Build(binDir, ""); err != nil {
		t.Fatal(err)
	}
	subnet := vnet.ReserveLoopbackSubnet()
	d := &demo{t: t, url: "http://" + subnet + ".1:8888", zone: afternoonZone(t)}
	cmd := exec.Command(filepath.Join(binDir, "saltpeter"), "demo", "--net", subnet)
	cmd.Env = append(os.Environ(), "TZ="+d.zone.String())
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stop := func() { _ = cmd.Process.Signal(syscall.SIGTERM) }
	t.Cleanup(func() {
		stop()
		_, _ = io.Copy(io.Discard, out)
		_ = cmd.Wait() // integration/demo tests the shutdown
	})
	defer time.AfterFunc(await.Limit, stop).Stop()
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "  . ") {
			d.setup = lines.Text()
		}
		if strings.Contains(lines.Text(), "highstate failed") { // the slowest of the first runs
			return d
		}
	}
	t.Fatal("the demo ended or timed out before its first runs had failed")
	return nil
}

// afternoonZone returns a time zone in which it is now about 16:00, so that the pictures always show a whole night.
func afternoonZone(t *testing.T) *time.Location {
	var candidates []*time.Location
	for _, name := range []string{
		"Europe/London", "Europe/Helsinki", "Asia/Dubai", "Asia/Bangkok", "Asia/Tokyo", "Pacific/Auckland",
		"Pacific/Honolulu", "America/Los_Angeles", "America/Chicago", "America/Sao_Paulo",
	} {
		zone, err := zones.Load(name)
		if err != nil {
			t.Fatal(err)
		}
		candidates = append(candidates, zone)
	}
	hoursFromFour := func(zone *time.Location) int {
		hour := time.Now().In(zone).Hour()
		return max(hour-16, 16-hour)
	}
	return slices.MinFunc(candidates, func(a, b *time.Location) int { return hoursFromFour(a) - hoursFromFour(b) })
}

// run runs a command in a shell that is set up for the demo, and returns its output. It repeats the command while spctl
// finds no leader.
func (d *demo) run(command string) string {
	d.t.Helper()
	const exitNoLeader = 6
	var out []byte
	var err error
	await.True(d.t, command, func() bool {
		cmd := exec.Command("sh", "-c", d.setup+"\n"+command)
		out, err = cmd.CombinedOutput()
		return cmd.ProcessState.ExitCode() != exitNoLeader && !bytes.Contains(out, []byte("the node's local view"))
	})
	if err != nil {
		d.t.Fatalf("%s: %v: %s", command, err, out)
	}
	return strings.TrimSpace(string(out))
}

// runPath returns the path of the page of the job's newest run in the given state.
func (d *demo) runPath(job, state string) string {
	d.t.Helper()
	id, _, _ := strings.Cut(d.run(fmt.Sprintf("spctl runs %s --state %s -o name -q", job, state)), "\n")
	return "/ui/runs/" + id
}

// newTab opens a tab in the demo's time zone.
func (d *demo) newTab(t *testing.T, mode displayMode) *tab {
	t.Helper()
	page := sharedBrowser(t).newTab(t, mode)
	sendCommand(page, emulation.SetTimezoneOverride,
		emulation.SetTimezoneOverrideParams{TimezoneID: d.zone.String()})
	return page
}

// open loads a page of the demo, and waits until it shows the browser's time zone.
func (d *demo) open(page *tab, path string) {
	page.t.Helper()
	page.navigate(d.url + path)
	page.waitForText(".clock", time.Now().In(d.zone).Format("MST"))
}

func takePicture(page *tab, screenshot chromedp.Action[[]byte]) []byte {
	page.t.Helper()
	picture, err := chromedp.Run(page.ctx, screenshot)
	if err != nil {
		page.t.Fatalf("take a screenshot: %v", err)
	}
	return picture
}

func savePicture(t *testing.T, dir, name string, picture []byte) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name+".png"), picture, 0o644); err != nil {
		t.Fatal(err)
	}
}

// reduceColors returns a PNG picture with at most 256 colors, which makes the file much smaller. Of similar colors it
// keeps only the most frequent, which leaves room for rare ones.
func reduceColors(t *testing.T, picture []byte) []byte {
	t.Helper()
	full, err := png.Decode(bytes.NewReader(picture))
	if err != nil {
		t.Fatal(err)
	}
	bounds := full.Bounds()
	counts := map[color.Color]int{}
	for y := range bounds.Dy() {
		for x := range bounds.Dx() {
			counts[full.At(x, y)]++
		}
	}
	colors := slices.SortedFunc(maps.Keys(counts), func(a, b color.Color) int { return counts[b] - counts[a] })
	var palette color.Palette
	seen := map[[3]uint32]bool{}
	for _, c := range colors {
		r, g, b, _ := c.RGBA()
		if similar := [3]uint32{r >> 11, g >> 11, b >> 11}; !seen[similar] && len(palette) < 256 {
			seen[similar] = true
			palette = append(palette, c)
		}
	}
	reduced := image.NewPaletted(bounds, palette)
	draw.Draw(reduced, bounds, full, image.Point{}, draw.Src)
	var out bytes.Buffer
	if err := (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&out, reduced); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func TestDemo(t *testing.T) {
	d := startDemo(t)
	sharedBrowser(t)
	t.Run("ManualPictures", func(t *testing.T) { takeManualPictures(t, d) })
	if *pagePictureDir != "" {
		t.Run("PagePictures", func(t *testing.T) { takePagePictures(t, d) })
	}
	t.Run("FirstScreen", func(t *testing.T) { checkFirstScreen(t, d) })
	t.Run("WaitingRunFits", func(t *testing.T) { checkWaitingRunFits(t, d) })
	t.Run("Failover", func(t *testing.T) { checkPageShowsFailover(t, d) })
	t.Run("ListsFit", func(t *testing.T) { checkListsFit(t, d) })
}

func takeManualPictures(t *testing.T, d *demo) {
	dir := *manualPictureDir
	if dir == "" {
		dir = t.TempDir()
	}
	page := d.newTab(t, displayMode{width: manualPictureWidth})
	d.open(page, "/ui/")
	d.run("spctl start deploy-shop VERSION=4.19.0") // for the overview to show a rollout in progress
	for _, picture := range []struct {
		name, path string
		height     int64
		shows      []string
	}{
		{"run", d.runPath("backup-orders", "failed"), 700, []string{"db-02", "No space left on device"}},
		{"night", "/ui/timeline?show=night", 900, []string{"backup-warehouse", "rebuild-search-index"}},
		{"tonight", "/ui/tonight", 900, []string{"backup-storage", "update-synonyms"}},
		{"overview", "/ui/", 1090, []string{"db-02", "backup-orders", "can lose 1 of 3 nodes"}},
	} {
		sendCommand(page, emulation.SetDeviceMetricsOverride, emulation.SetDeviceMetricsOverrideParams{
			Width: manualPictureWidth, Height: picture.height, DeviceScaleFactor: 1,
		})
		d.open(page, picture.path)
		for _, text := range picture.shows {
			page.waitForText("main", text)
		}
		page.waitFor("no warning",
			"!document.querySelector('#notice, #health, #pages .state') && document.querySelector('#cut').hidden")
		small := reduceColors(t, takePicture(page, chromedp.CaptureScreenshot()))
		savePicture(t, dir, picture.name, small)
		if len(small) > maxManualPictureBytes {
			t.Errorf("%s.png has %d bytes, want at most %d", picture.name, len(small), maxManualPictureBytes)
		}
	}
	page.assertNoErrors()
}

// takePagePictures saves every page in full, wide and narrow, light and dark.
func takePagePictures(t *testing.T, d *demo) {
	if err := os.MkdirAll(*pagePictureDir, 0o755); err != nil {
		t.Fatal(err)
	}
	paths := map[string]string{
		"overview":       "/ui/",
		"job-failing":    "/ui/jobs/backup-orders",
		"job-slower":     "/ui/jobs/rebuild-search-index",
		"job-parameters": "/ui/jobs/deploy-shop",
		"job-retry":      "/ui/jobs/fetch-exchange-rates",
		"job-chain":      "/ui/jobs/load-warehouse",
		"run-failed":     d.runPath("backup-orders", "failed"),
		"run-rollout":    d.runPath("deploy-shop", "failed"),
		"run-states":     d.runPath("highstate", "failed"),
		"run-running":    d.runPath("migrate-uploads", "running"),
		"run-reboots":    d.runPath("patch-rest", "ok"),
		"run-hit":        d.runPath("vacuum-orders", "ok") + "?find=warning",
		"run-all-output": d.runPath("backup-orders", "failed") + "/output",
		"night":          "/ui/timeline?show=night",
		"machine":        "/ui/machines?machine=db-02",
		"commands":       "/ui/jobs/exec",
		"goto":           "/ui/goto?q=backup",
	}
	for _, name := range []string{
		"jobs", "runs", "timeline", "tonight", "machines", "maintenance", "activity", "resources", "notifications",
		"cluster",
	} {
		paths[name] = "/ui/" + name
	}
	for _, mode := range []displayMode{
		{width: 1440}, {width: 1440, dark: true}, {width: 390}, {width: 390, dark: true},
	} {
		t.Run(mode.String(), func(t *testing.T) {
			page := d.newTab(t, mode)
			for name, path := range paths {
				d.open(page, path)
				const lossless = 100
				picture := takePicture(page, chromedp.FullScreenshot(lossless))
				savePicture(t, *pagePictureDir, name+"-"+mode.String(), picture)
			}
			page.assertNoErrors()
		})
	}
}

// checkFirstScreen checks that the main facts of jobs and runs are visible without scrolling, and that the cluster's
// history has room for its text.
func checkFirstScreen(t *testing.T, d *demo) {
	for _, screen := range []struct{ width, height int64 }{{1280, 700}, {390, 660}} { // without the browser's bars
		page := d.newTab(t, displayMode{width: screen.width})
		for path, facts := range map[string][]string{
			"/ui/jobs/backup-orders":           {"hourly at :20", "db-*", "dump-database orders"},
			"/ui/jobs/load-warehouse":          {"after export-orders", "Targets", "Command"},
			d.runPath("deploy-shop", "failed"): {"install-release", "User", "VERSION="},
		} {
			d.open(page, path)

			for _, fact := range facts {
				page.waitForText("#facts", fact)
			}
			bottom := eval[float64](page, "document.querySelector('#facts').getBoundingClientRect().bottom")
			if bottom > float64(screen.height) {
				t.Errorf("the facts of %s end at %.0f pixels, below a screen of %v", path, bottom, screen)
			}
		}

		d.open(page, "/ui/cluster")

		width := eval[int64](page, "document.querySelector('#history td.wide').offsetWidth")
		if width < screen.width/2 {
			t.Errorf("the changes in the history get %d of %d pixels, want at least half", width, screen.width)
		}
	}
}

// checkWaitingRunFits checks that the text about a run's resource doesn't make the overview too wide.
func checkWaitingRunFits(t *testing.T, d *demo) {
	for _, width := range []int64{390, manualPictureWidth} {
		page := d.newTab(t, displayMode{width: width})
		d.open(page, "/ui/")
		page.waitUntil("a run that waits for object-store", func() bool {
			d.run("spctl start resize-images || true") // refused while it runs
			return page.isTrue(hasTextJS("#running", "object-store"))
		})
		if overflow := eval[int](page, overflowJS); overflow > 0 {
			t.Errorf("the overview is %d pixels too wide for %d", overflow, width)
		}
	}
}

// checkListsFit checks that the actions in job rows and the notes on maintenance don't make their pages too wide.
func checkListsFit(t *testing.T, d *demo) {
	page := d.newTab(t, displayMode{width: 1440})
	d.open(page, "/ui/maintenance?name=*&for=2d")
	page.click("#begin .primary")
	page.waitForText("h1", "is in maintenance")
	for _, width := range []int64{390, 800, 1100, 1440} {
		page := d.newTab(t, displayMode{width: width})
		for path, text := range map[string]string{
			"/ui/": "runs nowhere", "/ui/tonight": "runs nowhere", "/ui/jobs": "Pause …",
		} {
			d.open(page, path)
			page.waitForText("main", text)
			if overflow := eval[int](page, overflowJS); overflow > 0 {
				t.Errorf("%s is %d pixels too wide for %d", path, overflow, width)
			}
		}
		d.open(page, "/ui/jobs")
		if overflow := eval[int](page, fillJobRowJS+overflowJS); overflow > 0 {
			t.Errorf("with the longest texts, /ui/jobs is %d pixels too wide for %d", overflow, width)
		}
	}
}

// fillJobRowJS puts long texts into a row of the Jobs page. The demo's own texts depend on the time of day.
const fillJobRowJS = `{
	const cells = document.querySelector('#j-archive-wal').cells;
	cells[0].firstChild.textContent = 'archive-wal-of-the-primary-database-in-the-second-data-center';
	cells[1].firstChild.textContent = 'launch failed';
	cells[6].textContent = 'Mon-Fri 09:00-17:00 every 15 min America/Argentina/Buenos_Aires, except holidays';
	cells[2].textContent = '2026-11-30 23:59';
	cells[3].textContent = '23 h 59 min';
	cells[4].textContent = '1,000 of 10,000 so far, 9,000 not started';
	cells[7].textContent = '2027-11-30 23:59 · in 338 days';
};`

// checkPageShowsFailover kills the leader while the overview is open. The page must show the new leader without being
// reloaded, and its forms must still work.
func checkPageShowsFailover(t *testing.T, d *demo) {
	page := d.newTab(t, displayMode{width: 1440})
	d.open(page, "/ui/")
	// kill-leader refuses while a node is down. If the node is back before the page has shown that, it kills again.
	killed := "no node"
	page.waitUntil("the failover", func() bool {
		_, _ = fmt.Sscanf(d.run("kill-leader || true"), "Killed the leader %s", &killed)
		hasNewLeader := hasTextJS("main", "The leader is n") + " && !" + hasTextJS("main", "The leader is "+killed)
		return page.isTrue(hasNewLeader + " && " + hasTextJS("#health", killed+" is down"))
	})
	page.waitFor("a connection", "document.querySelector('#cut').hidden")
	if *pagePictureDir != "" {
		savePicture(t, *pagePictureDir, "failover", takePicture(page, chromedp.CaptureScreenshot()))
	}
	d.open(page, "/ui/jobs/clean-disk")
	page.waitForText("body", "role admin") // without signing in, because this user started the demo
	page.click("button[popovertarget=start]")
	page.click("#start button.primary")
	page.waitForText("main", "212 GB freed")
}
