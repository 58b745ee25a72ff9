package ui

import (
	"cmp"
	"context"
	"html/template"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/units"
)

// Limits and formats of the Runs page.
const (
	searchBudget     = 150 * time.Millisecond // after this, the page shows how far the search got
	longSearchBudget = 5 * time.Second        // used when the search continues
	maxRunsPerPage   = 100
	maxMessages      = 50
	maxListedRunning = 5
	maxOfferedNames  = 1000               // in the list under the Job or Machine field
	inputTimeLayout  = "2006-01-02T15:04" // format of datetime-local inputs
)

// beforeHistoryHeadline is the headline shown when the requested period is older than the stored run history.
const beforeHistoryHeadline = "That is before the history begins"

// runListData is the template data of the Runs page, which lists either runs or their messages.
type runListData struct {
	queryFilters
	Headline               string
	Since, Until           string // values of the time inputs
	PeriodLinks, ViewLinks []filterLink
	Menus                  []selectMenu
	Running                []api.Run // longest-running first
	HasMoreRunning         bool
	Runs                   []api.FoundRun
	Messages               *api.Messages
	Chart                  *runHistogram
	End                    api.SearchEnd
	OlderURL               string // next page; empty if there is none
	ContinueURL            string // the browser loads it without a click; empty if the search needs no continuation
	HistoryFrom            api.Time
	Unknown                []unknownNameNote
	RemovedJobs            []string
	OtherFailuresURL       string   // set if no run is in the state "failed", but others were unsuccessful
	JobNames, MachineNames []string // offered in the form
	Problem                string   // why the search is invalid
	IsTextInvalid          bool     // Problem is about the search text
	highlight              *regexp.Regexp
}

// queryFilters holds the URL path and query parameters that filter a list page, such as Runs or Activity.
type queryFilters struct {
	path string
	url.Values
}

func (p *page) queryFilters() queryFilters { return queryFilters{p.r.URL.Path, p.r.URL.Query()} }

// URLWith returns the current URL with some query parameters replaced, and with paging reset to the first page. params
// alternates names and values.
func (f queryFilters) URLWith(params ...string) string {
	query := maps.Clone(f.Values)
	query.Del("cursor")
	query.Del("long")
	for pair := range slices.Chunk(params, 2) {
		query.Set(pair[0], pair[1])
	}
	var pairs []string
	for name := range query {
		pairs = append(pairs, name, query.Get(name))
	}
	return buildURL(f.path, pairs...)
}

// filterLinks returns one link for each choice of the named query parameter. choices alternates labels and values.
func (f queryFilters) filterLinks(name, current string, choices ...string) (links []filterLink) {
	for c := range slices.Chunk(choices, 2) {
		links = append(links, filterLink{c[0], f.URLWith(name, c[1]), -1, c[1] == current})
	}
	return links
}

// HasAny reports whether at least one of the named parameters is set.
func (f queryFilters) HasAny(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return f.Get(name) != "" })
}

// selectMenu is the template data of a select element.
type selectMenu struct {
	Label, Name, Value string
	Options            [][]string // pairs of label and value
}

// newMenu returns a drop-down menu for the named query parameter. choices alternates labels and values. If the URL's
// current value is not among them, it becomes an extra option.
func (f queryFilters) newMenu(label, name string, choices ...string) selectMenu {
	m := selectMenu{label, name, f.Get(name), slices.Collect(slices.Chunk(append([]string{"any", ""}, choices...), 2))}
	if !slices.ContainsFunc(m.Options, func(o []string) bool { return o[1] == m.Value }) {
		m.Options = append(m.Options, []string{m.Value, m.Value})
	}
	return m
}

