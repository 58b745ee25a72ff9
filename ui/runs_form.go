package ui

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/text/grep"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// This file handles the search form of the Runs page. The form's values are in the URL's query, such as
// "?job=backup&state=failed&since=7d&q=disk+full".

// parseSearch builds the search from the URL's parameters. It also fills in the form's Since and Until fields, and the
// pattern for highlighting matches.
func (r *runListData) parseSearch(p *page) (summary.Search, error) {
	// The API accepts only absolute times, so convert an age such as "7d".
	query := maps.Clone(r.Values)
	ago, isRelative := parseAge(r.Get("since"))
	if isRelative {
		query.Set("since", formatTimestamp(api.TimeOf(p.now.Add(-ago))))
	}
	search, err := p.pageReq.ParseSearch(query) // the form is filled in even if this fails
	search.IgnoreCase = true
	search.Limit = maxRunsPerPage
	search.LinesPerRun = 1 // matching lines per run
	search.Budget = searchBudget
	if r.HasAny("long") {
		search.Budget = longSearchBudget
	}

	since := cmp.Or(search.SinceMillis, search.ActiveSinceMillis)
	if since != 0 && !isRelative {
		r.Since = time.UnixMilli(since).In(p.zone).Format(inputTimeLayout)
	}
	if search.UntilMillis != 0 {
		r.Until = time.UnixMilli(search.UntilMillis).In(p.zone).Format(inputTimeLayout)
	}

	const ignoreCase = true
	r.highlight, _ = grep.Compile(search.Text, search.Regexp, ignoreCase) // the search reports an invalid pattern
	return search, err
}

// parseAge parses how long ago something was, such as "7d" or "1h30m". It returns false if text is not a duration.
func parseAge(text string) (time.Duration, bool) {
	if age, err := units.ParseDuration(text); err == nil {
		return age, true
	}
	// ParseDuration refuses more than ten years, but a bookmark may use "9999d" for the whole history.
	digits, inDays := strings.CutSuffix(text, "d")
	days, err := strconv.ParseUint(digits, 10, 16) // 16 bits, so that the duration can't overflow
	return time.Duration(days) * 24 * time.Hour, inDays && err == nil
}

// normalizeQuery converts the query of a submitted search form to its canonical form. The result has no empty
// parameters, only one value for each name, and times in UTC instead of the given zone.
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

// buildFilterControls fills in the links and menus that filter the list of runs.
func (r *runListData) buildFilterControls(view string) {
	// A link such as "24 hours" replaces the whole period, so it must drop the other time parameters.
	openEnded := queryFilters{r.path, maps.Clone(r.Values)}
	openEnded.Del("until")
	openEnded.Del("active_since")
	currentPeriod := r.Get("since") + r.Get("until") // matches none of the links if "until" is a time
	// The choices of all links and menus are given in pairs: a label, and then the value of the query parameter.
	r.PeriodLinks = openEnded.filterLinks("since", currentPeriod, "24 hours", "24h", "7 days", "7d", "All", "")

	r.ResultLinks = r.filterLinks("state", r.Get("state"), "Any", "", "Failed", api.StateUnsuccessful)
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
		if m.Value != "" {
			selected, _ := m.selectedLabel()
			add(strings.ToLower(m.Label), selected)
		}
	}
	add("started or killed by", r.Get("person"))
	add("from", strings.Replace(r.Since, "T", " ", 1))
	add("to", strings.Replace(r.Until, "T", " ", 1))
	if r.HasAny("regexp") {
		active = append(active, "regular expression")
	}
	return strings.Join(active, ", ")
}
