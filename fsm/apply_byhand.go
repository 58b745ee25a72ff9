package fsm

import (
	"strings"

	"github.com/syscollective/saltpeter"
)

func (c *StartRun) apply(a *applier) any {
	if answer := a.startedBefore(&c.Request, saltpeter.Digest{}); answer != nil {
		return answer
	}
	s, req := a.s, &c.Request
	j := s.mutJob(req.Job)
	if j == nil || !j.Active {
		return refuse(saltpeter.CodeNotFound, "job %q not found", req.Job)
	}
	def := s.definition(j.Digest).job
	if r := a.outside("job "+j.Name, def.Group); r != nil {
		return r
	}
	if s.shadowed(j.Group) {
		return refuse(saltpeter.CodeConflict, "not started: this cluster is the shadow of another scheduler, which still starts the jobs of group %q", j.Group).
			hint("start it there, or take the group over: taken_over in saltpeter_config")
	}
	if w := s.windows.activeForJob(j.Name, j.Group, a.env.Millis, false); w != nil {
		return refuse(saltpeter.CodeConflict, "not started: %s%s", describeWindow(w), w.UntilText(a.env.Millis)).hint("%s", liftHint(w))
	}
	if req.Digest != "" && req.Digest != j.Digest.String() {
		return refuse(saltpeter.CodeConflict, "not started: job %q has changed just now", req.Job).hint("try again")
	}
	if by := s.inTheWay(j, def, req.Machines, nil, a.env.Millis); by != "" && !s.mayQueue(j, def) {
		if def.Queue != "" {
			return refuse(saltpeter.CodeConflict, "not started: another start is waiting already, and only one may").
				hint("see: spctl runs %s", j.Name)
		}
		return refuse(saltpeter.CodeConflict, "not started: previous run %s is still running (allow_overlap is off)", by).
			hint("wait for it, or: spctl kill %s", (&saltpeter.Skip{Detail: by}).Blocker())
	}
	return a.startByHand(j, def, req, saltpeter.CauseManual, saltpeter.Digest{})
}

// RunCommand runs a single command that a person gives, with its definition. Request.Key must be set.
type RunCommand struct {
	Definition []byte                 `cbor:"1,keyasint" since:"38,spctl exec"`
	Request    saltpeter.StartRequest `cbor:"2,keyasint" since:"38,spctl exec"`
}

// Code gives the number of the command.
func (*RunCommand) Code() Code { return CodeRunCommand }

func (c *RunCommand) apply(a *applier) any {
	s, digest := a.s, saltpeter.DigestOf(c.Definition)
	if answer := a.startedBefore(&c.Request, digest); answer != nil {
		return answer
	}
	if len(a.env.Groups) > 0 {
		return refuse(saltpeter.CodeForbidden, "a role that is bounded to groups may not run commands of its own")
	}
	def, err := saltpeter.DecodeJob(c.Definition)
	if err != nil || !def.OneOff || def.Name != saltpeter.ExecJob {
		return refuse(saltpeter.CodeInvalid, "this is no definition of a single command")
	}
	if w := s.windows.activeForJob(def.Name, def.Group, a.env.Millis, false); w != nil {
		return refuse(saltpeter.CodeConflict, "not started: %s%s", describeWindow(w), w.UntilText(a.env.Millis)).hint("%s", liftHint(w))
	}
	j := s.mutJob(def.Name)
	switch {
	case j == nil:
		j = &job{gen: s.gen, Name: def.Name}
		s.jobs.Set(j.Name, j)
	case j.Active:
		return refuse(saltpeter.CodeConflict, "not started: a job in the files is named %s, as the runs of single commands are", def.Name).hint("rename that job")
	}
	if s.definition(digest) == nil {
		s.defs.Set(string(digest[:]), newDefinition(digest, def, c.Definition))
	}
	s.gone.Delete(j.Name)
	j.Digest = digest
	return a.startByHand(j, def, &c.Request, saltpeter.CauseExec, digest)
}

// maxShownCommand is how much of a single command is kept with its run, in bytes: lists show it.
const maxShownCommand = 500

// startedBefore gives the answer to a request that has come before, or that can't be told from others; nil if it is a new one.
func (a *applier) startedBefore(req *saltpeter.StartRequest, of saltpeter.Digest) any {
	if req.Key == "" {
		return refuse(saltpeter.CodeInvalid, "a start by hand needs an idempotency key")
	}
	k, ok := a.s.keys.Get(req.Key)
	switch {
	case !ok:
		return nil
	case k.Sum != requestSum(req, of):
		return refuse(saltpeter.CodeMismatch, "idempotency key %q was used for another request, which made run %s", req.Key, k.RunID).
			hint("use a new key for a new request")
	default:
		return RunStarted{Run: k.Run, RunID: k.RunID}
	}
}

// startByHand begins the run that a person wants.
func (a *applier) startByHand(j *job, def *saltpeter.Job, req *saltpeter.StartRequest, cause string, of saltpeter.Digest) any {
	if r := a.roomForStart(j, req); r != nil {
		return r
	}
	r := a.newRun(j, def, a.env.Tick())
	a.s.named += len(req.Machines)
	r.Key, r.Note, r.Machines, r.Parent, r.Parameters = req.Key, req.Note, req.Machines, req.Parent, req.Parameters
	r.Cause, r.Actor, r.Origin = cause, a.env.Actor, a.env.Origin
	if r.Parent != "" {
		r.Cause = saltpeter.CauseRerun
		a.s.inheritAfter(r, a.s.runs.named(r.Parent))
	}
	if def.OneOff {
		r.Command = strings.ToValidUTF8(def.Command[:min(len(def.Command), maxShownCommand)], "")
	}
	a.begin(j, r)
	a.s.addKey(startKey{Key: req.Key, Run: r.Num, RunID: r.ID, Sum: requestSum(req, of), Millis: a.env.Millis})
	return RunStarted{Run: r.Num, RunID: r.ID}
}

// requestSum identifies a request's content beside its key, with the definition that came with it.
func requestSum(req *saltpeter.StartRequest, of saltpeter.Digest) saltpeter.Digest {
	c := *req
	c.Key = ""
	b, err := encMode.Marshal(c)
	if err != nil { // strings only
		return saltpeter.Digest{}
	}
	if of != (saltpeter.Digest{}) {
		b = append(b, of[:]...)
	}
	return saltpeter.DigestOf(b)
}