// uncachedPageHandler returns a handler for a page that searches the run history. Each request is rendered separately,
// so that a long search delays no other user. The browser does not refresh the page automatically.
func (u *UI) uncachedPageHandler(build pageBuilder) http.Handler {
	handle := func(w http.ResponseWriter, r *http.Request, pageReq *server.PageRequest) error {
		p := newPage(r, pageReq)
		// Redirect a submitted search form to a URL with UTC times, so that the URL can be shared across time zones.
		if query, changed := normalizeQuery(r.URL.Query(), p.zone); changed {
			http.Redirect(w, r, strings.TrimSuffix(r.URL.Path+"?"+query.Encode(), "?"), http.StatusSeeOther)
			return nil
		}
		v, err := p.renderUncached(build)
		switch {
		case r.Context().Err() != nil:
			return nil //nolint:nilerr // the browser has disconnected
		case err != nil:
			return err
		case r.Header.Get("X-View") != "":
			u.sendPageFragment(w, r, v)
			return nil
		}
		return u.sendFullPage(w, r, p, v)
	}
	return u.requirePermission(server.NeedRead, handle)
}

// normalizeQuery drops empty parameters, keeps only the first non-empty value of each, and converts local times to UTC.
func normalizeQuery(query url.Values, zone *time.Location) (normalized url.Values, changed bool) {
	normalized = url.Values{}
	for name, values := range query {
		value := cmp.Or(values...)
		at, err := time.ParseInLocation(inputTimeLayout, value, zone)
		if err == nil && (name == "since" || name == "until") {
			value = formatTimestamp(api.TimeOf(at))
		}
		if value != "" {
			normalized.Set(name, value)
		}
	}
	return normalized, !maps.EqualFunc(query, normalized, slices.Equal)
}

// parseAge parses a relative time, such as "7d" or "1h30m".
func parseAge(text string) (time.Duration, bool) {
	if age, err := units.ParseDuration(text); err == nil {
		return age, true
	}
	// ParseDuration refuses more than ten years, but a bookmark may use "9999d" for the whole history.
	digits, inDays := strings.CutSuffix(text, "d")
	days, err := strconv.ParseUint(digits, 10, 16)
	return time.Duration(days) * 24 * time.Hour, inDays && err == nil
}

func buildRunListPage(ctx context.Context, p *page) (string, any, error) {
	data := &runListData{queryFilters: p.queryFilters()}
	search, err := data.parseSearch(p)
	view := data.Get("view")
	if view == "" && search.Text != "" {
		view = "messages"
	}
	view = cmp.Or(view, "list")
	if err == nil && view != "list" && view != "messages" {
		err = invalidParamError("view", view, "list or messages")
	}
	if err == nil {
		err = data.fillSearchResults(ctx, p, search, view)
		data.IsTextInvalid = err != nil
	}
	switch {
	case saltpeter.CodeOf(err) == saltpeter.CodeInvalid:
		rejected := rejectedForm{Problem: api.NewProblem(err)}
		data.Problem = rejected.Message()
		data.Headline = "This search is not valid"
		p.errorStatus = rejected.Status
	case err != nil:
		return "", nil, err
	default:
		data.fillHeadlineAndLinks(ctx, p, search)
	}
	data.buildFilterControls(view)
	jobs, machines := p.state.JobNames(), p.state.MachineNames(ctx)
	data.JobNames = jobs[:min(len(jobs), maxOfferedNames)]
	data.MachineNames = machines[:min(len(machines), maxOfferedNames)]
	p.Title = data.Headline
	return "runs", data, nil
}

// fillSearchResults performs the search and stores the results in r. If view is "messages", the results are the
// messages that the runs printed. Otherwise they are the matching runs.
func (r *runListData) fillSearchResults(ctx context.Context, p *page, search summary.Search, view string) error {
	switch {
	case view == "messages":
		search.Limit = maxMessages
		messages, err := p.state.GroupOutputLines(ctx, search)
		if err != nil {
			return err
		}
		r.Messages = &messages
		r.End = messages.SearchEnd
		r.Chart = r.newRunHistogram(p, &messages)
	case search.Text != "":
		found, err := p.state.Search(ctx, search)
		if err != nil {
			return err
		}
		r.Runs = found.Items
		r.End = found.SearchEnd
	default:
		r.listRuns(p, search)
	}
	return nil
}

