package fsm

import (
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// Users start runs in two ways. StartRun starts a job from the configuration. RunCommand starts a one-off job, whose
// definition is part of the command. Both carry an idempotency key, so a client that repeats its request gets the same
// run back.

// apply starts a manual run of the job, or plans one for later.
func (c *StartRun) apply(a *applier) any {
	s := a.s
	req := &c.Request
	var noOneOffDigest model.Digest
	if result := a.checkIdempotencyKey(req, noOneOffDigest); result != nil {
		return result
	}

	j := s.mutableJob(req.Job)
	if j == nil || !j.Active {
		return newRefusal(model.CodeNotFound, "job %q not found", req.Job)
	}
	def := s.definitionByDigest(j.Digest).job
	if refusal := a.checkGroupAccess("job "+j.Name, def.Group); refusal != nil {
		return refusal
	}
	obstacles := s.findObstacles(j, model.CauseManual, activeAt(a.env.Millis))
	if obstacles.shadow {
		return newRefusal(model.CodeConflict,
			"not started: group %q is in shadow mode, so another scheduler runs its jobs", j.Group).
			withHint("start it there, or take the group over: taken_over in saltpeter_config")
	}

	// Maintenance that is active now doesn't prevent a start that is planned for later.
	isForLater := req.At != 0 && s.rulesActive(allowsPlannedStarts) // older rules ignore req.At
	if obstacles.window != nil && !isForLater {
		return a.refuseStartDuringWindow(obstacles.window)
	}
	// The request's parameters were validated against the definition with this digest.
	if req.Digest != "" && req.Digest != j.Digest.String() {
		return newRefusal(model.CodeConflict, "not started: job %q has changed just now", req.Job).
			withHint("try again")
	}

	if isForLater {
		return a.planStart(j, def, req)
	}
	if refusal := a.checkManualStartOverlap(j, def, req); refusal != nil {
		return refusal
	}
	return a.startManualRun(j, def, req, model.CauseManual, noOneOffDigest)
}

// checkManualStartOverlap refuses a manual start if an active run of the job blocks it. It returns nil if nothing
// blocks the new run, or if the new run can wait in the job's queue.
func (a *applier) checkManualStartOverlap(j *job, def *model.Job, req *model.StartRequest) *Refusal {
	s := a.s
	var noIgnoredRun *run
	blocker := s.findOverlapBlocker(j, def, s.overlapScopeOfRequest(def, req), noIgnoredRun, a.env.Millis)
	if blocker.runID == "" || s.canQueueBehind(blocker, j, def) {
		return nil
	}

	if blocker.isLost {
		return newRefusal(model.CodeConflict, "not started: %s is lost and may still be running", blocker).
			withHint("wait for its result, or release the job: %s", s.formatCommandHint("kill", blocker.runID))
	}
	if def.OverlapAction != "" {
		return newRefusal(model.CodeConflict,
			"not started: another start is already queued, and only one can wait").
			withHint("see: %s", s.formatCommandHint("runs", j.Name))
	}
	return newRefusal(model.CodeConflict,
		"not started: previous run %s is still running (allow_overlap is off)", blocker).
		withHint("wait for it, or: %s", s.formatCommandHint("kill", blocker.runID))
}

// refuseStartDuringWindow returns the refusal for a manual start that the maintenance window or pause w prevents.
func (a *applier) refuseStartDuringWindow(w *model.Window) *Refusal {
	return newRefusal(model.CodeConflict, "not started: %s%s", describeWindow(w), w.UntilText(a.env.Millis)).
		withHint("%s", howToEndMaintenance(w))
}

// howToEndMaintenance returns a hint that tells the user how to end the maintenance window w.
func howToEndMaintenance(w *model.Window) string {
	if w.FromFiles {
		return "remove it from saltpeter_maintenance in the configuration files"
	}
	switch w.Scope {
	case model.ScopeGroup:
		return "lift it: spctl maintenance off --group " + w.Name
	case model.ScopeJob:
		return "lift it: spctl maintenance off --job " + w.Name
	default:
		return "lift it: spctl maintenance off --all"
	}
}

// RunCommand is the command that runs a one-off job, as spctl exec does. It carries the job's definition, because the
// job is not in the configuration. Request.Key must be set.
type RunCommand struct {
	Definition []byte             `cbor:"1,keyasint"`
	Request    model.StartRequest `cbor:"2,keyasint"`
}

// Code implements [Command].
func (*RunCommand) Code() Code { return CodeRunCommand }

// apply stores the one-off job's definition, and starts a run of it.
func (c *RunCommand) apply(a *applier) any {
	s := a.s
	digest := model.DigestOf(c.Definition)
	if result := a.checkIdempotencyKey(&c.Request, digest); result != nil {
		return result
	}

	if len(a.env.Groups) > 0 {
		return newRefusal(model.CodeForbidden, "a role limited to groups can't use spctl exec")
	}
	if c.Request.At != 0 && s.rulesActive(allowsPlannedStarts) {
		return newRefusal(model.CodeInvalid, "spctl exec can't be planned for later")
	}
	def, err := model.DecodeJob(c.Definition)
	if err != nil || !def.OneOff || def.Name != model.ExecJob {
		return newRefusal(model.CodeInvalid, "invalid definition for spctl exec")
	}
	if w := s.windows.activeForJob(def.Name, def.Group, a.env.Millis); w != nil {
		return a.refuseStartDuringWindow(w)
	}

	// All one-off runs belong to one inactive job. An active job with that name must come from the configuration.
	j := s.mutableJob(def.Name)
	switch {
	case j == nil:
		j = &job{gen: s.gen, Name: def.Name}
		s.jobs.Set(j.Name, j)
	case j.Active:
		return newRefusal(model.CodeConflict,
			"not started: spctl exec needs the name %s, but a job has it", def.Name).
			withHint("rename that job")
	}
	if s.definitionByDigest(digest) == nil {
		s.definitions.Set(string(digest[:]), newJobDefinition(digest, def, c.Definition))
	}
	s.removedJobs.Delete(j.Name) // that set holds inactive jobs without runs, and j is about to get one
	j.Digest = digest
	if s.rulesActive(prunesRefusedExecJobs) {
		// A refusal leaves j without runs. A node that loads a snapshot then marks it, so all nodes must.
		defer s.markRemovedJobForPruning(j)
	}

	return a.startManualRun(j, def, &c.Request, model.CauseExec, digest)
}

// maxShownCommandBytes is how much of a one-off shell command is stored in its run, for display in lists.
const maxShownCommandBytes = 500

// checkIdempotencyKey detects repeated start requests. It returns nil if req is new, and the original result if req is
// a repeat. It returns a *Refusal if the key is missing or was used for a different request.
func (a *applier) checkIdempotencyKey(req *model.StartRequest, defDigest model.Digest) any {
	if req.IdempotencyKey == "" {
		return newRefusal(model.CodeInvalid, "a manual start needs an idempotency key")
	}

	digest := requestDigest(req, defDigest)
	previous, ok := a.s.startKeys.Get(a.keyPrefix() + req.IdempotencyKey)
	if !ok {
		// A key from before Rules6 has no prefix. Ignore it only if somebody else used it for another request.
		previous, ok = a.s.startKeys.Get(req.IdempotencyKey)
		ok = ok && (previous.RequestDigest == digest || !a.wasStartedByAnotherActor(previous.RunID))
	}
	switch {
	case !ok:
		return nil
	case previous.RequestDigest != digest:
		return newRefusal(model.CodeMismatch, "idempotency key %q was used for another request, which made run %s",
			req.IdempotencyKey, previous.RunID).
			withHint("use a new key for a new request")
	default:
		return RunStarted{Run: previous.Run, RunID: previous.RunID}
	}
}

// keyPrefix returns the text that is stored before the caller's idempotency keys. Before Rules6, all callers share
// their keys.
func (a *applier) keyPrefix() string {
	if !a.s.rulesActive(separatesCallersKeys) {
		return ""
	}
	return a.env.KeyPrefix
}

// wasStartedByAnotherActor reports whether the run or planned start with this ID is known to be somebody else's.
func (a *applier) wasStartedByAnotherActor(id string) bool {
	if p, ok := a.s.planned.byID.Get(id); ok {
		return p.Actor != a.env.Actor
	}
	r := a.s.runs.findByID(id)
	return r != nil && r.Actor != a.env.Actor
}

// startManualRun starts the requested run and remembers the request's idempotency key. The defDigest argument
// identifies the definition of a one-off job, and is zero for other jobs.
func (a *applier) startManualRun(
	j *job, def *model.Job, req *model.StartRequest, cause string, defDigest model.Digest,
) any {
	if refusal := a.checkManualRunLimits(j, req); refusal != nil {
		return refusal
	}

	r := a.newManualRun(j, def, req, cause)
	r.Actor = a.env.Actor
	r.Origin = a.env.Origin
	if def.OneOff {
		// Cutting the command may split a character, so remove any invalid bytes.
		shown := def.Command[:min(len(def.Command), maxShownCommandBytes)]
		r.Command = strings.ToValidUTF8(shown, "")
	}
	a.registerNewRun(j, r)

	a.s.addIdempotencyRecord(idempotencyRecord{
		Key:           a.keyPrefix() + req.IdempotencyKey,
		Run:           r.Num,
		RunID:         r.ID,
		RequestDigest: requestDigest(req, defDigest),
		Millis:        a.env.Millis,
	})
	return RunStarted{Run: r.Num, RunID: r.ID}
}

// newManualRun returns a new run of j for the user's request req. The caller must add the run to the state with
// registerNewRun.
func (a *applier) newManualRun(j *job, def *model.Job, req *model.StartRequest, cause string) *run {
	r := a.newRun(j, def, a.env.Tick())
	a.s.namedMachines += len(req.Machines) // counts the machines requested by runs that have no targets yet
	r.IdempotencyKey = req.IdempotencyKey
	r.Note = req.Note
	r.Machines = req.Machines
	r.Parent = req.Parent
	r.Parameters = req.Parameters
	r.Cause = cause
	repeatsFullRun := false
	if r.Parent != "" {
		parent := a.s.runs.findByID(r.Parent)
		r.Cause = model.CauseRerun
		a.s.inheritTriggeringRun(r, parent)
		repeatsFullRun = parent != nil && parent.Job == r.Job && a.s.isRequestedAsFullRun(parent)
	}
	r.Partial = len(r.Machines) > 0 && !repeatsFullRun && a.s.marksPartialStarts()
	return r
}

// requestDigest hashes the content of req, excluding its idempotency key. For a one-off job, the hash also covers
// defDigest, the digest of the job's definition. For other jobs, defDigest is zero.
func requestDigest(req *model.StartRequest, defDigest model.Digest) model.Digest {
	withoutKey := *req
	withoutKey.IdempotencyKey = ""
	b, err := cborEncoder.Marshal(withoutKey)
	if err != nil { // cannot happen: a request contains only strings
		return model.Digest{}
	}
	if defDigest != (model.Digest{}) {
		b = append(b, defDigest[:]...)
	}
	return model.DigestOf(b)
}
