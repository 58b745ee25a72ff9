package config

import (
	"cmp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// readDependencies reads the keys "after" and "after_failure", which name the jobs that trigger this job.
func (r jobReader) readDependencies() {
	names := r.readStrings("after", allowScalar)

	// A job stores a single predecessor in After, and several in AfterAll.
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
func (l *loader) checkDependencies(jobs []*model.Job) {
	predecessors := make(map[string][]string) // for each job, the jobs that trigger it
	for _, job := range jobs {
		namesByKey := map[string][]string{"after": job.Predecessors(), "after_failure": {job.AfterFailure}}
		for _, key := range []string{"after", "after_failure"} { // the order decides which cycle is reported
			for _, name := range namesByKey[key] {
				if name == "" {
					continue
				}
				if _, defined := l.jobsByName[name]; defined {
					predecessors[job.Name] = append(predecessors[job.Name], name)
				} else {
					l.reportUndefinedDependency(job.Name, key, name)
				}
			}
		}
	}

	predecessorsOf := func(name string) []string { return predecessors[name] }
	for _, cycle := range findCycles(l.jobs, predecessorsOf) { // l.jobs holds the jobs as YAML fields
		l.reportDependencyCycle(cycle)
	}
}

// reportUndefinedDependency reports that a job's "after" or "after_failure" key names a job that doesn't exist.
func (l *loader) reportUndefinedDependency(job, key, undefinedJob string) {
	f, _ := l.jobsByName[job].val.field(key)
	hint := cmp.Or(didYouMean(&l.diagnosticReport, undefinedJob, l.jobsByName),
		"write the name of a job in these files")
	l.errorf(f.pos(), joinPath(job, key), hint, "there is no job %s", replaceUnprintable(undefinedJob))
}

// reportDependencyCycle reports an error for jobs that trigger each other in a loop. The error points at the first job.
func (l *loader) reportDependencyCycle(cycle []string) {
	firstJob := cycle[0]
	key := "after"
	f, ok := l.jobsByName[firstJob].val.field(key)
	if !ok {
		key = "after_failure"
		f, _ = l.jobsByName[firstJob].val.field(key)
	}

	// Repeat the first job at the end, as in "a → b → a".
	cycle = append(cycle, firstJob)
	if len(cycle) > maxJobsInCycleMessage {
		cycle = append(cycle[:maxJobsInCycleMessage], "…")
	}
	l.errorf(f.pos(), joinPath(firstJob, key), "leave out one of them",
		"these jobs would start each other forever: %s", replaceUnprintable(strings.Join(cycle, " → ")))
}

// findCycles returns the dependency cycles among jobs. Each cycle lists its jobs in the order in which they would
// trigger each other. predecessorsOf must return the jobs that trigger a given job, and is called once per job.
func findCycles(jobs []yamlField, predecessorsOf func(name string) []string) (cycles [][]string) {
	// This is a depth-first search from each job to its predecessors. Reaching a job that is already on the current
	// path closes a cycle.
	const (
		unvisited = iota
		onPath
		done
	)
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
			case unvisited:
				visit(predecessor)
			case onPath:
				cycles = append(cycles, cycleInTriggerOrder(path[pathIndex[predecessor]:]))
			}
		}
		path = path[:len(path)-1]
		state[name] = done
	}

	for _, f := range jobs {
		if state[f.name] == unvisited {
			visit(f.name)
		}
	}
	return cycles
}

// cycleInTriggerOrder returns a reversed copy of a dependency cycle, so that each job triggers the next one. The first
// job stays first: [a b c] becomes [a c b].
func cycleInTriggerOrder(path []string) []string {
	first, rest := path[0], path[1:]
	if len(rest) > maxJobsInCycleMessage {
		// Don't copy jobs that the error message won't list.
		rest = rest[len(rest)-maxJobsInCycleMessage:]
	}
	cycle := append([]string{first}, rest...)
	slices.Reverse(cycle[1:])
	return cycle
}
