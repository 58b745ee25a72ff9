package ui

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"embed"
	"errors"
	"html/template"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/plain"
	"github.com/syscollective/saltpeter/internal/units"
)

//go:embed pages/*.html
var templateFS embed.FS

// templates returns all page templates. They use trim markers to wrap long lines without adding whitespace to the text.
// They are parsed on first use, so that commands that serve no pages start faster.
var templates = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(templateFuncs).ParseFS(templateFS, "pages/*.html"))
})

var templateFuncs = template.FuncMap{
	"number":        formatNumber[int],
	"numberUint64":  formatNumber[uint64],
	"count":         formatCount[int],
	"countInt64":    formatCount[int64],
	"countUint64":   formatCount[uint64],
	"ordinal":       units.FormatOrdinal,
	"shellQuote":    plain.ShellQuote,
	"times":         formatRepeatCount,
	"size":          formatAnySize,
	"duration":      formatDuration,
	"durationRange": formatDurationRange,
	"seconds":       func(s float64) string { return formatDuration(int64(s * 1000)) },
	"timestamp":     formatTimestamp,
	"stateClass":    stateClass,
	"stateLabel":    stateLabel,
	"joinNames":     joinNames,
	"capitalize":    capitalize,
	"abbreviate":    abbreviateCommand,
	"splitLinks":    splitLinks,
	"sparkline":     sparkline,
	"yaml":          formatJobYAML,
	"exitCodeText":  api.ExitCodeText,
	"failureText":   api.FailureText,
	"masked":        api.Masked,
	"limits":        formatLimits,
	"secretSource":  secretSource,
	"machineLimit":  formatMachineLimit,
	"jobURL":        func(name string) string { return "/ui/jobs/" + pathEscape(name) },
	"runURL":        func(id string) string { return "/ui/runs/" + pathEscape(id) },
	"deref":         func(n *int64) int64 { return *n },
	"pair":          func(a, b any) []any { return []any{a, b} },
	"inc":           func(n int) int { return n + 1 },
}

// page is the value that templates receive. It holds the data for the page header and, in Data, the data of the
// specific page. Its exported methods are helpers for the templates.
type page struct {
	Title      string // document title, which summarizes the page in a few words
	NavPath    string // path that selects the current navigation link
	Frame      api.Frame
	Group      string // group that all pages are filtered by; "" means all
	RequestURI string // path and query of this page
	Data       any
	Main       template.HTML
	// Rejected is the form whose rejection this page shows. It is nil on all other pages.
	Rejected *rejectedForm
	// UnknownGroup explains that Group doesn't exist. It is empty if the group does.
	UnknownGroup []unknownNameNote

	errorStatus int // HTTP status of a page that shows an error itself; 0 for other pages

	pageReq *server.PageRequest
	state   *summary.Summarizer // the state that the page shows
	r       *http.Request
	zone    *time.Location
	now     time.Time
}

// htmlDocumentData is the template data for the outer HTML document. It is rendered for each user, whereas the content
// inside it may be cached and shared.
type htmlDocumentData struct {
	Title        string
	ETag         string // the view's ETag
	Index        uint64
	ClusterState string // see encodeClusterState
	AssetVersion string // used in the URLs of static files
	Who          api.Who
	Frame        api.Frame
	OtherNodes   []nodeLink
}

// viewPlaceholder marks where a page's content is inserted into the outer HTML document.
const viewPlaceholder = "<!--view-->"

// ViewPlaceholder returns the HTML comment that marks where the page's content is inserted. A template can't contain
// the comment literally, because html/template strips comments.
func (htmlDocumentData) ViewPlaceholder() template.HTML { return viewPlaceholder }

// WithData returns a copy of p with its Data field replaced. Nested templates receive such a copy so that they can call
// the page's methods, which need the user's time zone.
func (p *page) WithData(data any) *page {
	clone := *p
	clone.Data = data
	return &clone
}

// Now returns the node's current time.
func (p *page) Now() api.Time { return p.Frame.Now }

// NewIdempotencyKey returns a random idempotency key for a form. If a user submits the form twice, only one run starts.
func (p *page) NewIdempotencyKey() string { return rand.Text() }

// HasPermission reports whether the user may perform action: "start", "kill", "maintenance", "diagnose" or "cluster".
func (p *page) HasPermission(action string) bool {
	if p.Frame.Leader == "" && action != "diagnose" { // no change can be committed without a leader
		return false
	}
	return p.pageReq.May(permissionForAction(action))
}

