package summary

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// A rerun starts a job again on the machines where it failed, with the parameters of the failed run. That can do harm.
// For example, a deployment with the parameter version=1.2 would downgrade a machine that has since received 1.3. The
// checks in this file find such cases, so that the user can be warned.

// FailingMachinesForRerun returns the machines on which a job is failing, for use in a rerun. The result also names the
// earlier run that supplies the rerun's parameters.
func FailingMachinesForRerun(v View, job string) (failing api.FailingMachines, err error) {
	failing.Run, failing.Machines, err = FindFailingMachines(v, job)
	if err != nil {
		return api.FailingMachines{}, err
	}
	last, ok := v.RunByID(failing.Run)
	if !ok {
		return failing, nil
	}
	j, _ := v.Job(job)
	open := openFailuresOf(v, &j)

	// With number_of_targets, older rules let a job fail on more machines than one run may use. Take the newest
	// failures. If a user gave the last run a longer list, allow that many again.
	limit := max(j.Job.NumberOfTargets, len(last.Machines))
	if j.Job.NumberOfTargets > 0 && len(failing.Machines) > limit {
		newestFirst := func(a, b string) int { return cmp.Compare(open.find(b).Run, open.find(a).Run) }
		slices.SortStableFunc(failing.Machines, newestFirst)
		failing.Machines = failing.Machines[:limit]
	}
	if len(j.Job.Parameters)+len(last.Parameters) > 0 {
		failing.ParameterConflict = findParameterConflict(v, last, failing.Machines, open)
	}
	return failing, nil
}

// findParameterConflict returns why the last run's parameters may be wrong for one of the failing machines, or "".
func findParameterConflict(v View, last *model.Run, machines []string, open openFailures) string {
	for _, machine := range machines {
		r, ok := v.Run(open.find(machine).Run)
		if !ok {
			return machine + " failed in an older run, which may have had other parameters"
		}
		if !maps.Equal(r.Parameters, last.Parameters) {
			return machine + " failed with other parameters than the last run"
		}
	}
	return ""
}

// CheckRerun helps a user decide whether to repeat the run r on the machines where it failed or was killed. It reports
// what has changed since that run, such as newer results on those machines. It returns nil if r is unfinished or has no
// such machines.
func (s *Summarizer) CheckRerun(r *model.Run) *api.RerunCheck {
	allOKOrSkipped := int(r.Counts[model.OK])+r.Counts.Skipped() == r.Counts.Total()
	if !r.State.Final() || allOKOrSkipped {
		return nil
	}
	machines := FailedMachinesOfRun(s.View, r)
	if len(machines) == 0 {
		return nil
	}

	check := &api.RerunCheck{
		Machines:      len(machines),
		Names:         firstN(machines, maxGroupNames),
		InMaintenance: s.MachinesInMaintenanceAt(r.Job, machines, api.TimeOf(s.Now)),
	}
	if job, ok := s.View.Job(r.Job); ok {
		isActiveMaintenance := func(w *model.Window) bool { return !w.Pause && w.ActiveAt(s.Now.UnixMilli()) }
		check.JobFailing = job.HasFailed()
		check.JobInMaintenance = slices.ContainsFunc(s.windows.forJob(r.Job, job.Job.Group), isActiveMaintenance)
		check.TargetsChanged = !s.targetsUnchangedSince(r, &job)
	}
	s.warnAboutNewerResults(check, r, machines)
	return check
}

// warnAboutNewerResults adds a warning to the RerunCheck if repeating the run r may be a mistake. It warns if a newer
// run of the job has succeeded on one of the given machines, or has used different parameters on one of them.
func (s *Summarizer) warnAboutNewerResults(check *api.RerunCheck, r *model.Run, machines []string) {
	latest := findNewerResults(s.View, r, machines)

	// Keep the first result of each kind, as an example for the warning.
	var success, withOtherParameters *latestMachineResult
	for _, machine := range machines {
		result, ok := latest[machine]
		if !ok {
			continue
		}
		if result.state == model.OK {
			check.Succeeded++
			success = cmp.Or(success, result)
		}
		if !maps.Equal(result.run.Parameters, r.Parameters) {
			withOtherParameters = cmp.Or(withOtherParameters, result)
		}
	}

	if newer := cmp.Or(withOtherParameters, success); newer != nil {
		check.NewerRun = newer.run.ID
		check.Warning = describeNewerResults(check, success, withOtherParameters)
	}
}

// describeNewerResults returns a warning that a rerun may be obsolete, such as "the job has since succeeded on web-1".
//
// The success argument is an example of a newer successful result. withOtherParameters is an example of a newer result
// with different parameters. Each is nil if there is no such result.
func describeNewerResults(check *api.RerunCheck, success, withOtherParameters *latestMachineResult) string {
	// check.Machines counts the machines to rerun, and check.Succeeded counts those with a newer successful result.
	var parts []string
	switch {
	case check.Succeeded == 1:
		parts = append(parts, "the job has since succeeded on "+success.machine)
	case check.Succeeded == check.Machines:
		parts = append(parts, "the job has since succeeded on all "+units.FormatCount(check.Machines, "failed machine"))
	case check.Succeeded > 1:
		parts = append(parts,
			fmt.Sprintf("the job has since succeeded on %d of the %d failed machines", check.Succeeded, check.Machines))
	}

	if other := withOtherParameters; other != nil {
		var values []string
		for _, name := range slices.Sorted(maps.Keys(other.run.Parameters)) {
			values = append(values, plain.ShellQuote(name+"="+other.run.Parameters[name]))
		}
		parameters := cmp.Or(strings.Join(values, " "), "the defaults")
		parts = append(parts, fmt.Sprintf("a newer run on %s used other parameters (%s)", other.machine, parameters))
	}
	return strings.Join(parts, ", and ")
}

// latestMachineResult holds a machine's most recent result for a job, and the run that produced the result.
type latestMachineResult struct {
	machine string
	state   model.TargetState
	run     *model.Run
}

// maxNewerRuns limits how many runs findNewerResults reads.
const maxNewerRuns = 10

// findNewerResults returns the newest result that the job's command has had since the run failed, on each of the given
// machines that has one.
func findNewerResults(v View, failed *model.Run, machines []string) map[string]*latestMachineResult {
	pending := sets.Of(machines)

	latest := map[string]*latestMachineResult{}
	runsRead := 0
	v.RunsOfJob(failed.Job, fromNewestRun, func(r *model.Run) bool {
		if r.Num <= failed.Num {
			return false
		}
		v.TargetStates(r.Num, func(_ uint32, machine string, state model.TargetState) bool {
			mayHaveRun := !state.IsSkipped() && state != model.NotStarted && state != model.Unreachable
			if pending[machine] && mayHaveRun {
				delete(pending, machine)
				latest[machine] = &latestMachineResult{machine, state, r}
			}
			return len(pending) > 0
		})
		runsRead++
		return len(pending) > 0 && runsRead < maxNewerRuns
	})
	return latest
}
