package ui

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/text/suggest"
)

// A user who misspells a name, such as a job's, would get an empty list or a bare 404 page. This file builds the notes
// that say which name is unknown, and that link to similar names.

// unknownNameNote tells the user that a name in a filter, such as a misspelled job name, matches nothing.
type unknownNameNote struct {
	Message     string // empty if the page's headline already reports the name
	Suggestions []filterLink
}

// unknownNameNotes returns a note for each unknown name in the page's filters. Each note suggests similar names, as
// links to the current page with the name corrected.
func (f queryFilters) unknownNameNotes(unknown []api.UnknownName) (notes []unknownNameNote) {
	for _, u := range unknown {
		note := unknownNameNote{Message: capitalize(u.Message)}
		for _, suggestion := range u.Suggestions {
			// A filter may list several names. Replace only the unknown one.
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

// unknownNamesExceptGroup returns the filter values that match nothing, such as a misspelled job name. It leaves out an
// unknown job group, because every page already warns about one. The notes argument may be nil.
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
	List  filterLink // link to the list of all jobs or machines
}

// buildUnknownNamePage builds the 404 page for a job or machine that doesn't exist. The page suggests similar names
// from knownNames, and calls urlFor to link to each one. listLink leads to the full list, such as "All jobs".
func buildUnknownNamePage(
	p *page, title, name string, knownNames []string, listLink filterLink, urlFor func(string) string,
) (templateName string, data any, err error) {
	var note unknownNameNote
	for _, suggestion := range suggest.Similar(name, knownNames) {
		note.Suggestions = append(note.Suggestions, filterLink{Label: suggestion, URL: urlFor(suggestion)})
	}
	p.Title = title
	p.errorStatus = http.StatusNotFound
	return "unknown-name", unknownNameData{Notes: []unknownNameNote{note}, List: listLink}, nil
}
