package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// Retry settings and limits of a request.
const (
	maxRounds        = 3 // passes over all addresses
	initialBackoff   = 100 * time.Millisecond
	dialTimeout      = 3 * time.Second
	maxResponseBytes = 256 << 20 // per JSON response
	// responseTimeout is how long to wait for a node's response before trying another node. A stopped process still
	// accepts connections, so the dial timeout is not enough.
	responseTimeout = 10 * time.Second
)

// request describes one call to the API, and how it may be retried.
type request struct {
	method        string
	path          string // escaped, and relative to /api/v1/
	query         url.Values
	body          any
	stream        io.Reader // replaces body; it can be read only once, so only one node receives it
	header        http.Header
	nonIdempotent bool // must not be retried if it may have taken effect
	readOnly      bool // changes nothing, although its method is not GET
	// neverStale disables the automatic fallback to a stale read. It is set for requests that wait for changes, and for
	// responses that will be stored.
	neverStale bool
	// retryIfUnavailable allows a nonIdempotent request to be retried after a "no leader" or "unavailable" response,
	// because the node has done nothing in that case.
	retryIfUnavailable bool
	extraTimeout       time.Duration // added to responseTimeout if the node is expected to take long
}

// send sends a request and returns the response. The caller must close the body. Any status other than 2xx and 304
// becomes an error.
//
// A normal read fails while the cluster has no leader. If the client allows stale reads, send then asks for the node's
// local state instead. Later reads use this fallback at once, without waiting for a leader.
func (c *Client) send(ctx context.Context, r request) (*http.Response, error) {
	if !c.allowStale || r.method != http.MethodGet || r.neverStale {
		resp, err := c.sendWithRetries(ctx, r)
		if r.neverStale && err == nil {
			c.leaderless.Store(false)
		}
		return resp, err
	}
	if !c.leaderless.Load() {
		resp, err := c.sendWithRetries(ctx, r)
		if saltpeter.CodeOf(err) != saltpeter.CodeNoLeader {
			return resp, err
		}
	}
	query := url.Values{"consistency": {"stale"}}
	maps.Copy(query, r.query)
	r.query = query
	resp, err := c.sendWithRetries(ctx, r)
	if err == nil {
		c.leaderless.Store(true)
	}
	return resp, err
}

// sendWithRetries tries the nodes in turn, and returns the response of the first one that serves the request.
func (c *Client) sendWithRetries(ctx context.Context, r request) (*http.Response, error) {
	var body bytes.Buffer
	if r.body != nil {
		encoder := json.NewEncoder(&body)
		encoder.SetEscapeHTML(false) // an escaped "<" would count as six bytes toward the request size limit
		if err := encoder.Encode(r.body); err != nil {
			return nil, fmt.Errorf("encode request: %w", err)
		}
	}
	var lastErr, ambiguousErr error // ambiguousErr is from an attempt that may have taken effect
	firstNode := int(c.lastNode.Load())
	started := time.Now()
	for attempt := range maxRounds * len(c.nodes) {
		if attempt > 0 && attempt%len(c.nodes) == 0 {
			if time.Since(started) >= api.LeaderWait {
				break // the nodes have already waited for a leader
			}
			if !sleepWithJitter(ctx, initialBackoff<<(attempt/len(c.nodes)-1)) {
				break
			}
		}
		nodeIndex := (firstNode + attempt) % len(c.nodes)
		resp, retry, err := c.sendToNode(ctx, c.nodes[nodeIndex], r, body.Bytes())
		if err == nil {
			c.lastNode.Store(int64(nodeIndex))
			return resp, nil
		}
		if saltpeter.CodeOf(lastErr) != saltpeter.CodeNoLeader || isPermanentNodeError(err) {
			lastErr = err // "no leader" is more informative than a later node being down
		}
		if r.mayHaveApplied(err) {
			ambiguousErr = err
		}
		if !retry || ctx.Err() != nil {
			break
		}
	}
	if ambiguousErr != nil && !isPermanentNodeError(lastErr) && !errors.Is(ctx.Err(), context.Canceled) {
		return nil, outcomeUnknownError(ambiguousErr)
	}
	return nil, c.explainError(ctx, lastErr)
}

