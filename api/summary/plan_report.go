package summary

import (
	"cmp"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// This file turns the predicted runs of a forecast into an [api.Plan]: its totals, its hours and its maintenance
// windows.

// addToPlanTotals counts the job in the plan's totals. A job that starts too often to be listed by hour is also added
// to the plan's list of frequent jobs.
func (j *jobForecast) addToPlanTotals(out *api.Plan) {
	if !j.selected || !j.isDue {
		return
	}

	allStartsSkipped := j.firstStart == 0 && !j.hasRemainingPlannedStart
	if allStartsSkipped {
		// A job that skips a start because it is still running does not count as blocked.
		if j.firstOverrun == 0 {
			out.Blocked++
		}
		return
	}
	out.Jobs++

	if !j.frequent || j.firstStart == 0 {
		return
	}
	out.FrequentCount++
	if out.FrequentCount <= maxFrequentJobs {
		schedule := cronexpr.CompileCached(&j.Job.Schedule)
		_, hasFutureTicks := schedule.NextUnix(j.firstStart/1000 - 1)
		out.Frequent = append(out.Frequent, api.FrequentJob{
			Planned:     j.toAPIUpcomingStart(j.firstStart),
			Words:       describeTriggers(j.Job, schedule.Description(), hasFutureTicks),
			UsualMillis: j.history.Expected.Milliseconds(),
		})
	}
}

// groupByHour groups the predicted runs of the selected jobs by hour. The hour boundaries are aligned to originMillis,
// a Unix time. Hours that end before the forecast period begins are omitted.
func (f *runForecaster) groupByHour(originMillis int64, starts []*predictedRun) []api.PlanHour {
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

	startsByHour := make([][]*predictedRun, len(hours))
	for _, start := range starts {
		if !start.job.selected {
			continue
		}
		if start.at < f.from {
			f.addRunToSpannedHours(hours, start)
			continue
		}

		i := int((start.at - firstHourMillis) / hourMillis)
		startsByHour[i] = append(startsByHour[i], start)
		if start.skipReason == 0 {
			hours[i].Starts++
		} else {
			hours[i].Skipped++
		}
		f.addRunToSpannedHours(hours[i+1:], start)
	}

	f.listStartsPerHour(hours, startsByHour)
	return hours
}

// addRunToSpannedHours lists a run as still in progress in each of the given hours, until the run ends.
func (f *runForecaster) addRunToSpannedHours(laterHours []api.PlanHour, run *predictedRun) {
	for i := range laterHours {
		hour := &laterHours[i]
		if run.end <= int64(hour.From) {
			return
		}
		hour.Still++
		if hour.Still <= maxPlanEarlier {
			hour.Earlier = append(hour.Earlier, run.toAPI(f.summarizer))
		}
	}
}

// listStartsPerHour fills each hour's Listed field with predicted runs, up to maxPlanListed across all hours. The hours
// take turns adding one run each, so that a busy hour can't crowd out the others.
func (f *runForecaster) listStartsPerHour(hours []api.PlanHour, startsByHour [][]*predictedRun) {
	remaining := maxPlanListed
	for round := 0; round < maxPlanListed && remaining > 0; round++ {
		for i, starts := range startsByHour {
			if round < len(starts) && remaining > 0 {
				hours[i].Listed = append(hours[i].Listed, starts[round].toAPI(f.summarizer))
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
		reachesPeriod := neverEnds || w.End() > max(f.from, w.FromMillis)
		if reachesPeriod && len(out.Maintenance) < maxPlanWindows {
			out.Maintenance = append(out.Maintenance, WindowOf(&w, f.summarizer.Now))
		}
	}
}

// toAPIUpcomingStart describes a start of the job at the given time, in Unix milliseconds.
func (j *jobForecast) toAPIUpcomingStart(at int64) api.Planned {
	return api.Planned{Job: j.Job.Name, Group: j.Job.Group, At: api.Time(at), Machines: j.nextMachineCount}
}

func (s *predictedRun) toAPI(summarizer *Summarizer) api.PlannedStart {
	out := api.PlannedStart{
		Planned:     s.job.toAPIUpcomingStart(s.at),
		UsualMillis: s.job.history.Expected.Milliseconds(),
		Collides:    s.collides,
	}

	if s.planned != nil {
		out.Planned = summarizer.upcomingPlannedStart(s.job.jobWithHistory, s.planned)
	}
	if s.runsNowhere && s.skipReason == 0 {
		out.UsualMillis = 0 // the run will end at once
	}
	if s.triggeredBy != nil {
		out.After = s.triggeredBy.Job.Name
	}
	if s.skipReason != 0 {
		out.Skipped = s.skipReason.String()
	}
	if s.blockedBy != nil {
		out.BlockedBy = s.blockedBy.Job.Name
		out.BlockedByMachines = s.runsNowhere
	}
	if s.retryOf != nil {
		out.RetryOf = s.retryOf.ID
		// A retry runs on the machines that failed. If none did, it runs on the same machines as before.
		out.Machines = cmp.Or(failedMachineCount(s.retryOf), len(s.retryOf.Machines), out.Machines)
	}
	return out
}