func permissionForAction(action string) server.Need {
	switch action {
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

// HasGroupPermission reports whether the user may perform the action on the jobs of a group. A user's role may be
// limited to certain groups.
func (p *page) HasGroupPermission(action, group string) bool {
	groups := p.pageReq.Caller().Groups
	return p.HasPermission(action) && (groups == nil || slices.Contains(groups, group))
}

// DenyReason explains why the user may not perform the given action.
func (p *page) DenyReason(action string) string {
	who := p.pageReq.Caller()
	switch {
	case p.Frame.Leader == "":
		return "Not possible without a leader."
	case p.HasPermission(action):
		return "You may act only on " + joinNames(who.Groups, len(who.Groups), 5) + "."
	case who.Role == "":
		return "Needs the role " + requiredRoleForAction(action) + "."
	default:
		return "Needs the role " + requiredRoleForAction(action) + "; you are " + who.Role + "."
	}
}

func requiredRoleForAction(action string) string {
	if action == "cluster" {
		return "admin"
	}
	return "operator"
}

// pageBuilder collects the data of a page. It sets p.Title, and returns the name of the template and its data.
type pageBuilder func(ctx context.Context, p *page) (name string, data any, err error)

// These markers enclose text that changes merely because time passes. Such text is excluded from a view's ETag.
const (
	volatileStart = "\x01"
	volatileEnd   = "\x02"
)

// renderUncached renders the page's content from the current cluster state, bypassing the cache that requests share.
func (p *page) renderUncached(build pageBuilder) (v *renderedView, err error) {
	if p.state, err = p.pageReq.Summarizer(p.r.Context()); err != nil {
		return nil, err
	}
	return p.render(p.r.Context(), build)
}

// render renders the part of the page that the browser refreshes while it is open: everything from the page header to
// the end of the content.
func (p *page) render(ctx context.Context, build pageBuilder) (*renderedView, error) {
	p.Frame = p.state.PageHeaderStatus(ctx, p.Group)
	p.now = p.Frame.Now.Time().In(p.zone)
	name, data, err := build(ctx, p)
	p.UnknownGroup = p.findUnknownGroup(ctx)
	status := cmp.Or(p.errorStatus, http.StatusOK)
	if err != nil {
		if errors.Is(err, context.Canceled) {
			return nil, err
		}
		problem := api.NewProblem(err)
		name = "problem"
		data = problem
		status = problem.Status
		p.Title = problem.Title
	}
	var content, viewHTML bytes.Buffer
	if err := templates().ExecuteTemplate(&content, name, p.WithData(data)); err != nil {
		return nil, err
	}
	p.Main = template.HTML(content.String()) //nolint:gosec // rendered by a template
	if err := templates().ExecuteTemplate(&viewHTML, "view", p); err != nil {
		return nil, err
	}
	return newRenderedView(addGroupToLinks(viewHTML.Bytes(), p.Group), p.Title, status, p.Frame), nil
}

// ExcludeFromETag wraps text in markers that exclude it from the page's ETag. Use it for text that changes on every
// rendering.
func (p *page) ExcludeFromETag(text string) string { return volatileStart + text + volatileEnd }

// TimeWithRelative formats t followed by its distance from now, such as "03:00 in 17 h".
func (p *page) TimeWithRelative(t api.Time) template.HTML {
	at := t.Time().In(p.zone)
	relative := `<small>` + volatileStart + formatRelativeTime(at, p.now) + volatileEnd + `</small>`
	element := `<time datetime="` + formatTimestamp(t) + `">` + formatTime(at, p.now) + " " + relative + `</time>`
	return template.HTML(element) //nolint:gosec // no user input
}

// ShortTime formats t as a time element, without its distance from now.
func (p *page) ShortTime(t api.Time) template.HTML {
	element := `<time datetime="` + formatTimestamp(t) + `">` + formatTime(t.Time().In(p.zone), p.now) + `</time>`
	return template.HTML(element) //nolint:gosec // no user input
}

// Elapsed returns an HTML element with the time that has passed since the given time. JavaScript keeps it up to date in
// the browser.
func (p *page) Elapsed(since api.Time) template.HTML {
	elapsed := volatileStart + formatDuration(p.millisSince(since)) + volatileEnd
	element := `<time class="for" datetime="` + formatTimestamp(since) + `">` + elapsed + `</time>`
	return template.HTML(element) //nolint:gosec // no user input
}

// RunDuration formats how long a finished run took, not counting the time that it waited to start. For an unfinished
// run, it shows the time elapsed so far.
func (p *page) RunDuration(r *api.RunSummary) template.HTML {
	if r.Ended == 0 {
		return p.Elapsed(r.Started)
	}
	return template.HTML(formatDuration(p.elapsedMillis(r))) //nolint:gosec // no user input
}

// IsSlow reports whether an unfinished run has taken much longer than the job usually does.
func (p *page) IsSlow(r *api.RunSummary) bool {
	return r.Ended == 0 && r.UsualMillis > 0 && p.millisSince(r.Started)-p.WaitMillis(r.ID) > 2*r.UsualMillis+10_000
}

func (p *page) millisSince(t api.Time) int64 { return p.now.UnixMilli() - int64(t) }

// ZoneAbbr returns the current abbreviation of the user's time zone, such as "CET".
func (p *page) ZoneAbbr() string {
	name := p.now.Format("MST")
	if name[0] == '+' || name[0] == '-' { // the zone has no abbreviation
		return "UTC" + name
	}
	return name
}

// invalidParamError returns the error for an invalid query parameter. want describes the valid values.
func invalidParamError(name, value, want string) error {
	return saltpeter.Errorf(saltpeter.CodeInvalid, "%s=%q is not valid on this page", name, value).
		WithHint("use %s", want)
}

// buildNotFoundPage returns a "not found" error. It is the builder for URLs that match no page.
func buildNotFoundPage(_ context.Context, p *page) (string, any, error) {
	err := saltpeter.Errorf(saltpeter.CodeNotFound, "there is no page %s", p.r.URL.Path)
	if strings.HasPrefix(p.r.URL.Path, "/ui/jobs/") {
		err = err.WithHint(
			"If this job has a slash in its name, a proxy has changed the address. " +
				"In nginx, proxy_pass must not end with a slash:\nproxy_pass http://127.0.0.1:8888;")
	}
	return "", nil, err
}
