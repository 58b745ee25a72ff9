package server

import (
	"slices"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/jobparams"
	"github.com/syscollective/saltpeter/internal/salt/saltargs"
)

// checkJobParameters validates the parent and the parameters of a manual run against its job. It may set
// req.Parent, req.Parameters and req.Digest.
func (c *apiCall) checkJobParameters(view summary.View, req *model.StartRequest) error {
	// What a parameter does to a function's arguments depends on the real values in env.
	unmasked, err := c.srv.admins.node.Read(c.ctx(), staleRead)
	if err != nil {
		return err
	}
	status, ok := unmasked.Job(req.Job)
	if !ok {
		return nil // starting the run will report the unknown job
	}
	jobHasParameters := len(status.Job.Parameters) > 0

	if err := c.resolveParent(view, req, jobHasParameters); err != nil {
		return err
	}
	if !jobHasParameters && len(req.Parameters) == 0 {
		return nil
	}

	if err := checkEnvVariableLimits("parameters", req.Parameters); err != nil {
		return err
	}
	isPlanned := req.At != 0
	if isPlanned && c.isRepeatedStart(view, req) {
		return nil // a repeated request returns the same planned start, even if the job was edited in between
	}
	if problem := jobparams.Check(status.Job, req.Parameters); problem != nil {
		return jobParameterError(shortenMiddle(problem.Message), problem.Hint)
	}
	if err := saltargs.CheckValues(status.Job, req.Parameters); err != nil {
		return jobParameterError(shortenMiddle(err.Error()), "options and argument names belong in the job's function")
	}

	// Record the hash of the definition, so that the start is rejected if the job changes after this check. A start
	// planned for later gets no hash. Its parameters are checked again when it is due, and a hash would make a repeated
	// request differ from the first once the job is edited.
	if !isPlanned {
		req.Digest = status.Digest.String()
	}
	return nil
}

// resolveParent lets a start without parameters inherit those of its parent. It drops a parent that names no run, or a
// run of another job on whose group the caller may not act.
func (c *apiCall) resolveParent(view summary.View, req *model.StartRequest, jobHasParameters bool) error {
	if req.Parent == "" {
		return nil
	}
	needsParameters := jobHasParameters && len(req.Parameters) == 0
	parent, err := summary.FindRun(view, req.Parent)

	switch {
	case err != nil && isRunIDOf(req.Parent, req.Job):
		// A parent that has left the history will do, unless the rerun needs its parameters.
		if needsParameters && !c.isRepeatedStart(view, req) {
			return err
		}
	case err != nil:
		req.Parent = ""
	case parent.Job == req.Job:
		if len(req.Parameters) == 0 {
			req.Parameters = parent.Parameters
		}
	case len(c.actor.Groups) > 0 && !slices.Contains(c.actor.Groups, parent.Group):
		req.Parent = ""
	case needsParameters:
		req.Parameters = parent.Parameters
	}
	return nil
}

// jobParameterError returns an error about a job parameter. Unlike invalidFieldError, it does not prefix the message
// with the JSON field, because users know a parameter only by its name.
func jobParameterError(message, hint string) error {
	e := model.Errorf(model.CodeInvalid, "%s", message).WithHint("%s", hint)
	e.Problems = []model.Diagnostic{{Path: "/parameters", Message: message, Hint: hint}}
	return e
}

// isRunIDOf reports whether id has the form of the IDs of a job's runs.
func isRunIDOf(id, job string) bool {
	second, hasPrefix := strings.CutPrefix(id, job+"_")
	_, err := strconv.ParseUint(second, 10, 64)
	return hasPrefix && err == nil
}
