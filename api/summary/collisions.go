package summary

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// Limits of the search for collisions.
const (
	maxCollisions  = 30 // of each kind
	maxColliding   = 10 // jobs that one names
	maxMeetingOn   = 3  // machines that one names
	maxPlanTargets = 500_000
	maxMeetingRuns = 100    // runs on one machine that are checked for whether they still go on
	sharedMillis   = 60_000 // runs that share a machine for less time don't collide
)

// clash is a collision with the runs in it.
type clash struct {
	api.Collision
	runs []*plannedStart
}

// addCollisions finds the collisions that involve a wanted job. Frequent jobs only collide with themselves: they would meet every other job.
func (f *forecast) addCollisions(out *api.Plan, jobs []plannedJob, starts []*plannedStart) {
	var overruns, resources []clash
	for i := range jobs {
		if j := &jobs[i]; j.overrun != 0 {
			c := api.Collision{Kind: api.CollisionOverrun, At: api.Time(j.overrun), UsualMillis: j.was.Usual.Milliseconds(), Overlap: overlapOf(j.Job)}
			overruns = append(overruns, clash{c, []*plannedStart{{job: j}}})
		}
	}
	var long []*plannedStart
	users, settings := map[string][]*plannedStart{}, f.sc.View.Settings()
	for _, s := range starts {
		if s.skipped != 0 {
			continue
		}
		if s.end-s.at >= sharedMillis {
			long = append(long, s)
		}
		if len(settings.Resources) == 0 {
			continue
		}
		users[saltpeter.EveryJob] = append(users[saltpeter.EveryJob], s)
		for _, name := range s.job.Job.Uses {
			users[name] = append(users[name], s)
		}
	}
	for _, name := range settings.ResourceNames() {
		var found []clash
		r := settings.Resources[name]
		if r.Each {
			found = f.meetings(users[name], 1, r.Most)
		} else {
			found = shortages(users[name], r.Most)
		}
		for _, c := range found {
			c.Kind, c.Resource, c.Places = api.CollisionResource, name, r.Most
			resources = append(resources, c)
		}
	}
	machines := f.meetings(long, sharedMillis, 1)
	for i := range machines {
		machines[i].Kind, machines[i].Needed = api.CollisionMachine, 0
	}
	for _, kind := range [][]clash{overruns, resources, machines} {
		kind = slices.DeleteFunc(kind, func(c clash) bool {
			return !slices.ContainsFunc(c.runs, func(s *plannedStart) bool { return s.job.wanted })
		})
		slices.SortStableFunc(kind, func(a, b clash) int { return cmp.Compare(a.At, b.At) })
		out.CollisionCount += len(kind)
		for i, c := range kind {
			for _, s := range c.runs {
				s.collides = true
			}
			if i < maxCollisions {
				out.Collisions = append(out.Collisions, c.shape())
			}
		}
	}
}

func (c *clash) shape() api.Collision {
	seen := map[*plannedJob]bool{}
	for _, s := range c.runs {
		if !seen[s.job] && len(c.Jobs) < maxColliding {
			c.Jobs = append(c.Jobs, s.job.Job.Name)
		}
		seen[s.job] = true
	}
	c.JobCount = len(seen)
	return c.Collision
}

// until gives the end of a run. One of unknown length still meets those that start in the same second.
func (s *plannedStart) until() int64 { return max(s.end, s.at+1000) }

// places gives on how many machines at once a job runs.
func (s *plannedStart) places() int { return s.job.Job.Batch.Of(max(s.job.machines, 1)) }

// shortages finds where several runs together need more places than a resource has: the worst moment of each stretch in which it is in use.
func shortages(runs []*plannedStart, places int) (found []clash) {
	for len(runs) > 0 {
		n := 1
		for end := runs[0].until(); n < len(runs) && runs[n].at < end; n++ {
			end = max(end, runs[n].until())
		}
		busy := runs[:n]
		runs = runs[n:]
		ending := slices.SortedFunc(slices.Values(busy), func(a, b *plannedStart) int { return cmp.Compare(a.until(), b.until()) })
		needed, ended, worst := 0, 0, api.Collision{Needed: places}
		for i, s := range busy {
			for ; ending[ended].until() <= s.at; ended++ {
				needed -= ending[ended].places()
			}
			if needed += s.places(); needed > worst.Needed && i > ended {
				worst.At, worst.Needed = api.Time(s.at), needed
			}
		}
		if at := int64(worst.At); at != 0 {
			found = append(found, clash{worst, slices.DeleteFunc(slices.Clone(busy), func(s *plannedStart) bool { return s.at > at || s.until() <= at })})
		}
	}
	return found
}

// meeting is a run together with the runs that it found on a machine. Machines that have seen the same runs share one.
type meeting struct {
	runs     []*plannedStart // that go on at the same time; the last one came last
	machines []string        // the first ones
	count    int             // machines on which no larger meeting has replaced it
}

// meetings finds where more than so many runs share a machine for at least some milliseconds. It assumes the machines of each job's last run;
// jobs that pick theirs at random are not compared.
func (f *forecast) meetings(runs []*plannedStart, least int64, most int) (found []clash) {
	var all []*meeting
	on := map[string]*meeting{}
	for _, s := range runs {
		if s.job.LastEnd == nil || s.job.Job.NumberOfTargets > 0 {
			continue
		}
		if f.compared >= maxPlanTargets {
			f.cut = true
			break
		}
		joined := map[*meeting]*meeting{}
		f.sc.View.Outcomes(s.job.LastEnd.Num, func(_ uint32, machine string, _ saltpeter.TargetState) bool {
			before := on[machine]
			m := joined[before]
			if m == nil {
				m = before.with(s, least)
				f.compared += len(m.runs)
				joined[before], all = m, append(all, m)
			}
			if before != nil && len(m.runs) >= min(len(before.runs)+1, maxMeetingRuns) {
				before.count--
			}
			if m.count++; len(m.machines) < maxMeetingOn {
				m.machines = append(m.machines, machine)
			}
			on[machine] = m
			f.compared++
			return true
		})
	}
	for _, m := range all {
		if len(m.runs) > most && m.count > 0 {
			found = append(found, clash{api.Collision{At: api.Time(m.runs[len(m.runs)-1].at), Needed: len(m.runs), Machines: m.machines[:min(len(m.machines), m.count)], MachineCount: m.count}, m.runs})
		}
	}
	return found
}

// with gives the meeting of a run with those of m that still go on; m may be nil.
func (m *meeting) with(s *plannedStart, least int64) *meeting {
	next := &meeting{}
	if m != nil {
		for _, other := range m.runs[max(len(m.runs)+1-maxMeetingRuns, 0):] {
			if other.job != s.job && other.until()-s.at >= least {
				next.runs = append(next.runs, other)
			}
		}
	}
	next.runs = append(next.runs, s)
	return next
}
