package ui

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
)

// machines is what is known of the machines that jobs ran on.
type machines struct {
	api.MachineList
	Headline     string
	Query, State string
	Picks        []pick
	First, Rest  []api.MachineSummary // of Notable: shown, and folded
	Silent       int                  // machines that don't answer, for any reason
	Chosen       *api.MachineSummary
	Checks       []api.Check // what a diagnosis found
	Sought       bool
}

const shownMachines = 15

func machinesPage(ctx context.Context, p *page) (string, any, error) {
	query := p.r.URL.Query()
	it := &machines{Query: query.Get("q"), State: query.Get("state")}
	if it.State != "" && !slices.Contains(summary.MachineStates, it.State) {
		return "", nil, badAddress("state", it.State, "one of "+strings.Join(summary.MachineStates, ", "))
	}
	var err error
	if it.MachineList, err = p.state.Machines(ctx, it.Query, it.State, p.Group); err != nil {
		return "", nil, err
	}
	if name := query.Get("machine"); name != "" {
		m, err := p.state.Machine(ctx, name, p.Group)
		if err != nil {
			return "", nil, err
		}
		it.Chosen = &m
		if p.r.Method == http.MethodPost {
			if it.Checks, err = p.visit.Doctor(ctx, name); err != nil {
				return "", nil, err
			}
			it.Sought = true
		}
	}
	if it.First = it.Notable; it.Query == "" && it.State == "" {
		it.First, it.Rest = split(it.Notable, shownMachines)
	}
	it.Silent = it.Counts["unreachable"] + it.Counts["silent"]
	it.Headline = it.headline()
	p.Title = it.Headline
	for _, c := range []struct{ state, word string }{{"", "All"}, {"unreachable", "Unreachable"}, {"silent", "Silent"}, {"failed", "With failures"}, {"maintenance", "In maintenance"}, {"old", "Old wrapper"}} {
		n := it.Counts[c.state]
		if c.state == "" {
			n = it.Total
		}
		if n > 0 || c.state == it.State {
			it.Picks = append(it.Picks, pick{c.word, address("/ui/machines", "state", c.state, "q", it.Query), n, c.state == it.State})
		}
	}
	return "machines", it, nil
}

// headline says how many machines answer. Nothing is known of those in maintenance: no job runs there.
func (m *machines) headline() string {
	noun := "machine"
	if m.Query != "" {
		noun = "matching machine"
	}
	all, off := count(m.Total, noun, noun+"s"), m.Counts["maintenance"]
	switch {
	case m.Total == 0 && m.Query != "":
		return "No machine matches"
	case m.Total == 0:
		return "No machines yet"
	case m.Silent == 1:
		return "1 of " + all + " does not answer"
	case m.Silent > 1:
		return number(m.Silent) + " of " + all + " do not answer"
	case off > 0:
		return count(m.Total-off, noun+" answers", noun+"s answer") + ", " + count(off, "is", "are") + " in maintenance"
	case m.Total == 1:
		return "The only " + noun + " answers"
	default:
		return "All " + all + " answer"
	}
}

// Runs gives the address of the chosen machine's runs, with more filters.
func (m *machines) Runs(filters ...string) string {
	return address("/ui/runs", append(filters, "machine", m.Chosen.Name)...)
}

// Address gives the address of the page with another machine.
func (m *machines) Address(name string) string {
	return address("/ui/machines", "machine", name, "q", m.Query, "state", m.State)
}

// look serves the forms that ask machines or receivers something: the answer is the page with what they said.
func (u *UI) look(b builder) http.HandlerFunc {
	return u.visited(server.NeedDiagnose, func(w http.ResponseWriter, r *http.Request, visit *server.PageRequest) error {
		r.Body = http.MaxBytesReader(w, r.Body, maxForm)
		p := newPage(r, visit)
		v, err := p.buildFresh(b)
		if err != nil {
			return err
		}
		return u.sendDocument(w, r, p, v)
	})
}
