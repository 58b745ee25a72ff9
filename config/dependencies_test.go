package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// dependentJobsYAML returns a file with one job per pair. The pair "a b" defines a job a that runs after b, and "a"
// alone defines a scheduled job.
func dependentJobsYAML(pairs ...string) string {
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

func TestLoadChecksDependencies(t *testing.T) {
	cycleWithError := strings.Replace(dependentJobsYAML("a b", "b a"), "command: c", "command: c\n  splay: 9 lives", 1)
	const partialSchedule = "j: {command: c, targets: '*', after: k, min: 5}\n" +
		"k: {command: c, targets: '*', schedule: never}"
	for text, want := range map[string]string{
		dependentJobsYAML("a", "b a", "c b"):          "",
		dependentJobsYAML("a", "b backup"):            "there is no job backup",
		dependentJobsYAML("backup", "b bakcup"):       "did you mean backup?",
		dependentJobsYAML("a a"):                      "forever: a → a",
		dependentJobsYAML("a c", "b a", "c b", "d a"): "forever: a → b → c → a",
		// A cycle is reported even if one of its jobs has another error.
		cycleWithError:      "forever: a → b → a",
		jobYAML("after: j"): "forever: j → j",
		partialSchedule:     "hour is missing",
	} {
		r := loadYAML(text)
		if got := r.String(); (want == "" && !r.OK()) || !strings.Contains(got, want) || (want != "" && r.OK()) {
			t.Errorf("%s\nproblems = %s\nwant %q", text, got, want)
		}
	}
	j := mustFindJob(t, loadYAML(dependentJobsYAML("a", "b a")), "b")
	if j.Schedule.AsWritten != "never" || j.After != "a" {
		t.Errorf("job = %+v, want schedule never and after a", j)
	}
}

func TestDependencyCycleMessageIsStable(t *testing.T) {
	text := dependentJobsYAML("a b\n  after_failure: c", "b c", "c a")
	for range 100 {
		if got := loadYAML(text).String(); !strings.Contains(got, "forever: a → c → b → a") {
			t.Fatalf("problems = %s\nwant the cycle through b", got)
		}
	}
}

// Each job is visited only once, and only the first few missing jobs get a "did you mean" suggestion.
func TestCheckDependenciesScalesToManyJobs(t *testing.T) {
	const n = 50_000
	for name, tt := range map[string]struct {
		predecessor  func(i int) int
		errors       int
		firstMessage string
	}{
		"a chain":              {func(i int) int { return i - 1 }, 0, ""},
		"a chain from its end": {func(i int) int { return (i + 1) % (n + 1) }, 0, ""},
		"a circle": {func(i int) int { return i%n + 1 }, 1,
			"these jobs would start each other forever: j1 → j50000 → j49999 → "},
		"missing": {func(i int) int { return i + n }, n, "there is no job j50001"},
	} {
		l, predecessors := &loader{jobsByName: map[string]yamlField{"j0": {}}}, map[string]string{}
		var jobs []*model.Job
		for i := 1; i <= n; i++ {
			job, predecessor := fmt.Sprint("j", i), fmt.Sprint("j", tt.predecessor(i))
			f := yamlField{
				name: job, val: &yamlValue{fields: []yamlField{{name: "after", val: &yamlValue{text: predecessor}}}},
			}
			l.jobs = append(l.jobs, f)
			l.jobsByName[job] = f
			predecessors[job] = predecessor
			jobs = append(jobs, &model.Job{Name: job, After: predecessor})
		}
		l.checkDependencies(jobs)
		if len(l.problems) != tt.errors || (tt.errors > 0 &&
			(!strings.HasPrefix(l.problems[0].Message, tt.firstMessage) || len(l.problems[0].Message) > 300)) {
			t.Errorf("%s: wrong error count, or first message wrong or too long: %d errors, %.500v",
				name, len(l.problems), l.problems)
		}
		suggestions, visits := 0, map[string]int{}
		for _, p := range l.problems {
			suggestions += strings.Count(p.Hint, "did you mean")
		}
		if suggestions > maxSuggestions {
			t.Errorf("%s: got %d suggestions, want at most maxSuggestions", name, suggestions)
		}
		findCycles(l.jobs, func(job string) []string { visits[job]++; return []string{predecessors[job]} })
		for job, times := range visits {
			if times > 1 {
				t.Fatalf("%s: got %d visits to %s, want at most 1", name, times, job)
			}
		}
	}
}
