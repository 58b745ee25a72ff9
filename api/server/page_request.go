package server

import (
	"context"
	"net/http"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// pageRankingTimeout limits how long a web page spends ranking machines by their failures. API requests have no time
// limit. See [summary.Summarizer.RankingTimeout].
const pageRankingTimeout = 100 * time.Millisecond

// PageRequest is an authorized request for a web page. It has passed the same access check as an API request, and
// offers the page the same operations as the API.
type PageRequest struct {
	c          *apiCall
	summarizer *summary.Summarizer // set by the first call of Summarizer
}

// AuthorizePage checks that the sender of a request for a web page has the given permission, and that its filters are
// within the limits. Pass any error to api.NewErrorBody to show it to the user.
func (s *Server) AuthorizePage(
	w http.ResponseWriter, r *http.Request, origin Origin, need Permission,
) (*PageRequest, error) {
	c := s.newCall(w, r, origin)
	if err := c.authorize(need); err != nil {
		return nil, err
	}
	if err := checkFilterLimits(r.URL.Query(), "q"); err != nil {
		return nil, err
	}
	return &PageRequest{c: c}, nil
}

// Caller returns the caller's identity.
func (p *PageRequest) Caller() api.Who {
	caller := p.c.caller
	out := api.Who{Name: caller.name, AuthMethod: caller.authMethod, Groups: caller.groups}
	if caller.role != noRole {
		out.Role = model.FormatRoleSpec(caller.role, caller.groups)
	}
	return out
}

// Role returns the caller's role, without its groups.
func (p *PageRequest) Role() model.Role { return p.c.caller.role }

// May reports whether the caller has the given permission.
func (p *PageRequest) May(need Permission) bool { return p.c.caller.role >= permissions[need].minRole }

// LimitRead calls read within the node's limit on readers.
func (p *PageRequest) LimitRead(ctx context.Context, read func(context.Context) error) error {
	return p.c.inTurn(ctx, read)
}

// pageReadTimeout is how long a page waits for a leader before it shows this node's own state.
const pageReadTimeout = 500 * time.Millisecond

// Summarizer returns the object from which the page reads its data. Every call returns the same one, so all parts of
// the page show the same state.
func (p *PageRequest) Summarizer(ctx context.Context) (*summary.Summarizer, error) {
	if p.summarizer != nil {
		return p.summarizer, nil
	}
	view, stale, err := p.readStateForPage(ctx)
	if err != nil {
		return nil, err
	}

	p.summarizer = p.c.summarizerFor(view)
	p.summarizer.Stale = stale
	p.summarizer.IgnoreUnstartedTargets = true // don't blame machines that a stopped run never reached
	p.summarizer.IgnoreCase = true
	p.summarizer.RankingTimeout = pageRankingTimeout
	return p.summarizer, nil
}

// readStateForPage returns the up-to-date replicated state if a leader responds within pageReadTimeout. Otherwise it
// returns this node's own copy, and stale is true.
func (p *PageRequest) readStateForPage(ctx context.Context) (view summary.View, stale bool, err error) {
	contact := p.c.node.LastLeaderContact()
	canAskLeader := contact.Leader != "" && contact.IsMember // Working: this node is a working member of the cluster
	if canAskLeader {
		readCtx, cancel := context.WithTimeout(ctx, pageReadTimeout)
		view, err = p.c.readState(readCtx, strongRead)
		cancel()
		if err == nil {
			return view, false, nil
		}
	}
	view, err = p.c.readState(ctx, staleRead)
	return view, true, err
}

// BeginStream prepares the request for a long streaming response. It counts the request against the limit on open
// streams, and removes the connection's deadlines. The caller must call release when the stream ends.
func (p *PageRequest) BeginStream() (release func(), err error) { return p.c.beginStream() }

// TokenInvalidated reports whether the caller's token has been revoked or has expired. If so, a page that streams
// updates must stop.
func (p *PageRequest) TokenInvalidated() bool { return p.c.isTokenInvalidated() }

// Stopping returns a channel that is closed when the server begins to shut down.
func (p *PageRequest) Stopping() <-chan struct{} { return p.c.shutdownChan() }

// RaftIndex returns the index of the last Raft log entry that changed this node's replicated state. It is cheap to
// call.
func (p *PageRequest) RaftIndex() uint64 {
	// The optional change tracker already knows the index.
	if changeTracker := p.c.srv.cfg.ChangeTracker; changeTracker != nil {
		last, _ := changeTracker.LastChange()
		return last
	}
	view, err := p.c.localView()
	if err != nil {
		return 0
	}
	return view.Index()
}
