package server

import (
	"context"
	"net/http"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// PageRequest is a request for a page. It passed the check that requests of the API pass, and gives pages what the API gives programs.
type PageRequest struct {
	c     *call
	scene *summary.Summarizer // what its summaries are made of, once one was asked for
}

// Visit checks who asks for a page. The error is one that api.NewProblem shows.
func (s *Server) Visit(w http.ResponseWriter, r *http.Request, origin Origin, need Need) (*PageRequest, error) {
	c := s.call(w, r, origin)
	if err := c.admit(need); err != nil {
		return nil, err
	}
	return &PageRequest{c: c}, nil
}

// Who tells who asks.
func (v *PageRequest) Who() api.Who {
	who := v.c.who
	out := api.Who{Name: who.name, How: who.how, Groups: who.groups}
	if who.role != 0 {
		out.Role = saltpeter.GrantText(who.role, who.groups)
	}
	return out
}

// May reports whether the person may do what needs that.
func (v *PageRequest) May(need Need) bool { return v.c.who.role >= rights[need].role }

// pageWait is how long a page waits for a leader before it shows what this node knows.
const pageWait = 500 * time.Millisecond

// Look gives what the summaries of this visit are made of: all of them show the same state.
func (v *PageRequest) Look(ctx context.Context) (*summary.Summarizer, error) {
	if v.scene != nil {
		return v.scene, nil
	}
	now := v.c.s.cfg.Node.Contact()
	stale := now.Leader == "" || !now.Working
	var got summary.View
	var err error
	if !stale {
		short, cancel := context.WithTimeout(ctx, pageWait)
		got, err = v.c.read(short, false)
		cancel()
		stale = err != nil
	}
	if stale {
		got, err = v.c.read(ctx, true)
	}
	if err != nil {
		return nil, err
	}
	v.scene = v.c.s.summaries.At(got)
	v.scene.Stale = stale
	return v.scene, nil
}

// Stream reserves a place among those who follow something, and lifts the deadlines that are made for short answers. The caller gives the
// place back.
func (v *PageRequest) Stream() (release func(), err error) { return v.c.stream() }

// Ended reports whether a page that is followed has to end because its token is not good any more.
func (v *PageRequest) Ended() bool { return v.c.ended() }

// Stopping gives a channel that is closed when the server is about to stop.
func (v *PageRequest) Stopping() <-chan struct{} { return v.c.stopping() }

// Index gives the index of the newest entry in this node's replicated state that changed something. It costs nothing.
func (v *PageRequest) Index() uint64 {
	if v.c.s.cfg.Touched != nil {
		last, _ := v.c.s.cfg.Touched.Last()
		return last
	}
	got, err := v.c.s.cfg.Node.Read(v.c.r.Context(), true)
	if err != nil {
		return 0
	}
	return got.Index()
}