// runCount returns the number of runs that the search found.
func (r *runListData) runCount() int {
	if r.Messages != nil {
		return r.Messages.Runs
	}
	return len(r.Runs)
}

// fillHeadlineAndLinks sets the parts of the Runs page around the search results: the headline, the notes about unknown
// or removed names in the filters, and the links that continue the search in older runs.
func (r *runListData) fillHeadlineAndLinks(ctx context.Context, p *page, search summary.Search) {
	isEmpty := r.runCount() == 0
	var notes *api.FilterNotes
	if search.Before == 0 {
		notes = p.state.CheckFilterNames(ctx, &search.RunQuery, isEmpty)
	}
	if isEmpty && search.Before == 0 && p.state.MissesUnsuccessfulRuns(search.RunQuery) {
		r.OtherFailuresURL = r.URLWith("state", api.StateUnsuccessful)
	}
	r.Unknown = r.unknownNameNotes(unknownNamesExceptGroup(notes))
	if summary.IsRemovedJob(p.state.View, search.Job) {
		r.RemovedJobs = []string{search.Job}
	} else if notes != nil {
		r.RemovedJobs = notes.RemovedJobs
	}
	r.HistoryFrom = api.Time(p.state.View.HistoryFrom(search.Job))
	if cursor := p.pageReq.SearchCursor(r.End); cursor != "" {
		r.OlderURL = r.URLWith("cursor", cursor, "long", r.Get("long"))
		if len(r.Runs) < maxRunsPerPage && !r.HasAny("long") {
			r.ContinueURL = r.URLWith("cursor", r.Get("cursor"), "long", "1")
		}
		// The next page replaces this one, so this one must have nothing to say.
		isBlank := isEmpty && notes == nil && r.End.Missing == (api.MissingOutput{}) && r.End.Unreadable == 0
		if r.HasAny("long") && isBlank {
			r.ContinueURL = r.OlderURL
		}
	}
	r.Headline = r.headline(search)
	switch {
	case isEmpty && len(r.Unknown) > 0:
		r.Headline = r.Unknown[0].Message
		r.Unknown[0].Message = ""
	case isEmpty && search.UntilMillis != 0 && search.UntilMillis <= int64(r.HistoryFrom):
		r.Headline = beforeHistoryHeadline
	}
}

// parseSearch builds the search from the URL's parameters. It also fills in the form's Since and Until fields, and the
// pattern for highlighting matches.
func (r *runListData) parseSearch(p *page) (summary.Search, error) {
	query := maps.Clone(r.Values)
	ago, relative := parseAge(r.Get("since"))
	if relative {
		query.Set("since", formatTimestamp(api.TimeOf(p.now.Add(-ago))))
	}
	search, err := p.pageReq.ParseSearch(query)
	search.IgnoreCase = true
	search.Limit = maxRunsPerPage
	search.Lines = 1
	search.Budget = searchBudget
	if r.HasAny("long") {
		search.Budget = longSearchBudget
	}
	if since := cmp.Or(search.SinceMillis, search.ActiveSinceMillis); since != 0 && !relative {
		r.Since = time.UnixMilli(since).In(p.zone).Format(inputTimeLayout)
	}
	if search.UntilMillis != 0 {
		r.Until = time.UnixMilli(search.UntilMillis).In(p.zone).Format(inputTimeLayout)
	}
	pattern := search.Text
	if !search.Regexp {
		pattern = regexp.QuoteMeta(search.Text)
	}
	if pattern != "" {
		r.highlight, _ = regexp.Compile("(?i)" + pattern) // the search itself reports an invalid pattern
	}
	return search, err
}

