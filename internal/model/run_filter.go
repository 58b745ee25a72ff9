package model

import "slices"

// RunFilter selects runs. A field with its zero value matches all runs.
type RunFilter struct {
	BeforeNum                uint64 // matches run numbers below this value
	MinNum                   uint64 // matches run numbers at or above this value
	Job, Machine             string
	SinceMillis, UntilMillis int64 // matches runs created in [SinceMillis, UntilMillis)
	ActiveSinceMillis        int64 // matches runs whose [Run.ActiveUntilMillis] is at or after this time
	State                    func(RunState) bool
	Jobs                     func(name string) bool
	Group                    string
	Causes                   []string
	Person                   string // matches runs that this user started or killed
	HasUnsuccessful          bool   // matches runs in which a machine ended without success
	Killed                   bool   // matches runs that were killed, whatever their state
	OutputDropped            bool   // matches runs whose output is gone
}

// Matches reports whether r matches the filter. The caller must check f.Machine itself, because a Run does not include
// its targets.
func (f *RunFilter) Matches(r *Run) bool {
	// Each line checks one condition. Most have the form "the field is not set, or the run matches it".
	return (f.BeforeNum == 0 || r.Num < f.BeforeNum) &&
		f.MatchesJob(r.Job, r.Group) &&
		f.MatchesCause(r.Cause) &&
		(f.State == nil || f.State(r.State)) &&
		r.ClaimedMillis >= f.SinceMillis &&
		(f.ActiveSinceMillis == 0 || r.ActiveUntilMillis() >= f.ActiveSinceMillis) &&
		(f.UntilMillis == 0 || r.ClaimedMillis < f.UntilMillis) &&
		(f.Person == "" || r.Actor == f.Person || r.KilledBy == f.Person) &&
		(!f.HasUnsuccessful || r.Counts.HasUnsuccessful()) &&
		r.Num >= f.MinNum &&
		(!f.Killed || r.KilledBy != "") &&
		(!f.OutputDropped || r.OutputDropped)
}

// MatchesJob reports whether runs of the given job and group can match the filter.
func (f *RunFilter) MatchesJob(job, group string) bool {
	return (f.Job == "" || job == f.Job) &&
		(f.Group == "" || group == f.Group) &&
		(f.Jobs == nil || f.Jobs(job))
}

// MatchesCause reports whether runs with the given cause can match the filter.
func (f *RunFilter) MatchesCause(cause string) bool {
	return len(f.Causes) == 0 || slices.Contains(f.Causes, cause)
}
