package config

import (
	"cmp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
)

// readDependencies reads the keys "after" and "after_failure", which name the jobs that trigger this job.
func (r jobReader) readDependencies() {
	names := r.readStrings("after", true)
	if len(names) == 1 {
		r.job.After = names[0]
	} else {
		r.job.AfterAll = names
	}
	r.job.AfterFailure = r.readString("after_failure", "")
}

// maxJobsInCycleMessage is the maximum number of jobs that an error about a dependency cycle lists.
const maxJobsInCycleMessage = 20

// checkDependencies reports an error for each dependency on an undefined job, and for each dependency cycle.
func (l *loader) checkDependencies(jobs []*saltpeter.Job) {
	predecessors := make(map[string][]string)
	for _, job := range jobs {
		for key, names := range map[string][]string{"after": job.Predecessors(), "after_failure": {job.AfterFailure}} {
			for _, name := range names {
				if name == "" {
					continue
				}
				if _, known := l.jobsByName[name]; known {
					predecessors[job.Name] = append(predecessors[job.Name], name)
					continue
				}
				f, _ := l.jobsByName[job.Name].val.field(key)
				hint := cmp.Or(didYouMean(&l.problemReport, name, l.jobsByName),
					"write the name of a job in these files")
				l.errorf(f.pos(), joinPath(job.Name, key), hint, "there is no job %s", replaceUnprintable(name))
			}
		}
	}
	for _, cycle := range findCycles(l.jobs, func(name string) []string { return predecessors[name] }) {
		key := "after"
		f, ok := l.jobsByName[cycle[0]].val.field(key)
		if !ok {
			key = "after_failure"
			f, _ = l.jobsByName[cycle[0]].val.field(key)
		}
		cycle = append(cycle, cycle[0])
		if len(cycle) > maxJobsInCycleMessage {
			cycle = append(cycle[:maxJobsInCycleMessage], "…")
		}
		l.errorf(f.pos(), joinPath(cycle[0], key), "leave out one of them",
			"these jobs would start each other forever: %s", replaceUnprintable(strings.Join(cycle, " → ")))
	}
}

// findCycles returns the dependency cycles among jobs. Each cycle lists its jobs in the order in which they would
// trigger each other. It calls predecessorsOf once per job.
func findCycles(jobs []yamlField, predecessorsOf func(name string) []string) (cycles [][]string) {
	const onPath, done = 1, 2
	state := make(map[string]int, len(jobs))
	pathIndex := make(map[string]int, len(jobs)) // each job's index in path
	var path []string
	var visit func(name string)
	visit = func(name string) {
		state[name] = onPath
		pathIndex[name] = len(path)
		path = append(path, name)
		for _, predecessor := range predecessorsOf(name) {
			switch state[predecessor] {
			case 0:
				visit(predecessor)
			case onPath:
				// A message lists at most maxJobsInCycleMessage jobs, so don't copy the rest of a long cycle.
				start := max(pathIndex[predecessor]+1, len(path)-maxJobsInCycleMessage)
				cycle := append([]string{predecessor}, path[start:]...)
				slices.Reverse(cycle[1:])
				cycles = append(cycles, cycle)
			}
		}
		path = path[:len(path)-1]
		state[name] = done
	}
	for _, f := range jobs {
		if state[f.name] == 0 {
			visit(f.name)
		}
	}
	return cycles
}
