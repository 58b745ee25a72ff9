package ui

import (
	"cmp"
	"context"
	"fmt"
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
)

// Bounds of the page Runs.
const (
	runsTime     = 150 * time.Millisecond // of a search; then the page says how far it came
	longRunsTime = 5 * time.Second        // if the reader asks for that
	maxRuns      = 100
	maxMessages  = 50
	maxRunning   = 5
	fieldTime    = "2006-01-02T15:04" // as datetime-local has it
)

// runs is what the page Runs shows: runs, or their messages.
type runs struct {
	filters
	Headline     string
	Since, Until string // in the fields
	Times, Views []pick
	Choices      []menu
	Running      []api.Run // the longest first
	MoreRunning  bool
	Runs         []api.FoundRun
	Messages     *api.Messages
	Chart        *histogram
	End          api.SearchEnd
	Older        string // address
	Longer       string // address of the same search with more time
	HistoryFrom  api.Time
	match        *regexp.Regexp
}

// filters are the parameters in the address of a page that lists the history.
type filters struct {
	path string
	url.Values
}

func (p *page) filters() filters { return filters{p.r.URL.Path, p.r.URL.Query()} }

// With gives the address of the first page with some parameters changed.
func (f filters) With(params ...string) string {
	query := maps.Clone(f.Values)
	query.Del("cursor")
	query.Del("long")
	for pair := range slices.Chunk(params, 2) {
		query.Set(pair[0], pair[1])
	}
	var all []string
	for name := range query {
		all = append(all, name, query.Get(name))
	}
	return address(f.path, all...)
}

// picks gives a link for each value of a parameter. Words and values take turns.
func (f filters) picks(name, current string, choices ...string) (picks []pick) {
	for c := range slices.Chunk(choices, 2) {
		picks = append(picks, pick{c[0], f.With(name, c[1]), -1, c[1] == current})
	}
	return picks
}

// Any reports whether one of some parameters is set.
func (f filters) Any(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return f.Get(name) != "" })
}

// menu is a select of a form.
type menu struct {
	Label, Name, Value string
	Options            [][]string // word and value
}

// menu also offers what the address has chosen, such as a list of several values.
func (f filters) menu(label, name string, choices ...string) menu {
	m := menu{label, name, f.Get(name), slices.Collect(slices.Chunk(append([]string{"any", ""}, choices...), 2))}
	if !slices.ContainsFunc(m.Options, func(o []string) bool { return o[1] == m.Value }) {
		m.Options = append(m.Options, []string{m.Value, m.Value})
	}
	return m
}

// still serves a page that reads the history. It is made for one reader, so that a long search delays nobody else, and the script does not refresh
// it. What a form sent is first tidied into an address that means the same in every time zone.
func (u *UI) still(b builder) http.Handler {
	return u.visited(server.NeedRead, func(w http.ResponseWriter, r *http.Request, visit *server.PageRequest) error {
		p := newPage(r, visit)
		if query, changed := tidy(r.URL.Query(), p.zone); changed {
			http.Redirect(w, r, strings.TrimSuffix(r.URL.Path+"?"+query.Encode(), "?"), http.StatusSeeOther)
			return nil
		}
		v, err := p.buildFresh(b)
		switch {
		case r.Context().Err() != nil:
			return nil //nolint:nilerr // nobody is there any more
		case err != nil:
			return err
		case r.Header.Get("X-View") != "":
			u.sendView(w, r, v)
			return nil
		}
		return u.sendDocument(w, r, p, v)
	})
}

// tidy drops empty parameters, keeps the first value of each, and gives local times their zone.
func tidy(query url.Values, zone *time.Location) (tidied url.Values, changed bool) {
	tidied = url.Values{}
	for name, values := range query {
		value := cmp.Or(values...)
		if at, err := time.ParseInLocation(fieldTime, value, zone); err == nil && (name == "since" || name == "until") {
			value = stamp(api.TimeOf(at))
		}
		if value != "" {
			tidied.Set(name, value)
		}
	}
	return tidied, !maps.EqualFunc(query, tidied, slices.Equal)
}

// age reads a time before now as pages write it: "24h", "7d".
func age(text string) (time.Duration, bool) {
	for suffix, unit := range map[string]time.Duration{"m": time.Minute, "h": time.Hour, "d": 24 * time.Hour} {
		if digits, ok := strings.CutSuffix(text, suffix); ok {
			n, err := strconv.ParseUint(digits, 10, 16)
			return time.Duration(n) * unit, err == nil
		}
	}
	return 0, false
}

