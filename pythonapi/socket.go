package pythonapi

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
)

// Limits of a connection.
const (
	maxMessage   = 64 << 10 // from the browser
	writeTimeout = 30 * time.Second
	lookEvery    = 300 * time.Millisecond // at most, while something changes
	signEvery    = 10 * time.Second       // at least: proxies end what is silent
	maxFollowed  = 100                    // jobs
)

// connection is one /ws.
type connection struct {
	*service
	ws       *websocket.Conn
	visit    *server.PageRequest
	asked    chan request
	followed map[string]*follower
	config   float64 // serial of the configuration that was sent
	texts    bool    // it subscribed as version 3.1 of the old UI does
	sent     *status
	stale    bool // there is a newer status, which is not made yet
}

// request is a message of the browser. Keys that are not there are empty; what can't be read is left out.
type request struct {
	Subscribe   json.RawMessage `json:"subscribe"`
	Unsubscribe json.RawMessage `json:"unsubscribe"`
	Run         string          `json:"run"`
	KillCron    string          `json:"killCron"`
	KillMachine *struct {
		Cron, Machine string
		Instance      string `json:"job_instance"`
	} `json:"killMachine"`
	Timeline *span `json:"getTimeline"`
}

// connect serves /ws. A page may connect whose host has the name of this one: the old UI's example for nginx passes the host without its
// port.
func (s *service) connect(w http.ResponseWriter, r *http.Request, origin server.Origin) {
	visit, err := s.Server.Visit(w, r, origin, server.NeedRead)
	if err == nil && !sameHost(r) {
		err = saltpeter.Errorf(saltpeter.CodeForbidden, "a page of another host may not connect here")
	}
	if err != nil {
		s.refuse(w, err)
		return
	}
	release, err := visit.Stream()
	if err != nil {
		s.refuse(w, err)
		return
	}
	defer release()
	ws, err := websocket.Accept(w, r, &websocket.AcceptOptions{InsecureSkipVerify: true}) // sameHost has looked
	if err != nil {
		s.Log.Debug("no websocket", "err", err)
		return
	}
	defer ws.CloseNow()
	ws.SetReadLimit(maxMessage)
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	c := &connection{service: s, ws: ws, visit: visit, asked: make(chan request), followed: map[string]*follower{}}
	go func() { defer cancel(); c.read(ctx) }()
	s.Log.Debug("websocket ended", "why", c.serve(ctx))
	_ = ws.Close(websocket.StatusGoingAway, "") //nolint:errcheck // it is gone anyway
}

func sameHost(r *http.Request) bool {
	given := r.Header.Get("Origin")
	if given == "" {
		return true // no browser
	}
	page, err := url.Parse(given)
	host := r.Host
	if name, _, splitErr := net.SplitHostPort(host); splitErr == nil {
		host = name
	}
	return err == nil && page.Hostname() != "" && page.Hostname() == host
}

// read hands on what the browser sends, until the connection ends. Nonsense is left out.
func (c *connection) read(ctx context.Context) {
	for {
		_, text, err := c.ws.Read(ctx)
		if err != nil {
			return
		}
		var q request
		if json.Unmarshal(text, &q) != nil {
			var loose map[string]json.RawMessage // one key of the wrong kind must not take the others with it
			if json.Unmarshal(text, &loose) != nil {
				continue
			}
			q = request{Subscribe: loose["subscribe"], Unsubscribe: loose["unsubscribe"]}
		}
		select {
		case c.asked <- q:
		case <-ctx.Done():
			return
		}
	}
}

// serve writes everything that the browser gets until the connection ends, and says why it did. The configuration comes first: without it a status has the old UI load its page again.
func (c *connection) serve(ctx context.Context) error {
	for {
		changed := c.Node.Changed()
		if err := c.look(ctx); err != nil {
			return err
		}
		if err := c.rest(ctx, changed); err != nil {
			return err
		}
	}
}

var errOver = errors.New("the connection is to end")

// rest waits for a moment, and then until there is something to say. It does what the browser asks for.
func (c *connection) rest(ctx context.Context, changed <-chan struct{}) error {
	pause, sign := time.After(lookEvery), time.After(signEvery)
	var more <-chan struct{} // nil until the pause is over
	for {
		select {
		case q := <-c.asked:
			return c.answerTo(ctx, q)
		case <-pause:
			if more = changed; c.behind() {
				return nil
			}
		case <-more:
			return nil
		case <-sign:
			c.sent = nil
			return nil
		case <-c.visit.Stopping():
			return errOver
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// behind reports whether there is more to say of what is known already.
func (c *connection) behind() bool {
	if c.stale {
		return true
	}
	for _, f := range c.followed {
		if f.more {
			return true
		}
	}
	return false
}

// look sends what has changed.
func (c *connection) look(ctx context.Context) error {
	if c.visit.Ended() {
		return errOver // its token is no longer good
	}
	v, err := c.Node.Read(ctx, true)
	if err != nil {
		return err
	}
	if serial := c.serial(v); serial != c.config {
		cfg := c.configuration(v)
		if err := c.send(ctx, map[string]any{"type": "config", "config": cfg, "sp_version": c.Version}); err != nil {
			return err
		}
		c.config, c.sent = serial, nil // it sets all jobs back to "not run": a status must follow
	}
	now := c.statusOf(v, false)
	if now.index > v.Index() { // another connection had it made: what follows must know the same runs
		if v, err = c.Node.Read(ctx, true); err != nil {
			return err
		}
	}
	c.stale = now.index != v.Index()
	if now != c.sent {
		if err := c.sendStatus(ctx, now, nil); err != nil {
			return err
		}
		c.sent = now
	}
	for _, f := range c.followed {
		if err := f.look(ctx, v); err != nil {
			return err
		}
	}
	return nil
}

// serial changes with everything that a configuration message holds.
func (c *connection) serial(v summary.View) float64 {
	serial := 1.0
	if rev := v.Revision(); rev != nil {
		serial += float64(rev.Number)
	}
	now := c.Now().UnixMilli()
	for _, w := range v.Windows() {
		if !w.Pause && w.FromMillis <= now && (w.End() == 0 || w.End() > now) {
			serial += float64(w.FromMillis) / 1e15
		}
	}
	return serial
}

// sendStatus sends a status, with a run in front that it may not hold any more.
func (c *connection) sendStatus(ctx context.Context, now *status, first *entry) error {
	going := now.running
	if first != nil {
		others := slices.DeleteFunc(slices.Clone(going), func(e entry) bool { return e.key == first.key })
		going = slices.Insert(others, 0, *first)
	}
	return c.send(ctx, map[string]any{"type": "status", "running": going, "last_state": now.last})
}

func (c *connection) send(ctx context.Context, message any) error {
	text, err := json.Marshal(message)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	return c.ws.Write(ctx, websocket.MessageText, text)
}
