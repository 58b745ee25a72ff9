package config

import (
	"cmp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
)

// after reads which jobs this one comes after.
func (r jobReader) after() {
	names := r.texts("after", true)
	if len(names) == 1 {
		r.job.After = names[0]
	} else {
		r.job.AfterAll = names
	}
	r.job.AfterFailure = r.text("after_failure", "")
}

// maxCircle is how many jobs of a circle are named.
const maxCircle = 20

// checkAfter refuses jobs that come after one that is not there, or after each other in a circle.
func (l *loader) checkAfter(jobs []*saltpeter.Job) {
	before := make(map[string][]string)
	for _, j := range jobs {
		for key, names := range map[string][]string{"after": j.Before(), "after_failure": {j.AfterFailure}} {
			for _, name := range names {
				if name == "" {
					continue
				}
				if _, known := l.first[name]; known {
					before[j.Name] = append(before[j.Name], name)
					continue
				}
				f, _ := l.first[j.Name].val.field(key)
				hint := cmp.Or(didYouMean(&l.report, name, l.first), "write the name of a job in these files")
				l.errorf(f.at(), join(j.Name, key), hint, "there is no job %s", printable(name))
			}
		}
	}
	for _, circle := range circles(l.jobs, func(name string) []string { return before[name] }) {
		key := "after"
		f, ok := l.first[circle[0]].val.field(key)
		if !ok {
			key = "after_failure"
			f, _ = l.first[circle[0]].val.field(key)
		}
		if circle = append(circle, circle[0]); len(circle) > maxCircle {
			circle = append(circle[:maxCircle], "…")
		}
		l.errorf(f.at(), join(circle[0], key), "leave out one of them", "these jobs would start each other forever: %s", printable(strings.Join(circle, " → ")))
	}
}

// circles finds jobs that would start each other for ever, each circle in the order in which they would. It asks once for each job what that comes
// after.
func circles(jobs []field, after func(name string) []string) (found [][]string) {
	const onWay, done = 1, 2
	seen := make(map[string]int, len(jobs))
	position := make(map[string]int, len(jobs)) // in way
	var way []string
	var visit func(name string)
	visit = func(name string) {
		seen[name] = onWay
		position[name] = len(way)
		way = append(way, name)
		for _, before := range after(name) {
			switch seen[before] {
			case 0:
				visit(before)
			case onWay:
				// A message names only maxCircle jobs, so the rest of a long circle isn't copied.
				circle := append([]string{before}, way[max(position[before]+1, len(way)-maxCircle):]...)
				slices.Reverse(circle[1:])
				found = append(found, circle)
			}
		}
		way = way[:len(way)-1]
		seen[name] = done
	}
	for _, f := range jobs {
		if seen[f.name] == 0 {
			visit(f.name)
		}
	}
	return found
}
