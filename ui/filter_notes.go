package ui

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/suggest"
)

// unknownNameNote is the template data for a name in a filter that matches nothing.
type unknownNameNote struct {
	Message     string // empty if the page's headline says it
	Suggestions []filterLink
}

// unknownNameNotes returns a note for each name in the page's filters that matches nothing. A note suggests similar
// names. Each suggestion links to the current page, with the suggested name in place of the unknown one.
func (f queryFilters) unknownNameNotes(unknown []api.UnknownName) (notes []unknownNameNote) {
	for _, u := range unknown {
		note := unknownNameNote{Message: capitalize(u.Message)}
		for _, suggestion := range u.Suggestions {
			value := suggestion
			names := summary.SplitNames(f.Get(u.Filter))
			if i := slices.Index(names, u.Name); i >= 0 {
				names[i] = suggestion
				value = strings.Join(names, ",")
			}
			note.Suggestions = append(note.Suggestions, filterLink{Label: suggestion, URL: f.URLWith(u.Filter, value)})
		}
		notes = append(notes, note)
	}
	return notes
}

// unknownNamesExceptGroup returns the filter values that match nothing, such as a misspelled job name. It omits an
// unknown job group, which every page already reports. notes may be nil.
func unknownNamesExceptGroup(notes *api.FilterNotes) []api.UnknownName {
	if notes == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(notes.Unknown), func(u api.UnknownName) bool { return u.Filter == "group" })
}

// findUnknownGroup returns a note if the URL selects a group that has neither jobs nor runs.
func (p *page) findUnknownGroup(ctx context.Context) []unknownNameNote {
	if !p.IsUnknownGroup() {
		return nil
	}
	const matchedNoRuns = true
	notes := p.state.CheckFilterNames(ctx, &summary.RunQuery{Group: p.Group}, matchedNoRuns)
	if notes == nil {
		return nil
	}
	filters := queryFilters{path: p.r.URL.EscapedPath(), Values: p.r.URL.Query()}
	return filters.unknownNameNotes(notes.Unknown)
}

// unknownNameData is the template data of the page for a job or machine that doesn't exist.
type unknownNameData struct {
	Notes []unknownNameNote
	List  filterLink // leads to the names that do exist
}

// buildUnknownNamePage builds the 404 page for a job or machine that doesn't exist. The page suggests similar names
// from known. urlFor returns the URL for each suggestion. list is a link such as "All jobs".
func buildUnknownNamePage(
	p *page, title, name string, known []string, list filterLink, urlFor func(string) string,
) (string, any, error) {
	var note unknownNameNote
	for _, suggestion := range suggest.Similar(name, known) {
		note.Suggestions = append(note.Suggestions, filterLink{Label: suggestion, URL: urlFor(suggestion)})
	}
	p.Title = title
	p.errorStatus = http.StatusNotFound
	return "unknown-name", unknownNameData{Notes: []unknownNameNote{note}, List: list}, nil
}
