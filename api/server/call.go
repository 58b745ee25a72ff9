package server

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// leaderConfirmTimeout limits how long a request waits for this node to catch up with the leader. It applies when a
// token is checked, and when the state is read after a write.
const leaderConfirmTimeout = 2 * time.Second

// apiCall holds the state of one API request.
type apiCall struct {
	srv        *Server
	node       Node // as the caller may read it
	now        func() time.Time
	log        *slog.Logger
	w          http.ResponseWriter
	r          *http.Request
	origin     Origin
	actor      model.Actor // identifies the caller and the request in writes and logs
	params     queryParams
	paramErr   error      // error for the first invalid parameter
	need       Permission // permission that the route requires
	minRole    model.Role // lowest role that has the permission
	caller     principal
	fromCookie bool // true if the token came from a cookie
	// freshView is the up-to-date state that was read to check the caller's token, or nil. The request's first strongly
	// consistent read reuses it.
	freshView summary.View
}

// ctx returns the context of the request.
func (c *apiCall) ctx() context.Context { return c.r.Context() }

func (c *apiCall) backend() *roleBackend { return c.srv.backendFor(c.caller.role) }

func (c *apiCall) isAdmin() bool { return c.caller.role == model.RoleAdmin }

// useCallersNode lets the request read what its caller's role may. Until then, it reads like a viewer.
func (c *apiCall) useCallersNode() {
	if node := c.backend().node; node != c.node {
		c.node, c.freshView = node, nil // that view is masked for another role
	}
}

// routeFunc serves one route. If it returns an error, the client gets the error as an api.ErrorBody.
type routeFunc func(*apiCall) error

// readStateForRequest reads the replicated state with the consistency that the request asks for: "strong" includes
// every acknowledged write, and "stale" may lag behind. It fails if any query parameter parsed so far was invalid.
func (c *apiCall) readStateForRequest() (summary.View, error) {
	consistency := c.enumParam("consistency", "strong", "stale")
	minIndex := c.parseMinRaftIndex()
	if c.paramErr != nil {
		return nil, c.paramErr
	}

	// The client may require a minimum Raft index, to see its own writes. If this node does not reach that index in
	// time, a stale read becomes a strong one.
	stale := consistency == "stale"
	if stale && minIndex != 0 {
		reachedMinIndex := c.waitForIndex(minIndex)
		stale = reachedMinIndex
	}

	view, err := c.readState(c.ctx(), stale)
	if err == nil && view.Index() < minIndex {
		return nil, model.Errorf(model.CodeConflict, "this cluster has not reached index %d: it is at %d",
			minIndex, view.Index()).
			WithHint("use an X-Saltpeter-Index that this cluster returned")
	}
	return view, err
}

// readState reads the replicated state. If stale is true, it does not wait to catch up with the leader. It also sets
// response headers with the state's Raft index and the current leader.
func (c *apiCall) readState(ctx context.Context, stale bool) (summary.View, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	// Use c.freshView at most once, because it gets older as the request goes on.
	var err error
	view := c.freshView
	c.freshView = nil
	if view == nil || stale {
		view, err = c.node.Read(ctx, stale)
	}
	if err != nil {
		if model.CodeOf(err) == model.CodeNoLeader {
			c.setLeaderHeaders()
			c.w.Header().Set("X-Saltpeter-Known-Leader", "false") // even if this node still remembers a leader
		}
		return nil, err
	}

	c.w.Header().Set("X-Saltpeter-Index", strconv.FormatUint(view.Index(), 10))
	c.setLeaderHeaders()
	return view, nil
}

// setLeaderHeaders sets response headers with this node's name, the leader's name, and the time since this node last
// heard from the leader. Clients can use them to estimate how old a stale read is.
func (c *apiCall) setLeaderHeaders() {
	h := c.w.Header()
	contact := c.node.LastLeaderContact()
	h.Set("X-Saltpeter-Served-By", url.PathEscape(contact.NodeName))
	h.Set("X-Saltpeter-Known-Leader", strconv.FormatBool(contact.Leader != ""))
	if contact.Leader != "" {
		h.Set("X-Saltpeter-Leader", url.PathEscape(contact.Leader))
	}
	if contact.HadContact {
		h.Set("X-Saltpeter-Last-Contact", strconv.FormatInt(contact.Age.Milliseconds(), 10))
	}
}

