package ui

import (
	"bytes"
	"context"
	"crypto/rand"
	"embed"
	"errors"
	"html/template"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
)

//go:embed pages/*.html
var sources embed.FS

var pages = template.Must(template.New("").Funcs(template.FuncMap{
	"number": number[int], "count": count[int],
	"duration": duration, "span": span, "class": class, "word": word, "times": times, "list": list, "stamp": stamp, "capital": capital,
	"spark": spark, "size": bytesOf,
	"job":      func(name string) string { return "/ui/jobs/" + escape(name) },
	"run":      func(id string) string { return "/ui/runs/" + escape(id) },
	"number64": number[uint64], "count64": count[int64], "counts": count[uint64], "yaml": yamlOf, "deref": func(n *int64) int64 { return *n },
	"pair": func(a, b any) []any { return []any{a, b} }, "masked": api.Masked, "limits": limitsOf, "brief": brief, "place": placeOf, "ordinal": ordinal, "inc": func(n int) int { return n + 1 }, "share": share,
	"seconds": func(s float64) string { return duration(int64(s * 1000)) },
}).ParseFS(sources, "pages/*.html"))

// page is what a template is given: the frame, and what the page itself shows.
type page struct {
	Title string // of the document: the answer in a few words
	Nav   string // path of the link in the frame that is current
	Frame api.Frame
	Group string // that all pages show alone; "" is all
	Path  string // of the page with its parameters
	It    any
	Main  template.HTML
	// Refused is the form that led here, nil on all pages that are only looked at.
	Refused *refused

	visit *server.PageRequest
	state *summary.Summarizer // that the page shows
	r     *http.Request
	zone  *time.Location
	now   time.Time
}

// document is what stands around a view: it is the reader's own.
type document struct {
	Title   string
	Tag     string // of the view
	Index   uint64
	Version string // of the files beside the pages
	Who     api.Who
	Frame   api.Frame
	Others  []otherNode
}

// place marks where the view goes.
const place = "<!--view-->"

// Place is place, past the templates, which leave comments out.
func (document) Place() template.HTML { return place }

// With is the page for a part of it: methods need to know its zone.
func (p *page) With(it any) *page {
	part := *p
	part.It = it
	return &part
}

// Now is the node's time.
func (p *page) Now() api.Time { return p.Frame.Now }

// Key makes a form safe to send twice: what it starts is started once for each key and person.
func (p *page) Key() string { return rand.Text() }

// May reports whether the reader may do something.
func (p *page) May(what string) bool {
	if p.Frame.Leader == "" && what != "diagnose" { // nothing could be written down
		return false
	}
	return p.visit.May(needs(what))
}

func needs(what string) server.Need {
	switch what {
	case "start":
		return server.NeedStart
	case "kill":
		return server.NeedKill
	case "maintenance":
		return server.NeedMaintenance
	case "diagnose":
		return server.NeedDiagnose
	default:
		return server.NeedCluster
	}
}

// MayOn is May for jobs of a group: somebody's rights may end at some groups.
func (p *page) MayOn(what, group string) bool {
	groups := p.visit.Who().Groups
	return p.May(what) && (groups == nil || slices.Contains(groups, group))
}

// Lacks says why the reader may not do something.
func (p *page) Lacks(what string) string {
	who := p.visit.Who()
	switch {
	case p.Frame.Leader == "":
		return "Not possible without a leader."
	case p.May(what):
		return "You may act only on " + list(who.Groups, len(who.Groups), 5) + "."
	case who.Role == "":
		return "Needs the role " + roleFor(what) + "."
	default:
		return "Needs the role " + roleFor(what) + "; you are " + who.Role + "."
	}
}

func roleFor(what string) string {
	if what == "cluster" {
		return "admin"
	}
	return "operator"
}

// builder finds out what a page shows. It sets the title and gives the name of the template and its data.
type builder func(ctx context.Context, p *page) (name string, it any, err error)

// Parts that change by themselves as time goes by stand between these, so that the tag of a page does not change with them.
const (
	ticking = "\x01"
	ticked  = "\x02"
)

