package pythonapi

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// The old UI, the web UI of the Python Saltpeter, gets its live updates over a WebSocket. Whenever the node's state
// changes, the node sends what is new: the configuration, the status (a list of active runs), and the output of the
// jobs that the browser has subscribed to.
//
// One goroutine (readRequests) reads from the WebSocket. Another (serve) handles the requests and does all the writing.

const (
	// maxRequestBytes limits the size of one request from a browser or script.
	maxRequestBytes = 64 << 10
	// writeTimeout is how long it may take to send one message to the browser.
	writeTimeout = 30 * time.Second
	// minUpdateInterval is the pause between two updates to the browser while the state keeps changing.
	minUpdateInterval = 300 * time.Millisecond
	// keepAliveInterval is how often the status is resent if nothing changes, so that proxies keep the connection open.
	keepAliveInterval = 10 * time.Second
	// maxSubscriptions is the number of jobs that one connection may subscribe to.
	maxSubscriptions = 100
)

// browserConn is one WebSocket connection to /ws.
type browserConn struct {
	*legacyAPIService
	ws       *websocket.Conn
	pageReq  *server.PageRequest // the HTTP request that opened the connection; it holds the user's permissions
	requests chan browserRequest // passes the browser's messages from readRequests to serve

	subscriptions map[string]*jobOutputSubscription // by job name
	isVersion31   bool                              // the browser subscribed like version 3.1 of the old UI

	sentConfig  float64         // the configAndMaintenanceFingerprint of the last config message
	sentStatus  *statusSnapshot // the last status that was sent; nil makes the next update send the status again
	statusStale bool            // the last update used a cached status that was older than the node's state
}

// browserRequest is a JSON message from the browser. A field stays empty if its key is missing. If any value has the
// wrong type, only Subscribe and Unsubscribe are filled in.
type browserRequest struct {
	Subscribe   json.RawMessage `json:"subscribe"`
	Unsubscribe json.RawMessage `json:"unsubscribe"`
	Run         string          `json:"run"`
	KillCron    string          `json:"killCron"`
	KillMachine *struct {
		Cron, Machine string
		Instance      string `json:"job_instance"`
	} `json:"killMachine"`
	Timeline *timelineRequest `json:"getTimeline"`
}

// serveWebSocket serves /ws. It authorizes the request, upgrades it to a WebSocket, and serves the browser until the
// connection ends.
func (s *legacyAPIService) serveWebSocket(w http.ResponseWriter, r *http.Request, origin server.Origin) {
	pageReq, err := s.Server.AuthorizePage(w, r, origin, server.NeedRead)
	if err == nil && !isOriginSameHost(r) {
		err = model.Errorf(model.CodeForbidden, "a page of another host may not connect here")
	}
	if err != nil {
		s.sendError(w, err)
		return
	}

	release, err := pageReq.BeginStream()
	if err != nil {
		s.sendError(w, err)
		return
	}
	defer release()

	// The library's origin check is skipped, because isOriginSameHost has already checked the origin.
	ws, err := websocket.Accept(w, r, &websocket.AcceptOptions{InsecureSkipVerify: true})
	if err != nil {
		s.Log.Debug("no websocket", "err", err)
		return
	}
	defer ws.CloseNow()
	ws.SetReadLimit(maxRequestBytes)

	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	c := &browserConn{
		legacyAPIService: s,
		ws:               ws,
		pageReq:          pageReq,
		requests:         make(chan browserRequest),
		subscriptions:    map[string]*jobOutputSubscription{},
	}
	go func() {
		defer cancel()
		c.readRequests(ctx)
	}()
	reason := c.serve(ctx)
	s.Log.Debug("websocket ended", "why", reason)
	_ = ws.Close(websocket.StatusGoingAway, "") //nolint:errcheck // the connection is ending anyway
}

// isOriginSameHost reports whether the page that made the request was loaded from the host that the request is for.
func isOriginSameHost(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	if origin == "" {
		return true // not a browser
	}
	originURL, err := url.Parse(origin)
	if err != nil || originURL.Hostname() == "" {
		return false
	}

	// Ignore the ports, because the old UI's example nginx configuration strips the port from the Host header.
	host := r.Host
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return originURL.Hostname() == host
}

// readRequests forwards the browser's messages to c.requests until the connection ends. It skips invalid JSON.
func (c *browserConn) readRequests(ctx context.Context) {
	for {
		_, text, err := c.ws.Read(ctx)
		if err != nil {
			return
		}
		var req browserRequest
		if json.Unmarshal(text, &req) != nil {
			// One value may have the wrong type. The subscription keys must still take effect then.
			var fields map[string]json.RawMessage
			if json.Unmarshal(text, &fields) != nil {
				continue
			}
			req = browserRequest{Subscribe: fields["subscribe"], Unsubscribe: fields["unsubscribe"]}
		}
		select {
		case c.requests <- req:
		case <-ctx.Done():
			return
		}
	}
}

