package ui

import (
	"context"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// A job can apply Salt states, which are steps of configuration management such as "this package is installed". The
// page of such a run lists the states that changed something or failed.

// maxListedSaltStates is the maximum number of Salt states that a run's page lists.
const (
	// maxListedSaltStates is how many states a run's page lists.
	maxListedSaltStates = 100
	// saltStatesTimeout limits the time that a run's page spends parsing Salt state results from the run's output.
	saltStatesTimeout = 2 * time.Second
)

// saltStateList is the template data for the Salt states of one run.
type saltStateList struct {
	Items []api.SaltState
	// Incomplete is true if the run has more states, or if its output could not be read in time.
	Incomplete bool
}

// listSaltStates returns the states that changed, would change or failed in a run. The list is empty for a run that
// applies no states.
func (p *page) listSaltStates(ctx context.Context, run string) saltStateList {
	ctx, cancel := context.WithTimeout(ctx, saltStatesTimeout)
	defer cancel()
	search := summary.SaltStateSearch{Limit: maxListedSaltStates, Run: run}
	states, err := p.state.SaltStates(ctx, search)
	wasFullyRead := err == nil && states.Complete && !states.Truncated
	hasMore := states.Total > len(states.Items)
	return saltStateList{Items: states.Items, Incomplete: !wasFullyRead || hasMore}
}

// Class returns the CSS class for the result of a Salt state.
func (saltStateList) Class(result string) string {
	switch result {
	case api.SaltStateChanged:
		return "ok"
	case api.SaltStateWouldChange:
		return "warn"
	default:
		return "bad"
	}
}

// Label returns the text to show for the result of a Salt state, such as "would change".
func (saltStateList) Label(result string) string { return strings.ReplaceAll(result, "-", " ") }
