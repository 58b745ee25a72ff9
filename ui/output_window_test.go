package ui

import (
	"fmt"
	"html"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// newOutputFleet returns a fleet with one run, which has a machine for each output, and the path of that run's page.
func newOutputFleet(outputs ...string) (*fakeFleet, string) {
	f := newNightlyFleet()
	run := f.addRun("dump", f.ago(time.Minute), strings.Repeat("o", len(outputs)))
	for i, output := range outputs {
		f.AppendOutput(run.Num, i, []byte(output))
	}
	return f, runURL(run.ID)
}

// numberedLines returns output in which each line has its own number. special replaces some lines.
func numberedLines(count int, special map[int]string) string {
	var b strings.Builder
	for n := 1; n <= count; n++ {
		fmt.Fprintf(&b, "row %d%s\n", n, special[n])
	}
	return b.String()
}

// shownLines returns the numbers of the page's lines, which must be those in the text of numberedLines.
func shownLines(t *testing.T, page string) (numbers []string) {
	t.Helper()
	for _, match := range regexp.MustCompile(`data-n="(\d+)"[^>]*></a>(?:<mark[^>]*>)?row (\d+)`).
		FindAllStringSubmatch(page, -1) {
		if match[1] != match[2] {
			t.Fatalf("line %s has the number %s", match[2], match[1])
		}
		numbers = append(numbers, match[1])
	}
	return numbers
}

// findLink returns the address of the link with the given text, without its fragment, or "".
func findLink(page, text string) string {
	match := regexp.MustCompile(`href="([^"#]*)[^"]*"[^>]*>\s*` + text + `</a>`).FindStringSubmatch(page)
	if match == nil {
		return ""
	}
	return html.UnescapeString(match[1])
}

func TestSearchLandsOnEachHit(t *testing.T) { synctest.Test(t, testSearchLandsOnEachHit) }

func testSearchLandsOnEachHit(t *testing.T) {
	const hit = ` <b>"Disk" & full`
	f, path := newOutputFleet(numberedLines(50_000, map[int]string{1: hit, 20_000: hit, 50_000: hit}))
	h := newHandler(t, f)
	path += "?q=" + url.QueryEscape(`<b>"disk" &`)
	for _, line := range []int{1, 20_000, 50_000} {
		page := assertPageContains(t, h, path, fmt.Sprintf(`<mark id="hit">row %d &lt;b&gt;`, line))
		assertOmits(t, page, `<b>"`)
		if count := len(shownLines(t, page)); count < 100 {
			t.Errorf("line %d is among %d lines, want at least 100", line, count)
		}
		path = findLink(page, "Next hit")
	}
	if path != "" {
		t.Errorf("the last hit has a next one: %s", path)
	}
}

func TestLinksLeadThroughEveryLineOnce(t *testing.T) {
	const count = 4321
	f, path := newOutputFleet(numberedLines(count, map[int]string{2500: strings.Repeat("x", 50_000)}))
	h := newHandler(t, f)
	for link, start := range map[string]string{"Earlier output": path, "Later output": path + "?line=1"} {
		seen, total := map[string]bool{}, 0
		for next := start; next != ""; {
			page := assertPageContains(t, h, next)
			for _, number := range shownLines(t, page) {
				seen[number] = true
				total++
			}
			next = findLink(page, link)
		}
		if len(seen) != count || total != count {
			t.Errorf("%s: saw %d lines, %d of them different, want %d", link, total, len(seen), count)
		}
	}
}

func TestSearchFindsTextInsideHugeLine(t *testing.T) {
	synctest.Test(t, testSearchFindsTextInsideHugeLine)
}

func testSearchFindsTextInsideHugeLine(t *testing.T) {
	for _, offset := range []int{32_760, 32_768, 1 << 20} {
		f, path := newOutputFleet(strings.Repeat("x", offset) + "the needle" + strings.Repeat("y", 1<<20))
		assertPageContains(t, newHandler(t, f), path+"?find=the+needle", `id="hit"`, "xthe needley")
	}
}

func TestPageSaysThatNumbersCountStoredLines(t *testing.T) {
	f := newNightlyFleet()
	run := f.addRun("dump", f.ago(time.Minute), "o")
	f.AppendOutput(run.Num, 0, []byte("row 1\n"))
	assertOmits(t, assertPageContains(t, newHandler(t, f), runURL(run.ID)), "Numbers count")
	f.AddOutputGap(run.Num, 0, 5000)
	f.AppendOutput(run.Num, 0, []byte("row 2\n"))
	for _, path := range []string{runURL(run.ID), runURL(run.ID) + "/output"} {
		if lines := shownLines(t, assertPageContains(t, newHandler(t, f), path, "Numbers count")); len(lines) != 2 {
			t.Errorf("%s shows the lines %v, want 1 and 2", path, lines)
		}
	}
}

func TestEqualOutputsAppearOnce(t *testing.T) {
	end := numberedLines(1000, nil)
	f, path := newOutputFleet("<i>\n", "a\n"+end, "<i>\n", "b\n"+end, "<u>\n")
	page := assertPageContains(t, newHandler(t, f), path+"/output", "4 different results on 5 machines",
		">web-001 and web-003</a>", ">web-002</a>", ">web-004</a>")
	assertSaysOnce(t, page, "&lt;i&gt;", "&lt;u&gt;")
}

func TestPagesOfAllOutputShowEveryMachine(t *testing.T) {
	synctest.Test(t, testPagesOfAllOutputShowEveryMachine)
}

func testPagesOfAllOutputShowEveryMachine(t *testing.T) {
	var outputs []string
	for i := range 40 {
		outputs = append(outputs, fmt.Sprintf("output %02d.", i))
	}
	f, path := newOutputFleet(outputs...)
	h := newHandler(t, f)
	pages := ""
	for path += "/output"; path != ""; {
		page := assertPageContains(t, h, path)
		pages += page
		path = findLink(page, "Next")
	}
	assertSaysOnce(t, pages, outputs...)
}

// Each of these outputs grows a lot when it becomes HTML.
func TestPagesOfOutputStayUnder500KB(t *testing.T) {
	for name, piece := range map[string]string{
		"empty lines": "\n", "quotes": `"`, "marked lines": strings.Repeat(`"`, 64) + "\n",
		"colors": "\x1b[31m\"\x1b[1;42m\"", "invalid bytes": "\xff\x01",
	} {
		var outputs []string
		for i := range 20 {
			outputs = append(outputs, strings.Repeat(piece, (200_000+100*i)/len(piece)))
		}
		f, path := newOutputFleet(outputs...)
		h := newHandler(t, f)
		for _, view := range []string{"", "?find=%22", "/output"} {
			if size := len(assertPageContains(t, h, path+view)); size > 500_000 {
				t.Errorf("%s: %q has %d bytes", name, view, size)
			}
		}
	}
}

func TestSearchLandsInProgressDisplay(t *testing.T) {
	synctest.Test(t, testSearchLandsInProgressDisplay)
}

func testSearchLandsInProgressDisplay(t *testing.T) {
	f, path := newOutputFleet("\r10 %\r20 % stalled\r30 %\r\nrow 2\n")
	page := assertPageContains(t, newHandler(t, f), path+"?q=STALLED",
		"10 %<mark id=\"hit\">\n20 % stalled</mark>\n30 %\n")
	if lines := shownLines(t, page); len(lines) != 1 {
		t.Errorf("the page has the lines %v after the display, want 2", lines)
	}
}

func TestSearchForMachineShowsEndOfItsOutput(t *testing.T) {
	f, path := newOutputFleet("", numberedLines(9000, map[int]string{1: " on web-002"}))
	assertOmits(t, assertPageContains(t, newHandler(t, f), path+"?q=web-002", "row 9000"), "<mark")
}

func TestEqualOutputsWithDifferentReasonsAppearApart(t *testing.T) {
	f := newNightlyFleet()
	run := f.addRun("dump", f.ago(time.Minute), "xx")
	f.UpdateTarget(run.Num, 1, func(t *model.Target) { t.Text = "did not come back" })
	assertPageContains(t, newHandler(t, f), runURL(run.ID)+"/output", "2 different results", "did not come back")
}
