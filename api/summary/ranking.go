package summary

import (
	"cmp"
	"math"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
)

// The work of a ranking is bounded. It is counted in the time that reading one packed result takes.
const (
	rankingWork    = 60_000_000
	workPerRun     = 3000
	workPerFailure = 100
	maxRankedJobs  = 10
)

// RankMachines counts the failures of each machine in the matching runs, and gives the first limit machines. It reads only runs with failures,
// and only their failed machines.
//
// Failing alone decides the rank. Each job adds the square root of its count, so that several jobs say more than one job that runs often.
func RankMachines(v View, q RunQuery, limit int) api.MachineRanking {
	return rankMachines(v, q, limit, rankingWork)
}

func rankMachines(v View, q RunQuery, limit, work int) api.MachineRanking {
	asked := q
	q.Outcome = func(s saltpeter.TargetState) bool {
		return index.IsFailure(s) && (asked.Outcome == nil || asked.Outcome(s))
	}
	if q.oneMachine() == "" {
		q.Machines = nil // only the failed ones are matched, below
	}
	f := failures{byMachine: map[string]*machineFailures{}, jobs: map[string]int32{}}
	next := q.Walk(v, 0, work/workPerRun, func(r *saltpeter.Run, t *saltpeter.Target) bool {
		if work <= 0 {
			return false
		}
		work -= workPerRun + r.Counts.Total()
		f.begin(r)
		if t != nil {
			f.add(t.Machine)
			return true
		}
		v.FindOutcomes(r.Num, q.Outcome, func(machine string) {
			if work -= workPerFailure + len(asked.Machines)*workPerFailure/4; matchesAny(asked.Machines, machine) {
				f.add(machine)
			}
		})
		return true
	})
	out := api.MachineRanking{Machines: f.ranked(limit), Total: len(f.byMachine)}
	if next == 0 {
		return out
	}
	if r, ok := v.Run(next - 1); ok {
		out.CutAt = api.Time(r.ClaimedMillis)
	}
	return out
}

// failures counts by machine and job. Runs are added newest first.
type failures struct {
	byMachine map[string]*machineFailures
	jobs      map[string]int32 // numbers them
	runs      []failedRun
	job       int32 // of the last run
	alone     int32 // 1 if a machine that failed in the last run failed alone
}

type failedRun struct {
	id, job string
	claimed api.Time
}

type machineFailures struct {
	name          string
	jobs          []jobFailures // by the job's number
	failed, alone int
	newest        int32 // index in runs
	score         float64
}

type jobFailures struct{ job, failed, alone, newest int32 }

// begin announces the run to which the next failures belong.
func (f *failures) begin(r *saltpeter.Run) {
	job, known := f.jobs[r.Job]
	if !known {
		job = int32(len(f.jobs))
		f.jobs[r.Job] = job
	}
	others := r.Counts.Total() - r.Counts.LeftOut() - 1
	f.job, f.alone = job, int32(btoi(others > 0 && 10*int(r.Counts[saltpeter.OK]) >= 9*others))
	f.runs = append(f.runs, failedRun{r.ID, r.Job, api.Time(r.ClaimedMillis)})
}

func (f *failures) add(machine string) {
	run, m := int32(len(f.runs)-1), f.byMachine[machine]
	if m == nil {
		m = &machineFailures{name: machine, newest: run}
		f.byMachine[machine] = m
	}
	i, found := slices.BinarySearchFunc(m.jobs, f.job, func(j jobFailures, job int32) int { return int(j.job - job) })
	if !found {
		m.jobs = slices.Insert(m.jobs, i, jobFailures{job: f.job, newest: run})
	}
	m.jobs[i].failed++
	m.jobs[i].alone += f.alone
}

// ranked gives the worst machines.
func (f *failures) ranked(limit int) []api.RankedMachine {
	all := make([]*machineFailures, 0, len(f.byMachine))
	for _, m := range f.byMachine {
		for _, j := range m.jobs {
			m.failed, m.alone, m.score = m.failed+int(j.failed), m.alone+int(j.alone), m.score+math.Sqrt(float64(j.alone))
		}
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b *machineFailures) int {
		if order := cmp.Or(cmp.Compare(b.score, a.score), cmp.Compare(b.failed, a.failed)); order != 0 {
			return order
		}
		return cmp.Compare(a.name, b.name)
	})
	out := make([]api.RankedMachine, min(len(all), limit))
	for i := range out {
		m, shape := all[i], &out[i]
		*shape = api.RankedMachine{Rank: i + 1, Machine: m.name, FailureCount: f.count(m.failed, m.alone, m.newest), JobCount: len(m.jobs)}
		slices.SortFunc(m.jobs, func(a, b jobFailures) int { return int(cmp.Or(b.alone-a.alone, b.failed-a.failed, a.newest-b.newest)) })
		for _, j := range m.jobs {
			if shape.AloneJobCount += btoi(j.alone > 0); len(shape.Jobs) < maxRankedJobs {
				shape.Jobs = append(shape.Jobs, api.JobFailures{Job: f.runs[j.newest].job, FailureCount: f.count(int(j.failed), int(j.alone), j.newest)})
			}
		}
	}
	return out
}

func (f *failures) count(failed, alone int, newest int32) api.FailureCount {
	return api.FailureCount{Failed: failed, Alone: alone, LastRun: f.runs[newest].id, Last: f.runs[newest].claimed}
}
