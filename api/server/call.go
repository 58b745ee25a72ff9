package server

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/summary"
)

// call is one request on its way through the API.
type call struct {
	s       *Server
	w       http.ResponseWriter
	r       *http.Request
	origin  Origin
	by      saltpeter.Actor
	params  params
	invalid error          // the first parameter that was refused
	access  Need           // of the route
	need    saltpeter.Role // the least that may ask for it
	who     principal
	cookie  bool // the token came in one
	// fresh is the replicated state after a barrier that the check of the token waited for. The first strong read uses it again.
	fresh summary.View
}

// handler serves one endpoint; what it returns becomes a problem.
type handler func(*call) error

// view reads the replicated state in the consistency that the request asks for.
func (c *call) view() (summary.View, error) {
	word, least := c.word("consistency", "strong", "stale"), c.minIndex()
	if c.invalid != nil {
		return nil, c.invalid
	}
	stale := word == "stale" && (least == 0 || c.awaitIndex(least))
	v, err := c.read(c.r.Context(), stale)
	if err == nil && v.Index() < least {
		return nil, saltpeter.Errorf(saltpeter.CodeConflict, "this cluster has not reached index %d: it is at %d", least, v.Index()).
			WithHint("use an X-Saltpeter-Index that this cluster returned")
	}
	return v, err
}

func (c *call) read(ctx context.Context, stale bool) (summary.View, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var err error
	v := c.fresh
	if c.fresh = nil; v == nil || stale {
		v, err = c.s.cfg.Node.Read(ctx, stale)
	}
	if err != nil {
		if saltpeter.CodeOf(err) == saltpeter.CodeNoLeader {
			c.sayContact()
			c.w.Header().Set("X-Saltpeter-Known-Leader", "false")
		}
		return nil, err
	}
	c.w.Header().Set("X-Saltpeter-Index", strconv.FormatUint(v.Index(), 10))
	c.sayContact()
	return v, nil
}

// sayContact tells in the header who answers, who leads, and how long ago this node heard of the leader: what a stale read is
// worth.
func (c *call) sayContact() {
	h, n := c.w.Header(), c.s.cfg.Node.Contact()
	h.Set("X-Saltpeter-Served-By", url.PathEscape(n.Name))
	h.Set("X-Saltpeter-Known-Leader", strconv.FormatBool(n.Leader != ""))
	if n.Leader != "" {
		h.Set("X-Saltpeter-Leader", url.PathEscape(n.Leader))
	}
	if n.Known {
		h.Set("X-Saltpeter-Last-Contact", strconv.FormatInt(n.Age.Milliseconds(), 10))
	}
}

// local reads the replicated state as it is on this node.
func (c *call) local() (summary.View, error) { return c.read(c.r.Context(), true) }

// written reads the replicated state after a change, so that the index in the answer covers it. Where no leader answers any more, it gives
// the replicated state as this node has it, which may lack the change, and tells no index.
func (c *call) written() (summary.View, error) {
	ctx, cancel := context.WithTimeout(c.r.Context(), confirmWait)
	defer cancel()
	c.fresh = nil // it is of before the change
	v, err := c.read(ctx, false)
	if err == nil {
		return v, nil
	}
	v, err = c.local()
	c.w.Header().Del("X-Saltpeter-Index")
	return v, err
}

// reply answers with JSON.
func (c *call) reply(status int, v any) error {
	body, err := encode(v)
	if err == nil {
		c.sendJSON(status, body)
	}
	return err
}

// once answers with what build makes of the replicated state; watch is for what can be waited for.
func (c *call) once(build func(summary.View) (any, error)) error {
	v, err := c.view()
	if err != nil {
		return err
	}
	return c.tell(build(v))
}

// tell answers with what somebody gave, or why there is none.
func (c *call) tell(got any, err error) error {
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, got)
}

func (c *call) sendJSON(status int, body []byte) {
	h := c.w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Content-Length", strconv.Itoa(len(body)))
	c.w.WriteHeader(status)
	c.write(body)
}

// write sends bytes; a client that has gone is no error of ours.
func (c *call) write(p []byte) {
	if _, err := c.w.Write(p); err != nil {
		c.s.cfg.Log.Debug("client is gone", "request", c.by.Request, "err", err)
	}
}

func etag(body []byte) string {
	sum := sha256.Sum256(body)
	return `"` + hex.EncodeToString(sum[:12]) + `"`
}

// requestID takes the client's id for the logs if it is a sensible one, else draws one.
func requestID(r *http.Request) string {
	given := r.Header.Get("X-Request-Id")
	clean := strings.Trim(given, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.")
	if given != "" && len(given) <= 64 && clean == "" {
		return given
	}
	var b [8]byte
	rand.Read(b[:]) // never fails: documented
	return hex.EncodeToString(b[:])
}