// serve sends updates to the browser and handles its requests until the connection ends. It returns the reason why the
// connection ended.
func (c *browserConn) serve(ctx context.Context) error {
	for {
		changed := c.Node.Changed() // get it first, so that no change during the update is missed
		if err := c.sendUpdates(ctx); err != nil {
			return err
		}
		if err := c.waitForUpdateOrRequest(ctx, changed); err != nil {
			return err
		}
	}
}

var errConnectionDone = errors.New("the connection is closing")

// sendUpdates sends all changes to the configuration, the status and the subscribed jobs.
func (c *browserConn) sendUpdates(ctx context.Context) error {
	if c.pageReq.TokenInvalidated() {
		return errConnectionDone // the user's token is no longer valid
	}
	view, err := c.Node.Read(ctx, readLocal)
	if err != nil {
		return err
	}

	// The configuration must come first. The old UI reloads its page if a status arrives before it.
	if err := c.sendConfigIfChanged(ctx, view); err != nil {
		return err
	}

	status := c.cachedStatus(view, statusCacheTTL)
	if status.index > view.Index() {
		// Another connection built the status from a newer state. Catch up, so that the subscriptions below see all of
		// the runs in the status.
		if view, err = c.Node.Read(ctx, readLocal); err != nil {
			return err
		}
	}
	c.statusStale = status.index != view.Index()
	if status != c.sentStatus { // the cache returns the same pointer until it rebuilds the status
		if err := c.sendStatus(ctx, status.running, status.lastRuns); err != nil {
			return err
		}
		c.sentStatus = status
	}

	for _, sub := range c.subscriptions {
		if err := sub.sendUpdates(ctx, view); err != nil {
			return err
		}
	}
	return nil
}

func (c *browserConn) sendConfigIfChanged(ctx context.Context, view summary.View) error {
	fingerprint := c.configAndMaintenanceFingerprint(view)
	if fingerprint == c.sentConfig {
		return nil
	}
	message := map[string]any{"type": "config", "config": c.buildConfig(view), "sp_version": c.Version}
	if err := c.send(ctx, message); err != nil {
		return err
	}
	c.sentConfig = fingerprint

	// A config message resets all jobs to "not run" in the old UI, so a status must follow.
	c.sentStatus = nil
	return nil
}

// configAndMaintenanceFingerprint returns a number that changes when a new configuration becomes active, or when a
// maintenance window begins or ends.
func (c *browserConn) configAndMaintenanceFingerprint(view summary.View) float64 {
	// The integer part identifies the configuration. It starts at 1, because 0 means that nothing was sent yet.
	fingerprint := 1.0
	if rev := view.Revision(); rev != nil {
		fingerprint += float64(rev.Number)
	}

	// Each active window adds a small fraction that depends on its start time. The pause of a job doesn't count.
	const millisPerUnit = 1e15 // far more than any Unix time in milliseconds
	now := c.Now().UnixMilli()
	for _, w := range view.Windows() {
		if !w.Pause && w.ActiveAt(now) {
			fingerprint += float64(w.FromMillis) / millisPerUnit
		}
	}
	return fingerprint
}

// sendStatus sends a status message, which lists the active runs and the last run of each job.
func (c *browserConn) sendStatus(ctx context.Context, running orderedObject, lastRuns map[string]lastRunSummary) error {
	return c.send(ctx, map[string]any{"type": "status", "running": running, "last_state": lastRuns})
}

// waitForUpdateOrRequest blocks until the next update to the browser is due. If the browser sends a request in the
// meantime, waitForUpdateOrRequest handles it and returns immediately. The changed channel signals a change in the
// node's state.
func (c *browserConn) waitForUpdateOrRequest(ctx context.Context, changed <-chan struct{}) error {
	// To limit the rate of updates, changes are ignored until the pause is over.
	pause := time.After(minUpdateInterval)
	keepAlive := time.After(keepAliveInterval)
	var changedAfterPause <-chan struct{} // nil until the pause is over

	for {
		select {
		case req := <-c.requests:
			return c.handleRequest(ctx, req)
		case <-pause:
			changedAfterPause = changed
			if c.hasPendingUpdates() {
				return nil
			}
		case <-changedAfterPause:
			return nil
		case <-keepAlive:
			c.sentStatus = nil // makes the next update send the status again
			return nil
		case <-c.pageReq.Stopping():
			return errConnectionDone
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// hasPendingUpdates reports whether the last update left something unsent, such as more output or a newer status.
func (c *browserConn) hasPendingUpdates() bool {
	if c.statusStale {
		return true
	}
	for _, sub := range c.subscriptions {
		if sub.hasMore {
			return true
		}
	}
	return false
}

func (c *browserConn) send(ctx context.Context, message any) error {
	text, err := json.Marshal(message)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	return c.ws.Write(ctx, websocket.MessageText, text)
}
