package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
)

// afterText makes jobs that come after others: "a b" is a after b.
func afterText(pairs ...string) string {
	var b strings.Builder
	for _, pair := range pairs {
		name, after, _ := strings.Cut(pair, " ")
		b.WriteString(name + ":\n  command: c\n  targets: '*'\n")
		if after == "" {
			b.WriteString("  schedule: '@daily'\n")
		} else {
			b.WriteString("  after: " + after + "\n")
		}
	}
	return b.String()
}

func TestJobsAfterOthers(t *testing.T) {
	for text, want := range map[string]string{
		afterText("a", "b a", "c b"):          "",
		afterText("a", "b backup"):            "there is no job backup",
		afterText("backup", "b bakcup"):       "did you mean backup?",
		afterText("a a"):                      "forever: a → a",
		afterText("a c", "b a", "c b", "d a"): "forever: a → b → c → a",
		strings.Replace(afterText("a b", "b a"), "command: c", "command: c\n  splay: 9 lives", 1): "forever: a → b → a", // also where one has another error
		jobText("after: j"): "forever: j → j",
		"j: {command: c, targets: '*', after: k, min: 5}\nk: {command: c, targets: '*', schedule: never}": "hour is missing",
	} {
		r := one(text)
		if got := r.String(); want == "" && !r.OK() || !strings.Contains(got, want) || want != "" && r.OK() {
			t.Errorf("%s\ngives %s\nwant %q", text, got, want)
		}
	}
	if j := jobOf(t, one(afterText("a", "b a")), "b"); j.Schedule.Written != "never" || j.After != "a" {
		t.Errorf("%+v", j)
	}
}

// However many jobs come after others, each is looked at once, and a near name is looked up only for the first that are missing.
func TestManyJobsAfterOthers(t *testing.T) {
	const n = 50_000
	for name, tt := range map[string]struct {
		after  func(i int) int
		errors int
		first  string
	}{
		"a chain":              {func(i int) int { return i - 1 }, 0, ""},
		"a chain from its end": {func(i int) int { return (i + 1) % (n + 1) }, 0, ""},
		"a circle":             {func(i int) int { return i%n + 1 }, 1, "these jobs would start each other forever: j1 → j50000 → j49999 → "},
		"missing":              {func(i int) int { return i + n }, n, "there is no job j50001"},
	} {
		l, after := &loader{first: map[string]field{"j0": {}}}, map[string]string{}
		var all []*saltpeter.Job
		for i := 1; i <= n; i++ {
			job, before := fmt.Sprint("j", i), fmt.Sprint("j", tt.after(i))
			f := field{name: job, val: &value{fields: []field{{name: "after", val: &value{text: before}}}}}
			l.jobs, l.first[job], after[job] = append(l.jobs, f), f, before
			all = append(all, &saltpeter.Job{Name: job, After: before})
		}
		l.checkAfter(all)
		if len(l.problems) != tt.errors || tt.errors > 0 && (!strings.HasPrefix(l.problems[0].Message, tt.first) || len(l.problems[0].Message) > 300) {
			t.Errorf("%s: %d errors, %.500v", name, len(l.problems), l.problems)
		}
		guesses, looks := 0, map[string]int{}
		for _, p := range l.problems {
			guesses += strings.Count(p.Hint, "did you mean")
		}
		if guesses > maxGuessed {
			t.Errorf("%s: %d guesses", name, guesses)
		}
		circles(l.jobs, func(job string) []string { looks[job]++; return []string{after[job]} })
		for job, times := range looks {
			if times > 1 {
				t.Fatalf("%s: %d looks at %s", name, times, job)
			}
		}
	}
}