func runsPage(ctx context.Context, p *page) (string, any, error) {
	it := &runs{filters: p.filters(), HistoryFrom: api.Time(p.state.View.HistoryFrom(""))}
	s, err := it.search(p)
	if err != nil {
		return "", nil, err
	}
	view := it.Get("view")
	switch {
	case view == "messages" || view == "" && s.Text != "":
		view, s.Limit = "messages", maxMessages
		var m api.Messages
		m, err = p.state.Messages(ctx, s)
		it.Messages, it.End, it.Chart = &m, m.SearchEnd, it.histogram(p, &m)
	case view != "" && view != "list":
		err = badAddress("view", view, "list or messages")
	case s.Text != "":
		var found api.Found
		found, err = p.state.Search(ctx, s)
		it.Runs, it.End = found.Items, found.SearchEnd
	default:
		it.list(p, s)
	}
	if err != nil {
		return "", nil, err
	}
	if cursor := p.visit.Cursor(it.End); cursor != "" {
		it.Older = it.With("cursor", cursor, "long", it.Get("long"))
		if len(it.Runs) < maxRuns && !it.Any("long") {
			it.Longer = it.With("cursor", it.Get("cursor"), "long", "1")
		}
	}
	it.offer(cmp.Or(view, "list"))
	it.Headline = it.headline(s)
	p.Title = it.Headline
	return "runs", it, nil
}

// search reads the address.
func (r *runs) search(p *page) (summary.Search, error) {
	query := maps.Clone(r.Values)
	ago, relative := age(r.Get("since"))
	if relative {
		query.Set("since", stamp(api.TimeOf(p.now.Add(-ago))))
	}
	s, err := p.visit.Search(query)
	s.IgnoreCase, s.Limit, s.Lines, s.Budget = true, maxRuns, 1, runsTime
	if r.Any("long") {
		s.Budget = longRunsTime
	}
	if s.SinceMillis != 0 && !relative {
		r.Since = time.UnixMilli(s.SinceMillis).In(p.zone).Format(fieldTime)
	}
	if s.UntilMillis != 0 {
		r.Until = time.UnixMilli(s.UntilMillis).In(p.zone).Format(fieldTime)
	}
	pattern := s.Text
	if !s.Regexp {
		pattern = regexp.QuoteMeta(s.Text)
	}
	if pattern != "" {
		r.match, _ = regexp.Compile("(?i)" + pattern) // the search reports a mistake in it
	}
	return s, err
}

// list finds runs without reading their output. On the first page the unfinished ones come first, however old they are.
func (r *runs) list(p *page, s summary.Search) {
	var found []api.Run
	found, r.End = p.state.Runs(s)
	for _, run := range found {
		r.Runs = append(r.Runs, api.FoundRun{Run: run})
	}
	if s.Before != 0 || s.State != nil {
		return
	}
	p.state.View.Unfinished(func(run *saltpeter.Run) bool {
		if s.Passes(p.state.View, run) {
			if r.MoreRunning = len(r.Running) == maxRunning; !r.MoreRunning {
				r.Running = append(r.Running, summary.RunOf(run))
			}
		}
		return !r.MoreRunning
	})
}

// offer sets the links and menus.
func (r *runs) offer(view string) {
	open := filters{r.path, maps.Clone(r.Values)}
	open.Del("until")
	r.Times = open.picks("since", r.Get("since")+r.Get("until"), "24 hours", "24h", "7 days", "7d", "All", "")
	r.Views = r.picks("view", view, "List", "list", "By message", "messages")
	r.Choices = []menu{
		r.menu("Run", "state", "failed", "failed", "ok", "ok", "killed", "killed", "running", "unfinished", "could not start", "launch-failed", "no machines", "no-targets"),
		r.menu("Machine’s result", "outcome", "failed", "failed", "timeout", "timeout", "lost", "lost", "unreachable", "unreachable", "not started", "not-started", "killed", "killed", "ok", "ok"),
		r.menu("Started by", "cause", "the schedule", "tick,misfire", "a person", "manual,rerun,exec", "a retry", "retry", "another job", "after"),
	}
}

