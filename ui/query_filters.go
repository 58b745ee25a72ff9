package ui

import (
	"maps"
	"net/url"
	"slices"
)

// List pages, such as Runs and Activity, keep their filters in the URL's query. This file builds the links and menus
// that change one filter and keep the others.

// filterLink is a link that selects one value of a filter, such as "Failing" on the Jobs page.
type filterLink struct {
	Label, URL string
	Count      int  // number of matches, or noCount
	IsCurrent  bool // the page already shows this value
}

// noCount is the Count of a filterLink that shows no number.
const noCount = -1

// queryFilters holds the URL path and query parameters that filter a list page, such as Runs or Activity.
type queryFilters struct {
	path string
	url.Values
}

func (p *page) queryFilters() queryFilters { return queryFilters{p.r.URL.Path, p.r.URL.Query()} }

// URLWith returns the current URL with some query parameters replaced. params alternates names and values. The URL
// leads to the first page of results, unless params sets a cursor.
func (f queryFilters) URLWith(params ...string) string {
	query := maps.Clone(f.Values)
	query.Del("cursor")
	query.Del("long") // gives one search on the Runs page more time
	for pair := range slices.Chunk(params, 2) {
		query.Set(pair[0], pair[1])
	}
	var pairs []string
	for name := range query {
		pairs = append(pairs, name, query.Get(name))
	}
	return buildURL(f.path, pairs...)
}

// filterLinks returns one link for each choice of the named query parameter. The choices are given in pairs: a label,
// then a value.
func (f queryFilters) filterLinks(name, current string, choices ...string) (links []filterLink) {
	for choice := range slices.Chunk(choices, 2) {
		label, value := choice[0], choice[1]
		links = append(links, filterLink{
			Label: label, URL: f.URLWith(name, value), Count: noCount, IsCurrent: value == current,
		})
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
	m := selectMenu{Label: label, Name: name, Value: f.Get(name), Options: [][]string{{"any", ""}}}
	m.Options = slices.AppendSeq(m.Options, slices.Chunk(choices, 2))
	if _, ok := m.selectedLabel(); !ok {
		m.Options = append(m.Options, []string{m.Value, m.Value})
	}
	return m
}

// selectedLabel returns the label of the option that has the menu's current value.
func (m selectMenu) selectedLabel() (label string, ok bool) {
	for _, option := range m.Options {
		label, value := option[0], option[1]
		if value == m.Value {
			return label, true
		}
	}
	return "", false
}
