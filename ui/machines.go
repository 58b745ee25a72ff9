package ui

import (
	"context"
	"net/http"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
)

// machines is what is known of the machines that jobs ran on.
type machines struct {
	api.MachineList
	Headline, Below string
	Query, State    string
	Picks           []pick
	Chosen          *api.MachineSummary
	Checks          []api.Check // what a search for faults found
	Sought          bool
}

func machinesPage(ctx context.Context, p *page) (string, any, error) {
	query := p.r.URL.Query()
	it := &machines{Query: query.Get("q"), State: query.Get("state")}
	var err error
	if it.MachineList, err = p.state.Machines(ctx, it.Query, it.State); err != nil {
		return "", nil, err
	}
	if name := query.Get("machine"); name != "" {
		m, err := p.state.Machine(ctx, name)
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
	away, failed := it.Counts["unreachable"], it.Counts["failed"]
	switch {
	case it.Total == 0:
		it.Headline, it.Below = "No machine is known yet", "Machines appear here when a job has run on them."
	case away == 1:
		it.Headline = "1 of " + count(it.Total, "machine", "machines") + " is unreachable"
	case away > 1:
		it.Headline = number(away) + " of " + count(it.Total, "machine", "machines") + " are unreachable"
	case it.Total == 1:
		it.Headline = "The only machine answers"
	default:
		it.Headline = "All " + number(it.Total) + " machines answer"
	}
	switch {
	case it.Total == 0:
	case failed == 0:
		it.Below = "None has failed at anything in the last 7 days."
	case failed == 1:
		it.Below = "1 has failed at something in the last 7 days."
	default:
		it.Below = number(failed) + " have failed at something in the last 7 days."
	}
	p.Title = it.Headline
	for _, c := range []struct{ state, word string }{{"", "All"}, {"unreachable", "Unreachable"}, {"failed", "Failed lately"}, {"maintenance", "In maintenance"}, {"old", "Old wrapper"}} {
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

// Address gives the address of the page with another machine.
func (m *machines) Address(name string) string {
	return address("/ui/machines", "machine", name, "q", m.Query, "state", m.State)
}

// look serves the forms that ask machines or receivers something: the answer is the page with what they said.
func (u *UI) look(b builder) http.HandlerFunc {
	return u.visited(server.NeedDiagnose, func(w http.ResponseWriter, r *http.Request, visit *server.Visit) error {
		r.Body = http.MaxBytesReader(w, r.Body, maxForm)
		p := u.newPage(w, r, visit)
		v, err := p.buildFresh(b)
		if err != nil {
			return err
		}
		return u.sendDocument(w, r, p, v)
	})
}