// readLocalState reads this node's copy of the replicated state, without waiting for the leader.
func (c *apiCall) readLocalState() (summary.View, error) {
	return c.readState(c.ctx(), staleRead)
}

// readStateAfterWrite reads the replicated state, including the write that this request just made. If no leader
// responds, it returns this node's own copy, which may lack the write.
func (c *apiCall) readStateAfterWrite() (summary.View, error) {
	ctx, cancel := context.WithTimeout(c.ctx(), leaderConfirmTimeout)
	defer cancel()
	c.freshView = nil // the cached view predates the write
	view, err := c.readState(ctx, strongRead)
	if err == nil {
		return view, nil
	}

	// Omit the index header, because clients take it as an index that includes their write.
	view, err = c.readLocalState()
	c.w.Header().Del("X-Saltpeter-Index")
	return view, err
}

// respond sends v as a JSON response.
func (c *apiCall) respond(status int, v any) error {
	body, err := plain.JSONLine(v)
	if err == nil {
		c.sendJSON(status, body)
	}
	return err
}

// respondFromView reads the replicated state, builds a response from it, and sends the response. Routes that support
// long polling use respondWithLongPoll instead.
func (c *apiCall) respondFromView(build func(summary.View) (any, error)) error {
	view, err := c.readStateForRequest()
	if err != nil {
		return err
	}
	return c.respondInTurn(func() (any, error) { return build(view) })
}

// respondInTurn builds a response within the node's limit on readers, and sends it.
func (c *apiCall) respondInTurn(build func() (any, error)) error {
	var result any
	err := c.computeInTurn(func() (err error) {
		result, err = build()
		return err
	})
	return c.respondOrError(result, err)
}

// inTurn calls read within the node's limit on readers. Admins are exempt, so that they can always look for a cause.
func (c *apiCall) inTurn(ctx context.Context, read func(context.Context) error) error {
	if c.isAdmin() {
		return read(ctx)
	}
	return c.backend().summaries.LimitRead(ctx, read)
}

// computeInTurn is like inTurn, for code that takes its context from c.
func (c *apiCall) computeInTurn(compute func() error) error {
	return c.inTurn(c.ctx(), func(ctx context.Context) error {
		defer func(r *http.Request) { c.r = r }(c.r)
		c.r = c.r.WithContext(ctx)
		return compute()
	})
}

// respondOrError sends result with status 200. If err is not nil, it sends nothing and returns err.
func (c *apiCall) respondOrError(result any, err error) error {
	if err != nil {
		return err
	}
	return c.respond(http.StatusOK, result)
}

func (c *apiCall) sendJSON(status int, body []byte) {
	h := c.w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Content-Length", strconv.Itoa(len(body)))
	c.w.WriteHeader(status)
	c.writeBody(body)
}

// writeBody writes p to the response body. A failure only means that the client has disconnected, so it is just logged.
func (c *apiCall) writeBody(p []byte) {
	if _, err := c.w.Write(p); err != nil {
		c.logClientGone(err)
	}
}

func (c *apiCall) logClientGone(err error) {
	c.log.Debug("client is gone", "request", c.actor.RequestID, "err", err)
}

func computeETag(body []byte) string {
	sum := sha256.Sum256(body)
	return `"` + hex.EncodeToString(sum[:12]) + `"`
}

// requestID returns the client's X-Request-Id if it is safe to log, and a random ID otherwise.
func requestID(r *http.Request) string {
	clientID := r.Header.Get("X-Request-Id")
	const maxLen = 64
	const safeChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."
	hasOnlySafeChars := strings.Trim(clientID, safeChars) == "" // Trim stops at the first unsafe character
	if clientID != "" && len(clientID) <= maxLen && hasOnlySafeChars {
		return clientID
	}

	var b [8]byte
	rand.Read(b[:]) // documented never to fail
	return hex.EncodeToString(b[:])
}

// localView returns this node's copy of the state, which may be stale.
func (c *apiCall) localView() (summary.View, error) { return c.node.Read(c.ctx(), staleRead) }
