package server

import (
	"net/url"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// Pages read their filters as the API does, with the same names, cursors and errors.

// asking gives a call with a page's parameters. An empty field of a form is no filter.
func (v *PageRequest) asking(query url.Values) *call {
	v.c.params, v.c.invalid = params{}, nil
	for name := range query {
		if value := query.Get(name); value != "" {
			v.c.params[name] = value
		}
	}
	return v.c
}

// Search reads the parameters of GET search.
func (v *PageRequest) Search(query url.Values) (summary.Search, error) {
	s := v.asking(query).searchQuery()
	return s, v.c.invalid
}

// Cursor gives the value of "cursor" that continues a search; empty if it is at its end.
func (v *PageRequest) Cursor(end api.SearchEnd) string {
	setCursor(&end)
	return end.NextCursor
}

// Activity answers as GET activity does.
func (v *PageRequest) Activity(sc *summary.Summarizer, query url.Values) (api.Activity, error) {
	q := v.asking(query).activityQuery()
	if v.c.invalid != nil {
		return api.Activity{}, v.c.invalid
	}
	return v.c.activity(sc, q)
}

// MayListTokens reports whether the person may see tokens.
func (v *PageRequest) MayListTokens() bool { return v.May(needTokens) }