// Active says which filters are set, for the line above the closed form.
func (r *runs) Active() string {
	var set []string
	add := func(word, value string) {
		if value != "" {
			set = append(set, word+" "+value)
		}
	}
	add("job", r.Get("job"))
	add("machine", r.Get("machine"))
	for _, m := range r.Choices {
		if i := slices.IndexFunc(m.Options, func(o []string) bool { return o[1] == m.Value }); i > 0 {
			add(strings.ToLower(m.Label), m.Options[i][0])
		}
	}
	add("started or killed by", r.Get("person"))
	add("from", strings.Replace(r.Since, "T", " ", 1))
	add("to", strings.Replace(r.Until, "T", " ", 1))
	if r.Any("regexp") {
		add("regular", "expression")
	}
	return strings.Join(set, ", ")
}

// Ungrouped returns the number of lines that are in no message, except those that End.Missing explains.
func (r *runs) Ungrouped() int {
	if r.Messages == nil {
		return 0
	}
	return r.Messages.Ungrouped - r.Messages.UngroupedMissing
}

func (r *runs) headline(s summary.Search) string {
	n, text := len(r.Runs), " printed “"+brief(s.Text)+"”"
	if r.Messages != nil {
		n = r.Messages.Runs
	}
	what := count(n, "run", "runs")
	if s.Before != 0 {
		what = count(n, "older run", "older runs")
	}
	switch {
	case n == 0 && r.Older != "":
		return "Nothing found so far"
	case n == 0 && r.End.Missing != (api.MissingOutput{}):
		return "Nothing found in the output that is still stored"
	case n == 0 && s.Text != "":
		return "No run" + text
	case n == 0 && r.Ungrouped() > 0:
		return "No messages to show"
	case n == 0 && r.Messages != nil && s.Outcome == nil:
		return "No run failed on a machine"
	case n == 0:
		return "No run matches"
	case r.Older != "" && s.Text == "" && r.Messages == nil:
		return "Runs"
	case r.Older != "" || r.End.Missing != (api.MissingOutput{}):
		what = "At least " + what
	}
	switch {
	case s.Text != "":
		return what + text
	case r.Messages != nil:
		return what + " ended with " + count(r.Messages.Messages, "message", "different messages")
	default:
		return what
	}
}

// Mark writes a line with what was searched for marked.
func (r *runs) Mark(line string) template.HTML {
	var b strings.Builder
	done := 0
	if r.match != nil {
		for _, at := range r.match.FindAllStringIndex(line, 5) {
			if at[0] < at[1] {
				b.WriteString(template.HTMLEscapeString(line[done:at[0]]) + "<mark>" + template.HTMLEscapeString(line[at[0]:at[1]]) + "</mark>")
				done = at[1]
			}
		}
	}
	return template.HTML(b.String() + template.HTMLEscapeString(line[done:])) //nolint:gosec // escaped above
}

// placeholders are what the pattern of a message has for the parts that vary.
var placeholders = regexp.MustCompile(`#|<machine>`)

// Phrase gives the longest part of a message that does not vary, to search for all runs that printed it; empty if there is none.
func (r *runs) Phrase(m api.Message) (longest string) {
	for _, part := range placeholders.Split(m.Pattern, -1) {
		if part = strings.TrimSpace(part); len(part) > max(len(longest), 3) && strings.Contains(m.Examples[0].Line, part) {
			longest = part
		}
	}
	if e := m.Examples[0]; !r.Any("q") && e.State != "failed" && e.State != "ok" { // the line says why it ended, and is not in its output
		return ""
	}
	return longest
}

// Machines says on how many machines a run went how.
func (r *runs) Machines(run api.Run) string {
	failed := 0
	for state, n := range run.Counts {
		if class(state) == "bad" {
			failed += n
		}
	}
	all := count(run.Counts["total"], "machine", "machines")
	switch {
	case run.Machine != nil:
		return run.Machine.Machine + ": " + word(run.Machine.State)
	case run.Counts["total"] == 0:
		return ""
	case failed > 0:
		return fmt.Sprintf("failed on %s of %s", number(failed), all)
	default:
		return all
	}
}

// Address leads to a run, and there to the machine that it was found by.
func (r *runs) Address(f api.FoundRun) string {
	machine := ""
	if len(f.Lines) > 0 {
		machine = f.Lines[0].Machine
	} else if f.Run.Machine != nil {
		machine = f.Run.Machine.Machine
	}
	return address("/ui/runs/"+escape(f.Run.ID), "machine", machine)
}

// Lasted writes how long a run took, or has been running.
func (p *page) Lasted(r api.Run) template.HTML {
	return p.Took(&api.RunSummary{Started: r.Claimed, Ended: r.Ended})
}