// listRuns finds the matching runs without reading their output. The first page also lists unfinished runs at the top,
// however old they are.
func (r *runListData) listRuns(p *page, search summary.Search) {
	var found []api.Run
	found, r.End = p.state.Runs(search)
	for _, run := range found {
		r.Runs = append(r.Runs, api.FoundRun{Run: run})
	}
	if search.Before != 0 || search.State != nil || search.Unsuccessful {
		return
	}
	p.state.View.Unfinished(func(run *saltpeter.Run) bool {
		if search.MatchesRun(p.state.View, run) {
			r.HasMoreRunning = len(r.Running) == maxListedRunning
			if !r.HasMoreRunning {
				r.Running = append(r.Running, summary.RunOf(run))
			}
		}
		return !r.HasMoreRunning
	})
}

// buildFilterControls fills in the page's filter links and menus.
func (r *runListData) buildFilterControls(view string) {
	openEnded := queryFilters{r.path, maps.Clone(r.Values)}
	openEnded.Del("until")
	openEnded.Del("active_since")
	r.PeriodLinks = openEnded.filterLinks("since", r.Get("since")+r.Get("until"),
		"24 hours", "24h", "7 days", "7d", "All", "")
	r.ViewLinks = r.filterLinks("view", view, "List", "list", "By message", "messages")
	r.Menus = []selectMenu{
		r.newMenu("Run", "state",
			"unsuccessful", api.StateUnsuccessful,
			"failed", "failed",
			"ok", "ok",
			"killed", "killed",
			"running", "unfinished",
			"could not start", "launch-failed",
			"no machines", "no-targets",
		),
		r.newMenu("Machine’s result", "outcome",
			"failed", "failed",
			"timeout", "timeout",
			"lost", "lost",
			"unreachable", "unreachable",
			"not started", "not-started",
			"killed", "killed",
			"ok", "ok",
		),
		r.newMenu("Started by", "cause",
			"the schedule", "tick,misfire",
			"a person", "manual,rerun,exec",
			"a retry", "retry",
			"another job", "after",
		),
	}
}

// ActiveFilters describes the filters that are set, for the heading of the collapsed filter form.
func (r *runListData) ActiveFilters() string {
	var active []string
	add := func(label, value string) {
		if value != "" {
			active = append(active, label+" "+value)
		}
	}
	add("job", r.Get("job"))
	add("machine", r.Get("machine"))
	for _, m := range r.Menus {
		if i := slices.IndexFunc(m.Options, func(o []string) bool { return o[1] == m.Value }); i > 0 {
			add(strings.ToLower(m.Label), m.Options[i][0])
		}
	}
	add("started or killed by", r.Get("person"))
	add("from", strings.Replace(r.Since, "T", " ", 1))
	add("to", strings.Replace(r.Until, "T", " ", 1))
	if r.HasAny("regexp") {
		add("regular", "expression")
	}
	return strings.Join(active, ", ")
}

// UngroupedLineCount returns how many output lines the search left ungrouped because it found too many distinct
// messages. Runs with missing output are counted elsewhere.
func (r *runListData) UngroupedLineCount() int {
	if r.Messages == nil {
		return 0
	}
	return r.Messages.Ungrouped - r.Messages.UngroupedMissing
}

func (r *runListData) headline(search summary.Search) string {
	n := r.runCount()
	printed := " printed “" + abbreviateCommand(search.Text) + "”"
	subject := formatCount(n, "run", "runs")
	if search.Before != 0 {
		subject = formatCount(n, "older run", "older runs")
	}
	switch {
	case n == 0 && r.OlderURL != "":
		return "Nothing found so far"
	case n == 0 && r.End.Missing != (api.MissingOutput{}):
		return "Nothing found in the output that is still stored"
	case n == 0 && search.Text != "":
		return "No run" + printed
	case n == 0 && r.UngroupedLineCount() > 0:
		return "No messages to show"
	case n == 0 && r.Messages != nil && search.Outcome == nil && !search.Unsuccessful:
		return "No run failed on a machine"
	case n == 0:
		return "No run matches"
	case r.OlderURL != "" && search.Text == "" && r.Messages == nil:
		return "Runs"
	case r.OlderURL != "" || r.End.Missing != (api.MissingOutput{}):
		subject = "At least " + subject
	}
	switch {
	case search.Text != "":
		return subject + printed
	case r.Messages != nil:
		return subject + " ended with " + formatCount(r.Messages.Messages, "message", "different messages")
	default:
		return subject
	}
}