// sleepWithJitter sleeps for a random time between d/2 and 3d/2. It returns false if ctx ends first.
func sleepWithJitter(ctx context.Context, d time.Duration) bool {
	return sleep.For(ctx, d/2+rand.N(d))
}

// sendToNode sends the request to one node. retry reports whether another attempt is safe and may succeed.
func (c *Client) sendToNode(
	ctx context.Context, n *nodeClient, r request, body []byte,
) (resp *http.Response, retry bool, err error) {
	target := n.addr.baseURL() + "/api/v1/" + r.path
	if len(r.query) > 0 {
		target += "?" + r.query.Encode()
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var reader io.Reader = bytes.NewReader(body)
	if r.stream != nil {
		reader = io.NopCloser(r.stream)
	}
	req, err := http.NewRequestWithContext(ctx, r.method, target, reader)
	if err != nil {
		cancel(nil)
		return nil, false, fmt.Errorf("make request: %w", err)
	}
	maps.Copy(req.Header, r.header)
	switch {
	case r.stream != nil:
		req.Header.Set("Content-Type", "application/octet-stream")
	case r.body != nil:
		req.Header.Set("Content-Type", "application/json")
	}
	if c.userAgent != "" {
		req.Header.Set("User-Agent", c.userAgent)
	}
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	timer := time.AfterFunc(responseTimeout+r.extraTimeout, func() { cancel(errResponseTimeout) })
	resp, err = n.http.Do(req)
	timer.Stop()
	if err != nil {
		if errors.Is(context.Cause(ctx), errResponseTimeout) {
			err = errResponseTimeout
		}
		cancel(nil)
		return nil, wasNeverSent(err) || (r.stream == nil && !r.nonIdempotent), &unreachableError{n.addr.String(), err}
	}
	if resp.Header.Get("X-Saltpeter-Auth") == "none" {
		n.authDisabled.Store(true)
	}
	age, _ := strconv.ParseInt(resp.Header.Get("X-Saltpeter-Last-Contact"), 10, 64)
	c.ageMillis.Store(age)
	resp.Body = &cancelableBody{resp.Body, cancel}
	if resp.StatusCode < 300 || resp.StatusCode == http.StatusNotModified {
		return resp, false, nil
	}
	err = decodeError(n.addr, resp)
	return nil, r.shouldRetry(err), err
}

// shouldRetry reports whether it is safe and useful to send the request again after a node responded with err.
func (r *request) shouldRetry(err error) bool {
	code := saltpeter.CodeOf(err)
	if r.nonIdempotent {
		unavailable := code == saltpeter.CodeNoLeader || code == saltpeter.CodeUnavailable
		return r.retryIfUnavailable && !r.mayHaveApplied(err) && unavailable
	}
	return api.Retryable(code)
}

// mayHaveApplied reports whether the request may have changed something, although it failed with err.
func (r *request) mayHaveApplied(err error) bool {
	if !r.isWrite() {
		return false
	}
	if _, isUnreachable := errors.AsType[*unreachableError](err); isUnreachable {
		return !wasNeverSent(err)
	}
	return saltpeter.CodeOf(err) == saltpeter.CodeTimeout || errors.Is(err, errBadGateway)
}

func (r *request) isWrite() bool { return r.method != http.MethodGet && !r.readOnly }

// cancelableBody is a response body whose Close method also cancels the request's context. To abort a blocked Read,
// call the cancel field directly.
type cancelableBody struct {
	io.ReadCloser
	cancel context.CancelCauseFunc
}

func (b *cancelableBody) Close() error {
	b.cancel(nil)
	return b.ReadCloser.Close()
}

func pathEscape(name string) string { return api.PathEscape(name) }
