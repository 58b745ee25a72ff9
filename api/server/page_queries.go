package server

import (
	"net/url"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// Pages parse their filters like the API does, with the same parameter names, cursors and errors.

// withParams replaces the request's query parameters with those in query, and returns the underlying apiCall. It omits
// parameters with empty values, such as those from blank form fields.
func (p *PageRequest) withParams(query url.Values) *apiCall {
	p.c.params = queryParams{}
	p.c.paramErr = nil
	for name := range query {
		if value := query.Get(name); value != "" {
			p.c.params[name] = value
		}
	}
	return p.c
}

// ParseSearch parses query as the parameters of GET /api/v1/search.
func (p *PageRequest) ParseSearch(query url.Values) (summary.Search, error) {
	search := p.withParams(query).parseSearchParams()
	return search, p.c.paramErr
}

// SearchCursor returns the cursor that continues a search, or "" if the search is complete.
func (p *PageRequest) SearchCursor(end api.SearchEnd) string {
	setSearchNextCursor(&end)
	return end.NextCursor
}

// Activity returns the same result as GET /api/v1/activity with the parameters in query.
func (p *PageRequest) Activity(summarizer *summary.Summarizer, query url.Values) (api.Activity, error) {
	q := p.withParams(query).parseActivityQuery()
	if p.c.paramErr != nil {
		return api.Activity{}, p.c.paramErr
	}
	return p.c.buildActivityPage(summarizer, q)
}

// MayListTokens reports whether the caller may list tokens.
func (p *PageRequest) MayListTokens() bool { return p.May(needTokens) }