// Highlight escapes line, and wraps up to five matches of the search in mark elements.
func (r *runListData) Highlight(line string) template.HTML {
	var b strings.Builder
	copied := 0
	if r.highlight != nil {
		for _, loc := range r.highlight.FindAllStringIndex(line, 5) {
			if loc[0] < loc[1] {
				b.WriteString(template.HTMLEscapeString(line[copied:loc[0]]))
				b.WriteString("<mark>" + template.HTMLEscapeString(line[loc[0]:loc[1]]) + "</mark>")
				copied = loc[1]
			}
		}
	}
	return template.HTML(b.String() + template.HTMLEscapeString(line[copied:])) //nolint:gosec // escaped above
}

// placeholderPattern matches the placeholders in a message pattern such as "disk # is full on <machine>".
var placeholderPattern = regexp.MustCompile(`#|<machine>`)

// SearchPhrase returns a search term for finding other runs with the message m. It picks the message's longest fixed
// part, such as "is full on" in "disk # is full on <machine>". It returns "" if no part is suitable.
func (r *runListData) SearchPhrase(m api.Message) (longest string) {
	for _, part := range placeholderPattern.Split(m.Pattern, -1) {
		part = strings.TrimSpace(part)
		if len(part) > max(len(longest), 3) && strings.Contains(m.Examples[0].Line, part) {
			longest = part
		}
	}
	if example := m.Examples[0]; !r.HasAny("q") && example.State != "failed" && example.State != "ok" {
		// The line is the reason why the machine ended, and does not appear in its output.
		return ""
	}
	return longest
}

// MachinesText summarizes the results of a run's machines, such as "failed on 2 of 5 machines".
func (r *runListData) MachinesText(run api.Run) string {
	ignored := run.Counts["ignored"]
	counts := run.FailureCounts()
	switch {
	case run.Machine != nil:
		return run.Machine.Machine + ": " + stateLabel(run.Machine.State)
	case run.Counts["total"] == 0:
		return ""
	case counts.Killed > 0:
		return "killed " + describeFailureCounts(counts) + unreachableSuffix(ignored)
	case counts.Failed+counts.NotStarted > 0:
		return "failed " + describeFailureCounts(counts) + unreachableSuffix(ignored)
	case counts.Skipped > 0:
		return formatNumber(counts.Total-counts.Skipped-ignored) + " of " +
			formatCount(counts.Total, "machine", "machines") +
			skippedSuffix(counts.Skipped) + unreachableSuffix(ignored)
	default:
		return formatCount(run.Counts["total"], "machine", "machines") + unreachableSuffix(ignored)
	}
}

// RunURL returns the URL of a run that a search found, with the matching machine selected.
func (r *runListData) RunURL(f api.FoundRun) string {
	machine := ""
	if len(f.Lines) > 0 {
		machine = f.Lines[0].Machine
	} else if f.Run.Machine != nil {
		machine = f.Run.Machine.Machine
	}
	return buildURL("/ui/runs/"+pathEscape(f.Run.ID), "machine", machine)
}

// RunDurationInList formats how long a run took, not counting the time that it waited to start. For an unfinished
// run, it shows the time since the cluster recorded the start.
func (p *page) RunDurationInList(r api.Run) template.HTML {
	return p.RunDuration(&api.RunSummary{ID: r.ID, Started: r.Claimed, Ended: r.Ended})
}
