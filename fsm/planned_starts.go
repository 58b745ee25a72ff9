package fsm

import (
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/jobparams"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// A manual start can be requested for a later time (model.StartRequest.At). The state keeps the request and
// reserves a run ID for it. When this planned start is due, the leader proposes StartPlanned.
//
// The run is created only then. If it were created at once, it would block the job's scheduled starts while it waits.
// It would also get a lower run number than the runs that start before it, and so count as older.

const (
	maxPlannedStartsPerJob = 100
	// maxPlannedStarts is the maximum number of manual runs that may be planned for later in one group of jobs. A
	// skipped or canceled one is kept for a day, and counts toward the limit during that time.
	maxPlannedStarts    = 10_000
	maxPlanAheadSeconds = 366 * 24 * 3600
	// onTimeMillis is how late a planned run may start and still count as on time. A job's misfire_grace setting can
	// allow more time, but not less.
	onTimeMillis = 2000
)

// plannedStart is a manual start that was requested for a later time. It adds internal fields to
// model.PlannedStart. It is never modified in place.
type plannedStart struct {
	model.PlannedStart
	// AllowedGroups lists the groups in which the requester may start jobs. An empty list means all groups.
	AllowedGroups []string `cbor:"20,keyasint,omitempty"`
	// Notify lists the job's channels at the time of the request. They are used if the job is removed.
	Notify []string `cbor:"21,keyasint,omitempty"`
	// TokenHash identifies the token that planned the start, and points to zero if no token did. It is nil if the start
	// was planned before Rules6.
	TokenHash *model.Digest `cbor:"22,keyasint,omitempty"`
	// KeyPrefix is stored before the request's idempotency key.
	KeyPrefix string `cbor:"23,keyasint,omitempty"`
}

func (p *plannedStart) isPending() bool { return p.State == model.StartPlanned }

func (p *plannedStart) dueMillis() int64 { return p.Request.At * 1000 }

// planStart stores a request to start j at a later time, req.At.
func (a *applier) planStart(j *job, def *model.Job, req *model.StartRequest) any {
	if refusal := a.checkPlannedStart(req, j.Group); refusal != nil {
		return refusal
	}

	p := &plannedStart{
		ID:            a.s.unusedRunID(j.Name, req.At),
		State:         model.StartPlanned,
		Request:       *req,
		Group:         j.Group,
		Actor:         a.env.Actor,
		Origin:        a.env.Origin,
		PlannedMillis: a.env.Millis,
		AllowedGroups: a.env.Groups,
		Notify:        def.Notify,
		KeyPrefix:     a.keyPrefix(),
	}
	if a.s.rulesActive(recordsPlanningToken) {
		p.TokenHash = new(a.env.TokenHash)
	}
	a.s.planned.put(p)

	a.s.addIdempotencyRecord(idempotencyRecord{
		Key:           p.KeyPrefix + req.IdempotencyKey,
		RunID:         p.ID,
		RequestDigest: requestDigest(req, model.Digest{}),
		Millis:        maxMillis, // far in the future, so that the key does not expire while the start is pending
	})
	a.emitEvent(model.Event{
		Type:        model.EventStartPlanned,
		Job:         j.Name,
		Group:       j.Group,
		Run:         p.ID,
		Actor:       p.Actor,
		SinceMillis: p.dueMillis(),
		Text:        req.Note,
	})
	return RunStarted{RunID: p.ID}
}

// checkPlannedStart rejects a planned start if its time is invalid or a limit is reached.
func (a *applier) checkPlannedStart(req *model.StartRequest, group string) *Refusal {
	planned := &a.s.planned
	used := plannedUsage{planned.byID.Len(), planned.machines} // before Rules6, all groups share the limits
	scope := ""
	if a.s.rulesActive(limitsPlansByGroup) {
		used, _ = planned.byGroup.Get(group)
		scope = " in group " + group
	}

	now := a.env.Tick() // Unix seconds, like req.At
	switch {
	case req.At <= now:
		return newRefusal(model.CodeInvalid, "not planned: %s is in the past", units.FormatUTC(req.At)).
			withHint("the cluster's time is %s", units.FormatUTC(now))
	case req.At > now+maxPlanAheadSeconds:
		return newRefusal(model.CodeInvalid, "not planned: %s is more than a year ahead", units.FormatUTC(req.At))
	case len(planned.pendingOfJob(req.Job)) >= maxPlannedStartsPerJob:
		refusal := newRefusal(model.CodeTooMany,
			"not planned: the job already has %d planned starts", maxPlannedStartsPerJob)
		showCommand := a.s.formatCommandHint("jobs show", req.Job)
		return refusal.withHint("give the job a schedule, or cancel some: %s", showCommand)
	case used.starts >= maxPlannedStarts:
		refusal := newRefusal(model.CodeTooMany,
			"not planned: the limit of %d planned starts is reached%s", maxPlannedStarts, scope)
		return refusal.withHint("canceled and skipped starts count for 24 hours")
	case used.machines+len(req.Machines) > a.s.maxInMemoryTargets():
		return newRefusal(model.CodeTooMany, "not planned: planned starts%s already list %d machines (limit %d)",
			scope, used.machines, a.s.maxInMemoryTargets())
	default:
		return nil
	}
}

// StartPlanned is the command that carries out one-time starts that users have planned. Each start either becomes a run
// or is recorded as skipped. A start that is not due yet is ignored.
type StartPlanned struct {
	IDs []string `cbor:"1,keyasint"`
}

// Code implements [Command].
func (*StartPlanned) Code() Code { return CodeStartPlanned }

func (c *StartPlanned) apply(a *applier) any {
	// Repair maintenance windows that were canceled while a clock was ahead. They could otherwise block these starts.
	a.s.clampFutureWindowCancellations(a.env.Tick() * 1000)

	for _, id := range c.IDs {
		p, ok := a.s.planned.byID.Get(id)
		if !ok || !p.isPending() || p.dueMillis() > a.env.Millis {
			continue
		}
		j := a.s.mutableJob(p.Request.Job) // not nil: even a removed job is kept while it has pending starts
		if skip := a.checkPlannedStartCanRun(j, p); skip.Reason != 0 {
			a.skipPlannedStart(j, p, skip)
		} else {
			a.runPlannedStart(j, p)
		}
	}
	return Done{}
}

// checkPlannedStartCanRun decides whether a job can run now, at a time that a user planned in advance. It returns the
// zero Skip if the job can run. Otherwise the Skip says why not.
func (a *applier) checkPlannedStartCanRun(j *job, p *plannedStart) model.Skip {
	jobChanged := func(format string, args ...any) model.Skip {
		return model.Skip{Reason: model.SkipChanged, Detail: fmt.Sprintf(format, args...)}
	}

	obstacles := a.s.findObstacles(j, model.CauseManual, func(w *model.Window) bool {
		return windowBlocksScheduledRun(w, p.Request.At, a.env.Millis)
	})

	// The job may have changed since the start was planned.
	if obstacles.removed {
		return jobChanged("%s", jobRemovedText.current)
	}
	def := a.s.definitionByDigest(j.Digest).job
	if len(p.AllowedGroups) > 0 && !slices.Contains(p.AllowedGroups, j.Group) {
		return jobChanged("the job has moved to group %s, in which %s may not start jobs", j.Group, p.Actor)
	}
	if problem := jobparams.Check(def, p.Request.Parameters); problem != nil {
		return jobChanged(parametersChangedFormat, problem.Message)
	}

	lateMillis := a.env.Millis - p.dueMillis()
	graceMillis := max(def.MisfireGrace.Milliseconds(), onTimeMillis)
	if lateMillis > graceMillis {
		detail := fmt.Sprintf("no leader was ready until %s later (misfire_grace)", formatLateness(lateMillis))
		return model.Skip{Reason: model.SkipMissed, Detail: detail}
	}

	if obstacles.window != nil {
		return newSkipForWindow(obstacles.window)
	}

	// In shadow mode, another scheduler starts the group's jobs. That scheduler won't make this start, so the usual
	// reason, SkipShadow, would be wrong.
	if obstacles.shadow {
		return jobChanged("group %s is now in shadow mode", j.Group)
	}

	var noIgnoredRun *run
	return a.checkOverlap(j, def, a.s.overlapScopeOfRequest(def, &p.Request), noIgnoredRun)
}

// runPlannedStart replaces the planned start p with a run that has the same ID.
func (a *applier) runPlannedStart(j *job, p *plannedStart) {
	r := a.newManualRun(j, a.s.definitionByDigest(j.Digest).job, &p.Request, model.CauseManual)
	r.ID = p.ID
	r.Actor = p.Actor
	r.Origin = p.Origin
	r.PlannedFor = p.Request.At
	r.PlannedMillis = p.PlannedMillis

	a.s.planned.remove(p.ID)
	a.s.resetIdempotencyKeyExpiry(p, a.env.Millis)
	a.registerNewRun(j, r)
}

func (a *applier) skipPlannedStart(j *job, p *plannedStart, skip model.Skip) {
	a.dropPlannedStartAndNotify(p, model.StartSkipped, skip.Detail)

	skip.Detail += fmt.Sprintf("; %s was planned by %s for %s", p.ID, p.Actor, units.FormatUTC(p.Request.At))
	skip.PlannedStart = p.ID

	// The job's skips must stay in order of time, and the job may have skipped a scheduled run since p was due.
	lastSkippedSecond := j.lastSkip.Last
	skipSecond := max(p.Request.At, lastSkippedSecond)
	skipSecond = min(skipSecond, a.env.Tick()) // never in the future
	a.recordUnscheduledSkip(j, skip, skipSecond)
}

// resetIdempotencyKeyExpiry sets a new expiry time for a planned start's idempotency key: one day after the given
// timestamp.
func (s *state) resetIdempotencyKeyExpiry(p *plannedStart, millis int64) {
	record, ok := s.startKeys.Get(p.KeyPrefix + p.Request.IdempotencyKey)
	if !ok || record.RunID != p.ID {
		return // a restore has replaced the keys
	}
	s.startKeysByTime.Delete(timeKey[string]{record.Millis, record.Key})
	record.Millis = millis
	s.addIdempotencyRecord(record)
}

// PlannedStart returns the planned start with the given ID. A start that was skipped or canceled can still be found for
// a day. A start that has become a run can't be found.
func (v *View) PlannedStart(id string) (model.PlannedStart, bool) {
	p, ok := v.s.planned.byID.Get(id)
	if !ok {
		return model.PlannedStart{}, false
	}
	return p.PlannedStart, true
}

// PlannedStarts returns the job's pending starts, earliest first. If job is "", it returns those of all jobs, including
// jobs that were removed.
func (v *View) PlannedStarts(job string) []model.PlannedStart {
	var pending []*plannedStart
	if job == "" {
		pending = v.s.planned.allPending()
	} else {
		pending = v.s.planned.pendingOfJob(job)
	}
	list := make([]model.PlannedStart, len(pending))
	for i, p := range pending {
		list[i] = p.PlannedStart
	}
	return list
}

// ScanPlannedStarts calls yield for the pending starts of all jobs, sorted by time and ID. It begins after the given
// time and ID.
func (v *View) ScanPlannedStarts(afterMillis int64, afterID string, yield func(model.PlannedStart) bool) {
	after := timeKey[string]{afterMillis, afterID}
	v.s.planned.pending.Ascend(after, func(key timeKey[string]) bool {
		p, _ := v.s.planned.byID.Get(key.id)
		return key == after || yield(p.PlannedStart)
	})
}

// DuePlannedStarts returns the IDs of the planned starts that are due at nowMillis. The limit argument caps the number
// of IDs. The second return value is when the earliest remaining start is due, or 0 if none remain.
func (v *View) DuePlannedStarts(nowMillis int64, limit int) (due []string, next int64) {
	return dueEntries(v.s.planned.pending, nowMillis, limit)
}
