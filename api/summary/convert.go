package summary

import (
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// RevisionOf converts a configuration revision to its API form.
func RevisionOf(r *model.RevisionSummary) api.Revision {
	var changes []api.JobChange
	for i := range r.Changes {
		changes = append(changes, *jobChangeToAPI(&r.Changes[i]))
	}
	return api.Revision{
		Revision: r.Number,
		Since:    api.Time(r.Millis),
		Node:     r.Actor, // the node whose files were loaded, or a user
		Pushed:   r.Pushed,
		Digest:   r.FilesDigest,
		Jobs:     r.Jobs,
		Added:    r.Added,
		Changed:  r.Changed,
		Removed:  r.Removed,
		By:       r.By,
		Changes:  changes,

		SettingChanges: r.SettingChanges,
	}
}

func jobChangeToAPI(c *model.JobChange) *api.JobChange {
	if c == nil {
		return nil
	}
	return &api.JobChange{
		Job: c.Job, Kind: c.Kind, Keys: c.Keys, Time: api.Time(c.Millis), Person: c.Person, Node: c.Node,
	}
}

// MachineOf converts one machine's state in a run to its API form.
func MachineOf(t *model.Target) api.Machine {
	m := api.Machine{
		Machine:           t.Machine,
		State:             t.State.String(),
		Signal:            t.Signal,
		Assumed:           t.Assumed,
		Replaced:          t.AssumptionReplaced,
		Reconnected:       t.Reconnected,
		DuplicateMinionID: t.HasDuplicateHost,
		Killing:           t.Killing,
		Rebooting:         rebootingOf(t.Reboot),
		Rebooted:          t.EndReason == model.ReasonRebooted,
		Launched:          api.Time(t.LaunchedMillis),
		Granted:           api.Time(t.GrantedMillis),
		Started:           api.Time(t.StartedMillis),
		Ended:             api.Time(t.EndedMillis),
		OutputBytes:       t.StoredBytes,
		OutputLeftOut:     t.LeftOutBytes,
		Text:              t.Text,
		Host:              t.Host,
		BootID:            t.BootID,
		WrapperVersion:    t.WrapperVersion,
	}
	if t.State.Final() {
		m.Code = new(t.Code)
	}
	if t.Launch != 0 {
		m.Launch = t.Launch.String()
	}
	return m
}

// WindowOf converts a maintenance window or pause to its API form, with its status as of now.
func WindowOf(w *model.Window, now time.Time) api.Window {
	wasCanceled := w.CanceledMillis != 0
	isUpcoming := w.Planned && !wasCanceled && w.FromMillis > now.UnixMilli()
	return api.Window{
		Scope:   w.Scope.String(),
		Name:    w.Name,
		Pause:   w.Pause,
		File:    w.FromFiles,
		Active:  w.ActiveAt(now.UnixMilli()),
		From:    api.Time(w.FromMillis),
		Until:   api.Time(w.UntilMillis),
		Lifted:  api.Time(w.CanceledMillis),
		Actor:   w.Actor,
		Owner:   w.Owner,
		Reason:  w.Reason,
		Planned: isUpcoming,
	}
}

func attemptToAPI(r *model.Run) *api.Attempt {
	a := r.Attempt
	if a == nil {
		return nil
	}
	out := &api.Attempt{
		Number: a.Number, First: a.First, At: api.Time(a.RetryMillis), Next: a.Next, Dropped: a.DropReason,
	}
	if a.Number > 0 {
		out.Counts = countsToAPI(r.CumulativeCounts(), r.IgnoredUnreachable)
	}
	return out
}

// countsToAPI returns the value of [api.Run.Counts].
func countsToAPI(counts model.Counts, ignored int) map[string]int {
	out := map[string]int{"total": counts.Total(), "counted": counts.Counted() - ignored}
	if ignored > 0 {
		out["ignored"] = ignored
	}
	for state, n := range counts {
		if n > 0 {
			out[model.TargetState(state).String()] = int(n)
		}
	}
	return out
}

// classOf returns the value of [api.Run.Class].
func classOf(r *model.Run) string {
	if r.AwaitsRetry() {
		return api.ClassRetrying
	}
	return r.Class().String()
}

// RunOf converts a run to its API form.
func RunOf(r *model.Run) api.Run {
	return api.Run{
		ID:                  r.ID,
		Num:                 r.Num,
		Job:                 r.Job,
		Group:               r.Group,
		State:               r.State.String(),
		Class:               classOf(r),
		Scheduled:           unixSecondsToAPITime(r.Tick),
		Claimed:             api.Time(r.ClaimedMillis),
		Started:             api.Time(r.StartedMillis),
		Ended:               api.Time(r.EndedMillis),
		Cause:               r.Cause,
		Actor:               r.Actor,
		Origin:              r.Origin,
		Note:                r.Note,
		Parent:              r.Parent,
		Planned:             api.Time(r.PlannedMillis),
		Parameters:          r.Parameters,
		Command:             r.Command,
		Retry:               attemptToAPI(r),
		Key:                 r.IdempotencyKey,
		Subset:              r.Machines,
		Counts:              countsToAPI(r.Counts, countIgnoredUnreachable(r)),
		Text:                r.Text,
		EndReason:           runEndReason(r).String(),
		KilledBy:            r.KilledBy,
		Killed:              api.Time(r.KilledMillis),
		KilledAfterEnd:      wasKilledAfterEnd(r),
		ReconnectedMachines: r.ReconnectedTargets, // machines that were assumed lost, but are still running the command
		Rebooting:           rebootingMachinesOf(r),
		Digest:              r.Digest.String(),
		Term:                r.Term,
		OutputDropped:       r.OutputDropped,
		OutputNotRestored:   r.OutputNotRestored,
	}
}

// RunTimesOf returns the times of a run in their API form.
func RunTimesOf(r *model.Run) api.RunTimes {
	return api.RunTimes{
		Claimed: api.Time(r.ClaimedMillis), Started: api.Time(r.StartedMillis), Ended: api.Time(r.EndedMillis),
	}
}

func runToAPIOrNil(r *model.Run) *api.Run {
	if r == nil {
		return nil
	}
	return new(RunOf(r))
}

// FailedMachinesOfRun returns the machines on which r failed or was killed. The command `spctl start --failed-of`
// reruns the job on them.
//
// An unreachable machine counts as failed, unless it has since run the job late or is about to (see
// [CaughtUpMachines]).
func FailedMachinesOfRun(v View, r *model.Run) []string {
	names := []string{}
	caughtUp := CaughtUpMachines(v, r)
	v.TargetStates(r.Num, func(_ uint32, machine string, state model.TargetState) bool {
		if state.IsUnsuccessful() && !caughtUp[machine] {
			names = append(names, machine)
		}
		return true
	})
	return names
}

// unixSecondsToAPITime converts a time in Unix seconds to an [api.Time]. Zero stays zero, which is null in JSON.
func unixSecondsToAPITime(seconds int64) api.Time { return api.Time(seconds * 1000) }

func windowToAPIOrNil(w *model.Window, now time.Time) *api.Window {
	if w == nil {
		return nil
	}
	return new(WindowOf(w, now))
}
