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

// maxForm bounds what a form may send, in bytes: names of 10,000 machines fit.
const maxForm = 1 << 20

// act does what a form asks for, and gives the address of the page where its effect is seen.
type act func(ctx context.Context, v *server.PageRequest, r *http.Request) (string, error)

// form serves the forms of people who may do what they need. Sent twice, each leaves the same as sent once. Where a page is given, it shows what was
// refused, beside its form.
func (u *UI) form(need server.Need, do act, back ...builder) http.HandlerFunc {
	return u.visited(need, func(w http.ResponseWriter, r *http.Request, visit *server.PageRequest) error {
		r.Body = http.MaxBytesReader(w, r.Body, maxForm)
		if err := r.ParseForm(); err != nil {
			return saltpeter.Errorf(saltpeter.CodeInvalid, "read form: %w", err)
		}
		to, err := do(r.Context(), visit, r)
		if err != nil && len(back) > 0 && r.Header.Get("X-View") == "" { // the script shows it in the form that is open
			return u.again(w, r, visit, back[0], err)
		}
		if err != nil {
			return err
		}
		// The next page may come from another node: it has to show this.
		remember(w, "seen", strconv.FormatUint(visit.Index(), 10), 10*time.Second)
		http.Redirect(w, r, withGroup(to, r.URL.Query().Get("group")), http.StatusSeeOther)
		return nil
	})
}

// refused is a form that the API refused, with what was typed.
type refused struct {
	api.Problem
	Form url.Values
}

// Says is why.
func (r *refused) Says() string {
	said := capital(r.Detail) + "."
	if r.Hint != "" {
		said += " " + capital(r.Hint) + "."
	}
	return said
}

// Typed gives what stood in a field of a form that was refused.
func (p *page) Typed(field string) string {
	if p.Refused == nil {
		return ""
	}
	return p.Refused.Form.Get(field)
}

// again shows a page with its form as it was sent, and why it was refused.
func (u *UI) again(w http.ResponseWriter, r *http.Request, visit *server.PageRequest, b builder, why error) error {
	p := newPage(r, visit)
	p.Refused = &refused{api.NewProblem(why), r.PostForm}
	v, err := p.buildFresh(b)
	if err != nil || v.status != http.StatusOK {
		return why
	}
	v.status = p.Refused.Status
	return u.sendDocument(w, r, p, v)
}

func startJob(ctx context.Context, v *server.PageRequest, r *http.Request) (string, error) {
	job, parent := r.PathValue("job"), ""
	on, machines, err := readStartChoice(r)
	if err != nil {
		return "", err
	}
	switch on {
	case "failed":
		parent = r.PostFormValue("parent")
		if machines, err = v.Failed(ctx, parent); err != nil {
			return "", err
		}
		if len(machines) == 0 {
			return "", saltpeter.Errorf(saltpeter.CodeConflict, "no machine of that run failed")
		}
	case "alike":
		parent = r.PostFormValue("parent")
		sc, err := v.Look(ctx)
		if err == nil {
			machines, err = sc.Alike(ctx, parent, r.PostFormValue("like"), r.PostFormValue("q"))
		}
		if err != nil {
			return "", err
		}
		if len(machines) == 0 {
			return "", saltpeter.Errorf(saltpeter.CodeConflict, "no machine of that run matches")
		}
	}
	key := startKey(v, r, job)
	run, err := v.Start(ctx, saltpeter.StartRequest{Job: job, Key: key, Note: r.PostFormValue("note"), Machines: machines, Parent: parent, Parameters: parametersOf(r.PostForm)})
	if err != nil {
		return "", err
	}
	return "/ui/runs/" + escape(run.ID), nil
}

// startKey makes the idempotency key of a start from the form's key. Readers with the same rights get the same page, and each starts their own run.
func startKey(v *server.PageRequest, r *http.Request, job string) string {
	key := r.PostFormValue("key")
	if key == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(key + "\n" + v.Who().Name + "\n" + job))
	return "ui-" + hex.EncodeToString(sum[:])
}

// fieldPrefix begins the names of the fields for parameters.
const fieldPrefix = "set-"

// parametersOf gives the parameters that a form sets, nil for none: a run that is repeated keeps its own.
func parametersOf(form url.Values) (set map[string]string) {
	for field := range form {
		if name, ok := strings.CutPrefix(field, fieldPrefix); ok {
			if set == nil {
				set = map[string]string{}
			}
			set[name] = form.Get(field)
		}
	}
	return set
}

func killRun(ctx context.Context, v *server.PageRequest, r *http.Request) (string, error) {
	run := r.PathValue("run")
	_, err := v.Kill(ctx, run, r.PostForm["machine"])
	return "/ui/runs/" + escape(run), err
}

func pauseJob(ctx context.Context, v *server.PageRequest, r *http.Request) (string, error) {
	job := r.PathValue("job")
	until, err := end(ctx, v, r)
	if err != nil {
		return "", err
	}
	_, err = v.SetWindow(ctx, "job", job, true, r.PostFormValue("reason"), until)
	return "/ui/jobs/" + escape(job), err
}

func resumeJob(ctx context.Context, v *server.PageRequest, r *http.Request) (string, error) {
	job := r.PathValue("job")
	_, err := v.LiftWindow(ctx, "job", job, true)
	return "/ui/jobs/" + escape(job), err
}

func markKnown(ctx context.Context, v *server.PageRequest, r *http.Request) (string, error) {
	job := r.PathValue("job")
	return "/ui/jobs/" + escape(job), v.MarkKnown(ctx, job, r.PostFormValue("remark"))
}

// end reads when the maintenance or pause of a form ends; 0 is when somebody ends it.
func end(ctx context.Context, v *server.PageRequest, r *http.Request) (api.Time, error) {
	state, err := v.Look(ctx)
	if err != nil {
		return 0, err
	}
	return readEnd(r.PostFormValue("for"), state.Now, zoneOf(r))
}
