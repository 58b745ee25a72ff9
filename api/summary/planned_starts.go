package summary

import (
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/jobparams"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// A planned start is a manual start of a job that a user has requested for a later time. It is pending until it is
// canceled, is skipped, or becomes a run. The run keeps the ID of the planned start.
//
// A planned start has two times. At (PlannedFor in a run) is the requested start time, in Unix seconds. PlannedMillis
// is when the user made the request.

// maxWarningMachines limits how many machines are named in a warning about a planned start.
const maxWarningMachines = 5

// PlannedStart returns the planned start with the given ID, even if it was skipped or canceled or has become a run.
func (s *Summarizer) PlannedStart(id string) (api.PlannedManualStart, error) {
	if p, ok := s.View.PlannedStart(id); ok {
		return s.plannedStartToAPI(&p), nil
	}

	// The start may have become a run.
	r, ok := s.View.RunByID(id)
	if !ok || r.PlannedMillis == 0 {
		return api.PlannedManualStart{}, model.Errorf(model.CodeNotFound, "planned start %q not found", id).
			WithHint("see GET /api/v1/planned-starts; skipped and canceled starts are kept for 24 hours")
	}
	return api.PlannedManualStart{
		ID:         r.ID,
		Job:        r.Job,
		Group:      r.Group,
		State:      api.StartStarted,
		At:         unixSecondsToAPITime(r.PlannedFor),
		Planned:    api.Time(r.PlannedMillis),
		Actor:      r.Actor,
		Origin:     r.Origin,
		Note:       r.Note,
		Subset:     r.Machines,
		Parameters: r.Parameters,
		Parent:     r.Parent,
		Run:        new(RunOf(r)),
	}, nil
}

// PlannedStarts returns a job's pending planned starts, earliest first. A planned start is a manual run that was
// requested for a later time. An empty job name selects all jobs, including removed ones.
func (s *Summarizer) PlannedStarts(job string) (list []api.PlannedManualStart) {
	for _, p := range s.View.PlannedStarts(job) {
		list = append(list, s.plannedStartToAPI(&p))
	}
	return list
}

// plannedStartToAPI converts a planned manual start to its API form. For a pending start, it adds warnings about
// expected problems, such as machines in maintenance.
func (s *Summarizer) plannedStartToAPI(p *model.PlannedStart) api.PlannedManualStart {
	req := &p.Request
	out := api.PlannedManualStart{
		ID:         p.ID,
		Job:        req.Job,
		Group:      p.Group,
		State:      p.State,
		At:         unixSecondsToAPITime(req.At),
		Planned:    api.Time(p.PlannedMillis),
		Actor:      p.Actor,
		Origin:     p.Origin,
		Note:       req.Note,
		Subset:     req.Machines,
		Parameters: req.Parameters,
		Parent:     req.Parent,
		Ended:      api.Time(p.EndedMillis),
		Text:       p.Text,
	}
	j, exists := s.View.Job(req.Job)
	out.JobRemoved = !exists
	if exists {
		out.Group = j.Job.Group
	}

	if !out.IsPending() {
		return out
	}
	if reason, cause := s.predictPlannedStartSkip(req); reason != 0 {
		out.Warnings = append(out.Warnings, "the start will be skipped: "+cause)
	}
	if warning := s.describeMachinesInMaintenance(req); warning != "" {
		out.Warnings = append(out.Warnings, warning)
	}
	if s.collidesWithSchedule(req) {
		out.Warnings = append(out.Warnings,
			"the job is also scheduled for that time, so its overlap setting applies to one of the two starts")
	}
	return out
}

// collidesWithSchedule reports whether req asks to start its job at a time when the job is already scheduled to start.
// Times are compared to the second. It always returns false if the job allows overlapping runs.
func (s *Summarizer) collidesWithSchedule(req *model.StartRequest) bool {
	j, ok := s.View.Job(req.Job)
	if !ok || j.Job.AllowOverlap {
		return false
	}

	searchAfter := req.At - 1 // so that the search includes req.At
	next, found := s.nextStartOfJob(j.Job, searchAfter)
	return found && next == req.At
}

// predictPlannedStartSkip predicts whether a manual run that is planned for later will be skipped. If so, it returns
// the reason and an explanation for users. The reason is 0 if the run is expected to happen.
func (s *Summarizer) predictPlannedStartSkip(req *model.StartRequest) (reason model.SkipReason, cause string) {
	j, ok := s.View.Job(req.Job)
	if !ok {
		return model.SkipChanged, "the job was removed"
	}
	if problem := jobparams.Check(j.Job, req.Parameters); problem != nil {
		return model.SkipChanged, problem.Message
	}

	// Pauses don't prevent manual starts, but maintenance windows do.
	for _, w := range s.windows.forJob(req.Job, j.Job.Group) {
		if !w.Pause && w.ActiveAt(req.At*1000) {
			return model.SkipMaintenance, describeBlockingWindow(w)
		}
	}
	return 0, ""
}

// describeBlockingWindow explains to users that the maintenance window w will prevent a planned start.
func describeBlockingWindow(w *model.Window) string {
	subject := w.Scope.String() + " " + w.Name
	if w.Scope == model.ScopeAll {
		subject = "everything"
	}
	text := subject + " is in maintenance then"
	if w.Reason != "" {
		text += " (" + w.Reason + ")"
	}
	return text
}

// describeMachinesInMaintenance returns a warning if maintenance will make a planned manual run skip some of the
// requested machines. The warning names those machines. If there are none, the result is "".
func (s *Summarizer) describeMachinesInMaintenance(req *model.StartRequest) string {
	covered := slices.DeleteFunc(slices.Clone(req.Machines), func(machine string) bool {
		return s.windows.forMachineAt(machine, req.At*1000) == nil
	})
	if len(covered) == 0 {
		return ""
	}

	names := units.JoinNames(covered, len(covered), maxWarningMachines)
	return units.FormatCount(len(covered), "machine") + " will be skipped because of maintenance: " + names
}

// unskippedPlannedStarts returns the manual starts that users have planned for the job, earliest first. It omits those
// that are expected to be skipped.
func (s *Summarizer) unskippedPlannedStarts(job string) []model.PlannedStart {
	return slices.DeleteFunc(s.View.PlannedStarts(job), func(p model.PlannedStart) bool {
		reason, _ := s.predictPlannedStartSkip(&p.Request)
		return reason != 0
	})
}

// NextPlannedStart returns the time of the next manual start that a user has planned for the job, or 0 if there is
// none. It ignores starts that are expected to be skipped.
func (s *Summarizer) NextPlannedStart(job string) api.Time {
	if expected := s.unskippedPlannedStarts(job); len(expected) > 0 {
		return unixSecondsToAPITime(expected[0].Request.At)
	}
	return 0
}

// AddPendingStarts adds these details about future starts to job:
//   - the planned manual starts
//   - the machines that missed a scheduled run and may still run the job late
//   - the upcoming starts that will skip machines because of maintenance
func (s *Summarizer) AddPendingStarts(job *api.Job) {
	job.NextPlanned = s.NextPlannedStart(job.Name)
	job.PlannedStarts = s.PlannedStarts(job.Name)
	job.CatchUpStatus = s.CatchUpStatusOfJob(job.Name)
	job.StartsInMaintenance = s.startsWithMachinesInMaintenance(job)
}

// newNotStartedError returns a not-found error saying that the planned start p has no run. Clients get this error when
// they use p's ID as a run ID.
func newNotStartedError(p *model.PlannedStart) error {
	err := model.Errorf(model.CodeNotFound, "run %s has not started: it is planned for %s",
		p.ID, units.FormatUTC(p.Request.At))
	if p.State != model.StartPlanned {
		err = model.Errorf(model.CodeNotFound, "planned start %s has no run: %s", p.ID, p.Text)
	}
	return err.WithHint("see GET /api/v1/planned-starts/%s", api.PathEscape(p.ID))
}