// buildFresh builds the page from the state as it is now, instead of the state that pages share.
func (p *page) buildFresh(b builder) (v *view, err error) {
	if p.state, err = p.visit.Look(p.r.Context()); err != nil {
		return nil, err
	}
	return p.build(p.r.Context(), b)
}

// build renders the view of a page: what changes while it is open, from the frame's head to the end of what it shows.
func (p *page) build(ctx context.Context, b builder) (*view, error) {
	p.Frame = p.state.Frame(ctx, p.Group)
	p.now = p.Frame.Now.Time().In(p.zone)
	name, it, err := b(ctx, p)
	status := http.StatusOK
	if err != nil {
		if errors.Is(err, context.Canceled) {
			return nil, err
		}
		var problem api.Problem
		name, problem = "problem", api.NewProblem(err)
		it, status, p.Title = problem, problem.Status, problem.Title
	}
	var main, whole bytes.Buffer
	if err := pages.ExecuteTemplate(&main, name, p.With(it)); err != nil {
		return nil, err
	}
	p.Main = template.HTML(main.String()) //nolint:gosec // a template made it
	if err := pages.ExecuteTemplate(&whole, "view", p); err != nil {
		return nil, err
	}
	return newView(keepGroup(whole.Bytes(), p.Group), p.Title, status, p.Frame), nil
}

// Ticks marks a text that changes by itself.
func (p *page) Ticks(text string) string { return ticking + text + ticked }

// At writes an instant with its distance from now.
func (p *page) At(t api.Time) template.HTML {
	at := t.Time().In(p.zone)
	return template.HTML(`<time datetime="` + stamp(t) + `">` + clock(at, p.now) + ` <small>` + ticking + distance(at, p.now) + ticked + `</small></time>`) //nolint:gosec // no text of others
}

// Clock writes an instant alone.
func (p *page) Clock(t api.Time) template.HTML {
	return template.HTML(`<time datetime="` + stamp(t) + `">` + clock(t.Time().In(p.zone), p.now) + `</time>`) //nolint:gosec // no text of others
}

// For writes for how long something goes on.
func (p *page) For(since api.Time) template.HTML {
	return template.HTML(`<time class="for" datetime="` + stamp(since) + `">` + ticking + duration(p.millisSince(since)) + ticked + `</time>`) //nolint:gosec // no text of others
}

// Took writes how long a run took, or takes.
func (p *page) Took(r *api.RunSummary) template.HTML {
	if r.Ended == 0 {
		return p.For(r.Started)
	}
	return template.HTML(duration(int64(r.Ended - r.Started))) //nolint:gosec // no text of others
}

// Late reports whether a run takes clearly longer than the job usually does.
func (p *page) Late(r *api.RunSummary) bool {
	return r.Ended == 0 && r.UsualMillis > 0 && p.millisSince(r.Started) > 2*r.UsualMillis+10_000
}

func (p *page) millisSince(t api.Time) int64 { return p.now.UnixMilli() - int64(t) }

// Zone names the reader's time zone as it is now: "CET".
func (p *page) Zone() string {
	name := p.now.Format("MST")
	if name[0] == '+' || name[0] == '-' { // it has no name
		return "UTC" + name
	}
	return name
}

// badAddress says what is wrong with a parameter in the address of a page.
func badAddress(name, value, want string) error {
	return saltpeter.Errorf(saltpeter.CodeInvalid, "%s=%q is not valid on this page", name, value).WithHint("use %s", want)
}

// nowhere is the page of addresses that have none.
func nowhere(_ context.Context, p *page) (string, any, error) {
	err := saltpeter.Errorf(saltpeter.CodeNotFound, "there is no page %s", p.r.URL.Path)
	if strings.HasPrefix(p.r.URL.Path, "/ui/jobs/") {
		err = err.WithHint("If this job has a slash in its name, a proxy has changed the address. In nginx, proxy_pass must not end with a slash:\nproxy_pass http://127.0.0.1:8888;")
	}
	return "", nil, err
}
