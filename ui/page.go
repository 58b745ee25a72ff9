package ui

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"html/template"
	"net/http"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// page is the value that templates receive. It holds the data for the page header and, in Data, the data of the
// specific page. Its exported methods are helpers for the templates.
type page struct {
	Title      string        // document title, which summarizes the page in a few words
	NavPath    string        // path that selects the current navigation link
	Frame      api.Frame     // the cluster's status, which every page shows
	Group      string        // group that all pages are filtered by; "" means all
	RequestURI string        // path and query of this page
	Data       any           // the data from the pageBuilder
	Main       template.HTML // the rendered content, for the surrounding template
	// Rejected is the form whose rejection this page shows. It is nil on all other pages.
	Rejected *rejectedForm
	// UnknownGroup explains that Group doesn't exist. It is empty if the group does.
	UnknownGroup []unknownNameNote

	errorStatus int // HTTP status of a page that shows an error itself; 0 for other pages

	pageReq *server.PageRequest
	state   *summary.Summarizer // the state that the page shows
	r       *http.Request
	zone    *time.Location // the user's time zone
	now     time.Time
}

// newPage returns an empty page for the request.
func newPage(r *http.Request, pageReq *server.PageRequest) *page {
	p := &page{NavPath: r.URL.Path, pageReq: pageReq, r: r, zone: browserZone(r), now: time.Now()}
	query := r.URL.Query()
	p.RequestURI = r.URL.EscapedPath()
	if len(query) > 0 {
		p.RequestURI += "?" + query.Encode()
	}
	p.Group = query.Get("group")
	return p
}

// pageBuilder collects the data of a page. It sets p.Title, and returns the name of the template and its data.
type pageBuilder func(ctx context.Context, p *page) (templateName string, data any, err error)

// renderUncached renders the page's content from the current cluster state, bypassing the cache that requests share.
func (p *page) renderUncached(build pageBuilder) (v *renderedView, err error) {
	if p.state, err = p.pageReq.Summarizer(p.r.Context()); err != nil {
		return nil, err
	}
	return p.render(p.r.Context(), build)
}

// render builds and renders the page's view: the navigation bar and the content, without the surrounding HTML document.
// The caller must have set p.state. If build fails, the view shows the error, unless the request was canceled.
func (p *page) render(ctx context.Context, build pageBuilder) (v *renderedView, err error) {
	err = p.pageReq.LimitRead(ctx, func(ctx context.Context) (err error) {
		v, err = p.renderNow(ctx, build)
		return err
	})
	return v, err
}

func (p *page) renderNow(ctx context.Context, build pageBuilder) (*renderedView, error) {
	p.Frame = p.state.PageHeaderStatus(ctx, p.Group)
	p.now = p.inUserZone(p.Frame.Now)

	// Collect the page's data. If that fails, switch to the error template.
	templateName, data, err := build(ctx, p)
	p.UnknownGroup = p.findUnknownGroup(ctx)
	status := cmp.Or(p.errorStatus, http.StatusOK)
	if errors.Is(ctx.Err(), context.Canceled) { // the data may be incomplete
		return nil, ctx.Err()
	}
	if err != nil {
		problem := api.NewErrorBody(err)
		templateName = "problem"
		data = problem
		status = problem.Status
		p.Title = problem.Title
	}

	// Render the content, and then the navigation bar and banners around it.
	var content, viewHTML bytes.Buffer
	if err := templates().ExecuteTemplate(&content, templateName, p.WithData(data)); err != nil {
		return nil, err
	}
	p.Main = template.HTML(content.String()) //nolint:gosec // rendered by a template
	if err := templates().ExecuteTemplate(&viewHTML, "view", p); err != nil {
		return nil, err
	}
	return newRenderedView(addGroupToLinks(viewHTML.Bytes(), p.Group), p.Title, status, p.Frame), nil
}

// volatileStart and volatileEnd enclose text that changes merely because time passes. That text doesn't count toward a
// page's ETag.
const (
	volatileStart = "\x01"
	volatileEnd   = "\x02"
)

// ExcludeFromETag marks text that changes as time passes, such as a clock. A change in marked text doesn't change the
// page's ETag, so it doesn't make the browser download the page again.
func (p *page) ExcludeFromETag(text string) string { return volatileStart + text + volatileEnd }

// WithData returns a copy of p with its Data field replaced. A template passes such a copy to a nested template, which
// can then use both the data and the page's methods.
func (p *page) WithData(data any) *page {
	clone := *p
	clone.Data = data
	return &clone
}

// Now returns the node's current time.
func (p *page) Now() api.Time { return p.Frame.Now }

// NewIdempotencyKey returns a random idempotency key for a form. If a user submits the form twice, only one run starts.
func (p *page) NewIdempotencyKey() string { return rand.Text() }

// invalidParamError returns the error for an invalid query parameter. want describes the valid values.
func invalidParamError(name, value, want string) error {
	return invalidErrorf("%s=%q is not valid on this page", name, value).
		WithHint("use %s", want)
}

// invalidErrorf returns an error for an invalid form or request.
func invalidErrorf(format string, args ...any) *model.Error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

// buildNotFoundPage returns a "not found" error. It is the builder for URLs that match no page.
func buildNotFoundPage(_ context.Context, p *page) (string, any, error) {
	err := model.Errorf(model.CodeNotFound, "there is no page %s", p.r.URL.Path)
	if strings.HasPrefix(p.r.URL.Path, "/ui/jobs/") {
		err = err.WithHint(
			"If this job has a slash in its name, a proxy has changed the address. " +
				"In nginx, proxy_pass must not end with a slash:\nproxy_pass http://127.0.0.1:8888;")
	}
	return "", nil, err
}
