package summary

import (
	"cmp"

	"github.com/syscollective/saltpeter/api"
)

// This file turns the predicted runs of a forecast into an [api.Plan]: its totals, its hours and its maintenance
// windows. A predictedRun may also be a start that will be skipped. Times are in Unix milliseconds.

// addToPlanTotals counts the job in the plan's totals. A job that starts too often to be listed by hour is also added
// to the plan's list of frequent jobs.
func (j *jobForecast) addToPlanTotals(out *api.Plan) {
	if !j.selected || !j.isDue {
		return
	}

	// firstStart is the first start that won't be skipped. It leaves out some of the starts that users have planned.
	hasFirstStart := j.firstStart != 0
	allStartsSkipped := !hasFirstStart && !j.hasRemainingPlannedStart
	if allStartsSkipped {
		// A job that skips a start because it is still running does not count as blocked.
		overruns := j.firstOverrun != 0
		if !overruns {
			out.Blocked++
		}
		return
	}
	out.Jobs++

	if !j.frequent || !hasFirstStart {
		return
	}
	out.FrequentCount++
	if out.FrequentCount <= maxFrequentJobs {
		schedule := scheduleOf(j.Job)
		secondBeforeStart := j.firstStart/1000 - 1 // NextUnix finds only later times
		_, hasFutureTicks := schedule.NextUnix(secondBeforeStart)
		out.Frequent = append(out.Frequent, api.FrequentJob{
			Planned:       j.toAPIUpcomingStart(j.firstStart),
			ScheduleWords: describeTriggers(j.Job, schedule.Description(), hasFutureTicks),
			UsualMillis:   j.history.Expected.Milliseconds(),
		})
	}
}

// groupByHour groups the predicted runs of the selected jobs by hour. The hour boundaries are aligned to originMillis.
// The hours cover the forecast period, from f.from to f.to.
func (f *runForecaster) groupByHour(originMillis int64, runs []*predictedRun) []api.PlanHour {
	pastHours := (f.from - originMillis) / hourMillis
	firstHourMillis := originMillis + pastHours*hourMillis
	hourCount := (f.to - firstHourMillis + hourMillis - 1) / hourMillis // rounded up
	hours := make([]api.PlanHour, hourCount)
	for i := range hours {
		hours[i] = api.PlanHour{
			From:    api.Time(firstHourMillis + int64(i)*hourMillis),
			Earlier: []api.PlannedStart{},
			Listed:  []api.PlannedStart{},
		}
	}

	runsByHour := make([][]*predictedRun, len(hours))
	for _, run := range runs {
		if !run.job.selected {
			continue
		}
		if run.at < f.from { // the run starts before the period, but may last into it
			f.addRunToSpannedHours(hours, run)
			continue
		}

		i := int((run.at - firstHourMillis) / hourMillis)
		runsByHour[i] = append(runsByHour[i], run)
		if run.skipReason == 0 {
			hours[i].Starts++
		} else {
			hours[i].Skipped++
		}
		f.addRunToSpannedHours(hours[i+1:], run)
	}

	f.listStartsPerHour(hours, runsByHour)
	return hours
}

// addRunToSpannedHours adds a run to each of the given hours that begins before the run ends. Those hours show the run
// as still in progress.
func (f *runForecaster) addRunToSpannedHours(laterHours []api.PlanHour, run *predictedRun) {
	for i := range laterHours {
		hour := &laterHours[i]
		if run.end <= int64(hour.From) {
			return
		}
		// Still counts all runs that continue into the hour. Earlier lists the first few of them.
		hour.EarlierCount++
		if hour.EarlierCount <= maxPlanEarlier {
			hour.Earlier = append(hour.Earlier, run.toAPI(f.summarizer))
		}
	}
}

// listStartsPerHour fills each hour's Listed field with predicted runs, up to maxPlanListed across all hours. The hours
// take turns adding one run each, so that a busy hour can't crowd out the others.
func (f *runForecaster) listStartsPerHour(hours []api.PlanHour, runsByHour [][]*predictedRun) {
	remaining := maxPlanListed
	for round := 0; round < maxPlanListed && remaining > 0; round++ {
		for i, runs := range runsByHour {
			if round < len(runs) && remaining > 0 {
				hours[i].Listed = append(hours[i].Listed, runs[round].toAPI(f.summarizer))
				remaining--
			}
		}
	}
}

// addMaintenanceWindowsToPlan adds the maintenance windows that overlap the forecast period to out.Maintenance. Windows
// that represent a paused job are left out.
func (f *runForecaster) addMaintenanceWindowsToPlan(out *api.Plan) {
	for _, w := range f.summarizer.View.Windows() {
		if w.Pause || w.FromMillis >= f.to {
			continue
		}
		neverEnds := w.End() == 0
		overlapBegin := max(f.from, w.FromMillis) // a canceled window can end before it begins
		reachesPeriod := neverEnds || w.End() > overlapBegin
		if reachesPeriod && len(out.Maintenance) < maxPlanWindows {
			out.Maintenance = append(out.Maintenance, WindowOf(&w, f.summarizer.Now))
		}
	}
}

// toAPIUpcomingStart describes a start of the job at the given time.
func (j *jobWithHistory) toAPIUpcomingStart(at int64) api.Planned {
	return api.Planned{Job: j.Job.Name, Group: j.Job.Group, At: api.Time(at), Machines: j.nextMachineCount}
}

func (s *predictedRun) toAPI(summarizer *Summarizer) api.PlannedStart {
	out := api.PlannedStart{
		Planned:     s.job.toAPIUpcomingStart(s.at),
		UsualMillis: s.job.history.Expected.Milliseconds(),
		Collides:    s.collides,
	}

	if s.planned != nil { // a user planned this start
		out.Planned = summarizer.upcomingPlannedStart(s.job.jobWithHistory, s.planned)
	}
	allMachinesInMaintenance := s.runsNowhere
	if allMachinesInMaintenance && s.skipReason == 0 {
		out.UsualMillis = 0 // the run will end at once
	}
	if s.triggeredBy != nil {
		out.After = s.triggeredBy.Job.Name
	}
	if s.skipReason != 0 {
		out.Skipped = s.skipReason.String()
	}
	if s.blockedBy != nil {
		// An earlier job in the chain is blocked. The skip reason and the machines in maintenance are that job's.
		out.BlockedBy = s.blockedBy.Job.Name
		out.BlockedByMachines = allMachinesInMaintenance
	}
	if s.retryOf != nil {
		out.RetryOf = s.retryOf.ID
		// A retry runs on the machines that failed. If none did, it runs on the same machines as before.
		out.Machines = cmp.Or(failedMachineCount(s.retryOf), len(s.retryOf.Machines), out.Machines)
	}
	return out
}
