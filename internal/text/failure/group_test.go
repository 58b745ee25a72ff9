package failure

import (
	"fmt"
	"slices"
	"testing"
)

func TestMessageKey(t *testing.T) {
	var m ParsedLine
	for want, lines := range map[string][]string{
		"worker[#]: took #": {"worker[4711]: took 5.21s", " worker[9]:  took 1m3s\r"},
		"request # failed": {"request 550e8400-e29b-41d4-a716-446655440000 failed",
			"request abcdefab-cafe-4fff-beef-aaaaaaaaaaaa failed", "request 0x7f failed", "request f3a9c01 failed",
			"request Xk3jS9aQ failed"},
		"read tcp #: i/o timeout": {"read tcp 10.8.0.2:443: i/o timeout", "read tcp fe80::ab:cd: i/o timeout"},
		"# <machine> is full": {"Mon Jan  2 15:04:05 db-7.zrh is full", "2026-11-23T07:05:11Z db-7 is full",
			"23/Nov/2026:07:05:11 +0100 db-7 is full"},
		"db-#: can't open /tmp/tmp.#": {"db-70: can't open /tmp/tmp.XkajSaaQbc"},
		"May fail: bad sda#, größe #": {"May fail: bad sda1, größe 3"},
	} {
		for _, line := range lines {
			if m.Parse(line, "db-7.zrh"); string(m.Key) != want {
				t.Errorf("%q: got %q, want %q", line, m.Key, want)
			}
		}
	}
}

// groupOf returns the group of lines that the machines m0, m1 and so on printed.
func groupOf(lines ...string) *Group {
	var g Group
	var m ParsedLine
	for i, line := range lines {
		m.Parse(line, fmt.Sprint("m", i))
		g.Add(&m)
	}
	return &g
}

func TestGroupText(t *testing.T) {
	for _, c := range []struct {
		lines []string
		text  string
		exact bool
	}{
		{[]string{"HTTP 503", "HTTP 503"}, "HTTP 503", true},
		{[]string{"HTTP 401", "HTTP 503", "HTTP 503"}, "HTTP [503 ×2 | 401]", false},
		{[]string{"to 10.0.0.5:5432: no", "to 10.9.7.9:443: no"}, "to [10.0.0.5:5432 | 10.9.7.9:443]: no", false},
		{[]string{"a[1] 22", "a[2] 22", "a[3] 22", "a[4] 22", "a[5] 22"}, "a[[…]] 22", false},
		{[]string{"02:00:01 full", "02:00:02 full"}, "[…] full", false},
		{[]string{"m0 is full", "m1 is full"}, "<machine> is full", true},
		{[]string{"bad sda1", "bad sda2"}, "bad sda[1 | 2]", false},
		{[]string{"item #1", "item 2"}, "item [#1 | 2]", false},
		{[]string{"full", "empty"}, "", false},
		{[]string{"m0", "<machine>"}, "", false},
	} {
		if g := groupOf(c.lines...); g.Text() != c.text || g.AllLinesEqual() != c.exact || g.Count() != len(c.lines) {
			t.Errorf("%q: got %q and exact = %v, want %q and %v", c.lines, g.Text(), g.AllLinesEqual(), c.text, c.exact)
		}
	}
}

func TestMergedGroupsKeepTheirCounts(t *testing.T) {
	var merged Group
	merged.Merge(groupOf("HTTP 401", "HTTP 503"))
	merged.Merge(groupOf("HTTP 503", "HTTP 503"))
	if got := merged.Text(); got != "HTTP [503 ×3 | 401]" {
		t.Errorf("got %q, want the counts of both groups", got)
	}
	merged.Merge(groupOf("HTTP 1", "other"))
	if got := merged.Text(); got != "" {
		t.Errorf("got %q for different lines, want no text", got)
	}
}

func TestTallySeparatesExitCodes(t *testing.T) {
	var tally CauseCounter
	for i, code := range []int{1, 2, 2} {
		tally.Add(fmt.Sprint("m", i), "failed", code, "no")
	}
	var got []string
	for _, cause := range tally.Causes() {
		got = append(got, cause.DescribeMachines())
	}
	if want := []string{"2 machines", "m0"}; !slices.Equal(got, want) {
		t.Errorf("causes are on %q, want %q", got, want)
	}
}

func FuzzGroup(f *testing.F) {
	f.Add("Mon Jan 2 m0: #1 sda1", "#")
	f.Fuzz(func(t *testing.T, a, b string) {
		if got := groupOf(a).Text(); got != a {
			t.Errorf("the text for the only line %q is %q", a, got)
		}
		groupOf(a, b).Text()
		messageOf(a + "\n" + b)
	})
}
