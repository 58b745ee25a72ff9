package ui

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
)

// maxFormBytes limits the body of a form. It is large enough for the names of 10,000 machines.
const maxFormBytes = 1 << 20

// formAction performs the action of a submitted form, and returns the URL of the page that shows the result.
type formAction func(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error)

// formHandler returns a handler for a submitted form. It checks the user's permission, calls the action and redirects
// to the resulting page. Actions are idempotent, so a form may be submitted twice.
//
// If errorPage is given, a rejected form is shown again on that page, with the error.
func (u *UI) formHandler(need server.Need, action formAction, errorPage ...pageBuilder) http.HandlerFunc {
	return u.requirePermission(need, func(w http.ResponseWriter, r *http.Request, pageReq *server.PageRequest) error {
		r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
		if err := r.ParseForm(); err != nil {
			return saltpeter.Errorf(saltpeter.CodeInvalid, "read form: %w", err)
		}
		redirectURL, err := action(r.Context(), pageReq, r)
		// Requests with X-View come from the script, which shows the error in the open form itself.
		if err != nil && len(errorPage) > 0 && r.Header.Get("X-View") == "" {
			return u.renderRejectedForm(w, r, pageReq, errorPage[0], err)
		}
		if err != nil {
			return err
		}
		// The next page may come from another node, which must already show this change.
		setCookie(w, "seen", strconv.FormatUint(pageReq.RaftIndex(), 10), 10*time.Second)
		http.Redirect(w, r, withGroupParam(redirectURL, r.URL.Query().Get("group")), http.StatusSeeOther)
		return nil
	})
}

// rejectedForm holds the error for a form that the API rejected, and the values that the user submitted.
type rejectedForm struct {
	api.Problem
	Form url.Values
}

// Message returns the reason for the rejection and its hint, as sentences.
func (r *rejectedForm) Message() string {
	message := capitalize(r.Detail) + "."
	if r.Hint != "" {
		message += " " + capitalize(r.Hint) + "."
	}
	return message
}

// SubmittedValue returns the value of a field of the rejected form, or "" if no form was rejected.
func (p *page) SubmittedValue(field string) string {
	if p.Rejected == nil {
		return ""
	}
	return p.Rejected.Form.Get(field)
}

// renderRejectedForm sends a page that shows the submitted form and why it was rejected. If the page can't be built, it
// returns rejectErr.
func (u *UI) renderRejectedForm(
	w http.ResponseWriter, r *http.Request, pageReq *server.PageRequest, build pageBuilder, rejectErr error,
) error {
	p := newPage(r, pageReq)
	p.Rejected = &rejectedForm{api.NewProblem(rejectErr), r.PostForm}
	v, err := p.renderUncached(build)
	if err != nil || v.status != http.StatusOK {
		return rejectErr
	}
	v.status = p.Rejected.Status
	return u.sendFullPage(w, r, p, v)
}

func startJob(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	job, parent := r.PathValue("job"), ""
	choice, machines, err := readMachineChoice(r)
	if err != nil {
		return "", err
	}
	switch choice {
	case "failed":
		parent = r.PostFormValue("parent")
		if machines, err = pageReq.FailedMachines(ctx, parent); err != nil {
			return "", err
		}
		if len(machines) == 0 {
			return "", saltpeter.Errorf(saltpeter.CodeConflict, "no machine of that run failed")
		}
	case "alike":
		parent = r.PostFormValue("parent")
		state, err := pageReq.Summarizer(ctx)
		if err == nil {
			machines, err = state.MachinesInSameGroup(ctx, parent, r.PostFormValue("like"), r.PostFormValue("q"))
		}
		if err != nil {
			return "", err
		}
		if len(machines) == 0 {
			return "", saltpeter.Errorf(saltpeter.CodeConflict, "no machine of that run matches")
		}
	}
	key := idempotencyKey(pageReq, r, job)
	id, err := startNowOrLater(ctx, pageReq, r, saltpeter.StartRequest{
		Job:        job,
		Key:        key,
		Note:       r.PostFormValue("note"),
		Machines:   machines,
		Parent:     parent,
		Parameters: parseJobParameters(r.PostForm),
	})
	if err != nil {
		return "", err
	}
	return "/ui/runs/" + pathEscape(id), nil
}

// idempotencyKey returns a key that prevents a second run when a Start form is submitted twice. The key differs for
// each user, because several users may receive the same cached form.
func idempotencyKey(pageReq *server.PageRequest, r *http.Request, job string) string {
	key := r.PostFormValue("key")
	if key == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(key + "\n" + pageReq.Caller().Name + "\n" + job))
	return "ui-" + hex.EncodeToString(sum[:])
}

// parameterFieldPrefix is the prefix of the form fields that hold job parameters.
const parameterFieldPrefix = "set-"

// parseJobParameters returns the job parameters of a submitted form. It returns nil if there are none, so that a rerun
// keeps the parameters of the original run.
func parseJobParameters(form url.Values) (params map[string]string) {
	for field := range form {
		if name, ok := strings.CutPrefix(field, parameterFieldPrefix); ok {
			if params == nil {
				params = map[string]string{}
			}
			params[name] = form.Get(field)
		}
	}
	return params
}

func killRun(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	run := r.PathValue("run")
	_, err := pageReq.Kill(ctx, run, r.PostForm["machine"])
	return "/ui/runs/" + pathEscape(run), err
}

func pauseJob(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	job := r.PathValue("job")
	period, err := readFormPeriod(ctx, pageReq, r)
	if err != nil {
		return "", err
	}
	_, err = pageReq.SetWindow(ctx, "job", job, true, r.PostFormValue("reason"), period.Until)
	return "/ui/jobs/" + pathEscape(job), err
}

func resumeJob(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	job := r.PathValue("job")
	_, err := pageReq.EndWindow(ctx, "job", job, true)
	return "/ui/jobs/" + pathEscape(job), err
}

func acknowledgeJobFailure(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	job := r.PathValue("job")
	return "/ui/jobs/" + pathEscape(job), pageReq.MarkFailureKnown(ctx, job, r.PostFormValue("remark"))
}

// readFormPeriod parses the start and end that a user entered in the form to begin maintenance or to pause a job.
func readFormPeriod(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (maintenancePeriod, error) {
	state, err := pageReq.Summarizer(ctx)
	if err != nil {
		return maintenancePeriod{}, err
	}
	return parseMaintenancePeriod(r.PostFormValue("from"), r.PostFormValue("for"), state.Now, browserZone(r))
}
