package ui

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/url"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

// This file handles the forms that change something, such as starting a job. Each form has a formAction, which
// formHandler wraps with the steps that all forms share.

// maxFormBytes limits the body of a form. It is large enough for the names of 10,000 machines.
const maxFormBytes = 1 << 20

// formAction performs the action of a submitted form, and returns the URL of the page that shows the result.
type formAction func(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error)

// formHandler returns a handler for a submitted form. It checks the user's permission, calls the action and redirects
// to the resulting page. Actions are idempotent, so a form may be submitted twice.
//
// If errorPage is given, a rejected form is shown again on that page, with the error.
func (u *UI) formHandler(need server.Permission, action formAction, errorPage ...pageBuilder) http.HandlerFunc {
	return u.requirePermission(need, func(w http.ResponseWriter, r *http.Request, pageReq *server.PageRequest) error {
		r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
		if err := r.ParseForm(); err != nil {
			return invalidErrorf("read form: %w", err)
		}

		redirectURL, err := action(r.Context(), pageReq, r)
		if err != nil {
			// The page's script needs no error page. It shows the error in the form that is already open.
			if len(errorPage) > 0 && !isJavaScriptRequest(r) {
				return u.renderRejectedForm(w, r, pageReq, errorPage[0], err)
			}
			return err
		}

		// The next page may come from another node. The cookie tells that node which change the page must include.
		setLastWriteRaftIndex(w, pageReq.RaftIndex())
		http.Redirect(w, r, withGroupParam(redirectURL, r.URL.Query().Get("group")), http.StatusSeeOther)
		return nil
	})
}

// rejectedForm holds the values of a form that the API rejected, and the reason for the rejection.
type rejectedForm struct {
	api.ErrorBody
	Form url.Values
}

// Message returns the reason for the rejection and its hint, as sentences.
func (r *rejectedForm) Message() string { return describeProblem(r.ErrorBody) }

// SubmittedValue returns the value of a field of the rejected form, or "" if no form was rejected.
func (p *page) SubmittedValue(field string) string {
	if p.Rejected == nil {
		return ""
	}
	return p.Rejected.Form.Get(field)
}

// renderRejectedForm shows the submitted form again, with rejectErr as the reason for its rejection. If the form's page
// can't be built, it sends nothing and returns rejectErr.
func (u *UI) renderRejectedForm(
	w http.ResponseWriter, r *http.Request, pageReq *server.PageRequest, build pageBuilder, rejectErr error,
) error {
	p := newPage(r, pageReq)
	p.Rejected = &rejectedForm{api.NewErrorBody(rejectErr), r.PostForm}
	v, err := p.renderUncached(build)
	if err != nil || v.status != http.StatusOK {
		return rejectErr
	}
	v.status = p.Rejected.Status
	return u.sendFullPage(w, r, p, v)
}

// startJob handles a job's Start form.
func startJob(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	job := r.PathValue("job")
	choice, machines, err := readMachineChoice(r)
	if err != nil {
		return "", err
	}

	// For a rerun, the machines come from an earlier run, the parent. The other choices need no lookup: machines
	// holds the names that the user entered, or is empty for all machines.
	parent := ""
	switch choice {
	case "failed":
		parent = r.PostFormValue("parent")
		if machines, err = pageReq.FailedMachines(ctx, parent); err != nil {
			return "", err
		}
		if len(machines) == 0 {
			return "", model.Errorf(model.CodeConflict, "no machine of that run failed")
		}
	case "alike": // the machines that failed in the same way as the one in the field "like"
		parent = r.PostFormValue("parent")
		summarizer, err := pageReq.Summarizer(ctx)
		if err != nil {
			return "", err
		}
		searchText := r.PostFormValue("q")
		machines, err = summarizer.MachinesInSameGroup(ctx, parent, r.PostFormValue("like"), searchText)
		if err != nil {
			return "", err
		}
		if len(machines) == 0 {
			return "", model.Errorf(model.CodeConflict, "no machine of that run matches")
		}
	}

	id, err := startNowOrLater(ctx, pageReq, r, model.StartRequest{
		Job:            job,
		IdempotencyKey: idempotencyKey(pageReq, r, job),
		Note:           r.PostFormValue("note"),
		Machines:       machines,
		Parent:         parent,
		Parameters:     parseJobParameters(r.PostForm),
	})
	if err != nil {
		return "", err
	}
	return runURL(id), nil
}

// idempotencyKey returns the key that prevents a second run when a Start form is submitted twice. It returns "" if the
// form has no key.
func idempotencyKey(pageReq *server.PageRequest, r *http.Request, job string) string {
	key := r.PostFormValue("key")
	if key == "" {
		return ""
	}
	// Several users may receive the same cached form, so make the key unique to the user and the job.
	sum := sha256.Sum256([]byte(key + "\n" + pageReq.Caller().Name + "\n" + job))
	return "ui-" + hex.EncodeToString(sum[:])
}

// parameterFieldPrefix marks the form fields that hold job parameters. For example, the field "set-color" holds the
// parameter "color".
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
	return runURL(run), err
}

func pauseJob(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	job := r.PathValue("job")
	period, err := readFormPeriod(ctx, pageReq, r)
	if err != nil {
		return "", err
	}
	const isPause = true
	_, err = pageReq.SetWindow(ctx, "job", job, isPause, r.PostFormValue("reason"), period.Until)
	return jobURL(job), err
}

func resumeJob(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	job := r.PathValue("job")
	return jobURL(job), endShownWindow(ctx, pageReq, r, api.Window{Scope: "job", Name: job, Pause: true})
}

func acknowledgeJobFailure(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	job := r.PathValue("job")
	err := pageReq.MarkFailureKnown(ctx, job, r.PostFormValue("remark"))
	return jobURL(job), err
}

// readFormPeriod parses the start and end that the user entered for a maintenance window or a job's pause.
func readFormPeriod(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (maintenancePeriod, error) {
	summarizer, err := pageReq.Summarizer(ctx)
	if err != nil {
		return maintenancePeriod{}, err
	}
	return parseMaintenancePeriod(r.PostFormValue("from"), r.PostFormValue("for"), summarizer.Now, browserZone(r))
}
