package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// A request can go to any node of the cluster. If one node fails, the client tries the next, unless that could apply a
// change twice.
//
// A normal read needs a leader, so that its result is up to date. A "stale" read returns the node's local state
// instead, which may be outdated. The client can fall back to stale reads while the cluster has no leader.

const (
	// maxRounds is how many times a request is tried on each node, at most.
	maxRounds = 3
	// initialBackoff is the first pause before a request or stream is retried. Each later pause is twice as long.
	initialBackoff = 100 * time.Millisecond
	// dialTimeout is how long to wait for a connection to a node.
	dialTimeout = 3 * time.Second
	// maxResponseBytes limits the size of one JSON response.
	maxResponseBytes = 256 << 20
	// responseTimeout is how long to wait for a node's response before trying another node. The dial timeout alone is
	// not enough, because a frozen process still accepts connections.
	responseTimeout = 10 * time.Second
)

// request describes one call to the API, and how it may be retried.
type request struct {
	method        string
	path          string // escaped, and relative to /api/v1/
	query         url.Values
	body          any       // sent as JSON
	stream        io.Reader // raw data to send instead of body; only one node can receive it
	header        http.Header
	nonIdempotent bool // the request must not be retried if it may have taken effect
	readOnly      bool // the request changes nothing, although its method is not GET
	// neverStale disables the automatic fallback to a stale read. It is set for requests that wait for changes, and for
	// responses that will be stored.
	neverStale bool
	// retryIfUnavailable allows a nonIdempotent request to be retried after a "no leader" or "unavailable" response.
	// Set it only if the node has done nothing in those cases.
	retryIfUnavailable bool
	extraTimeout       time.Duration // added to responseTimeout if the node is expected to take long
}

// send sends a request and returns the response. The caller must close the body. Any status other than 2xx and 304
// becomes an error. If the cluster has no leader and [Config.AllowStale] is set, a read returns the node's local state.
func (c *Client) send(ctx context.Context, r request) (*http.Response, error) {
	if c.allowStale && r.method == http.MethodGet && !r.neverStale {
		return c.readWithStaleFallback(ctx, r)
	}

	resp, err := c.sendWithRetries(ctx, r)
	if err == nil && r.neverStale {
		// The request succeeded without the fallback. Assume that there is a leader again, so that later reads try a
		// normal read first.
		c.leaderless.Store(false)
	}
	return resp, err
}

// readWithStaleFallback sends a GET request. If the cluster has no leader, it asks for a node's local state instead.
func (c *Client) readWithStaleFallback(ctx context.Context, r request) (*http.Response, error) {
	// Try a normal read first, unless an earlier read found no leader. The nodes would only wait for one again.
	if !c.leaderless.Load() {
		resp, err := c.sendWithRetries(ctx, r)
		if model.CodeOf(err) != model.CodeNoLeader {
			return resp, err
		}
	}

	staleQuery := url.Values{"consistency": {"stale"}}
	maps.Copy(staleQuery, r.query)
	r.query = staleQuery
	resp, err := c.sendWithRetries(ctx, r)
	if err == nil {
		c.leaderless.Store(true)
	}
	return resp, err
}

// sendWithRetries tries the nodes in turn, and returns the response of the first one that serves the request.
func (c *Client) sendWithRetries(ctx context.Context, r request) (*http.Response, error) {
	body, err := r.encodeBody()
	if err != nil {
		return nil, err
	}

	var errToReport error  // the most informative error so far
	var ambiguousErr error // the error of an attempt that may have taken effect
	firstNode := int(c.lastNode.Load())
	started := time.Now()
	for attempt := range maxRounds * len(c.nodes) {
		// A round tries each node once.
		round, position := attempt/len(c.nodes), attempt%len(c.nodes)
		if round > 0 && position == 0 {
			if time.Since(started) >= api.LeaderWait {
				break // the nodes have already waited for a leader
			}
			if !sleepWithJitter(ctx, initialBackoff<<(round-1)) {
				break
			}
		}

		nodeIndex := (firstNode + position) % len(c.nodes)
		resp, retry, err := c.sendToNode(ctx, c.nodes[nodeIndex], r, body)
		if err == nil {
			c.lastNode.Store(int64(nodeIndex))
			return resp, nil
		}

		// Report the newest error, except that "no leader" says more than a later temporary failure.
		keepNoLeader := model.CodeOf(errToReport) == model.CodeNoLeader && !isPermanentNodeError(err)
		if !keepNoLeader {
			errToReport = err
		}
		if r.mayHaveApplied(err) {
			ambiguousErr = err
		}
		if !retry || ctx.Err() != nil {
			break
		}
	}

	// If an attempt may have taken effect and no node gave a final response afterward, the user must know.
	outcomeUnknown := ambiguousErr != nil && !isPermanentNodeError(errToReport)
	if outcomeUnknown && !errors.Is(ctx.Err(), context.Canceled) {
		return nil, outcomeUnknownError(ambiguousErr)
	}
	return nil, c.explainError(ctx, errToReport)
}

// encodeBody returns r.body as JSON, or nil if the request has no body.
func (r *request) encodeBody() ([]byte, error) {
	if r.body == nil {
		return nil, nil
	}
	return plain.JSON(r.body) // an escaped "<" would count as six bytes toward the request size limit
}

// sleepWithJitter sleeps for a random time between d/2 and 3d/2. It returns false if ctx ends first.
func sleepWithJitter(ctx context.Context, d time.Duration) bool {
	return sleep.For(ctx, d/2+rand.N(d))
}

// sendToNode sends the request to one node. retry reports whether another attempt is safe and may succeed.
func (c *Client) sendToNode(
	ctx context.Context, node *nodeClient, r request, body []byte,
) (resp *http.Response, retry bool, err error) {
	// The context must stay alive while the caller reads the response. Closing the response body cancels it.
	ctx, cancel := context.WithCancelCause(ctx)
	req, err := c.newHTTPRequest(ctx, node.addr, r, body)
	if err != nil {
		cancel(nil)
		return nil, false, err
	}

	// The timeout covers only the wait for the response headers, because the body may be a long stream.
	timer := time.AfterFunc(responseTimeout+r.extraTimeout, func() { cancel(errResponseTimeout) })
	resp, err = node.http.Do(req)
	timer.Stop()
	if err != nil {
		if errors.Is(context.Cause(ctx), errResponseTimeout) {
			err = errResponseTimeout
		}
		cancel(nil)
		isRepeatable := r.stream == nil && !r.nonIdempotent
		retry = wasNeverSent(err) || isRepeatable
		return nil, retry, &unreachableError{addr: node.addr.String(), err: err}
	}
	resp.Body = &cancelableBody{ReadCloser: resp.Body, cancel: cancel}

	// Record what the headers say about the node, for Client.SawAuthDisabled and Client.Staleness.
	if resp.Header.Get("X-Saltpeter-Auth") == "none" {
		node.authDisabled.Store(true)
	}
	ageMillis, _ := strconv.ParseInt(resp.Header.Get("X-Saltpeter-Last-Contact"), 10, 64)
	c.ageMillis.Store(ageMillis)

	if resp.StatusCode < 300 || resp.StatusCode == http.StatusNotModified {
		return resp, false, nil
	}
	err = decodeError(node.addr, resp)
	return nil, r.shouldRetry(err), err
}

// newHTTPRequest builds the HTTP request that sends r to the node at addr. body is the JSON encoding of r.body.
func (c *Client) newHTTPRequest(ctx context.Context, addr Addr, r request, body []byte) (*http.Request, error) {
	fullURL := addr.baseURL() + "/api/v1/" + r.path
	if len(r.query) > 0 {
		fullURL += "?" + r.query.Encode()
	}
	var reader io.Reader = bytes.NewReader(body)
	if r.stream != nil {
		reader = io.NopCloser(r.stream)
	}
	req, err := http.NewRequestWithContext(ctx, r.method, fullURL, reader)
	if err != nil {
		return nil, fmt.Errorf("make request: %w", err)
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
	if c.sudoUser != "" && addr.Socket != "" {
		req.Header.Set(api.SudoUserHeader, c.sudoUser)
	}
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	return req, nil
}

// shouldRetry reports whether it is safe and useful to send the request again after a node responded with err.
func (r *request) shouldRetry(err error) bool {
	code := model.CodeOf(err)
	if r.nonIdempotent {
		unavailable := code == model.CodeNoLeader || code == model.CodeUnavailable
		return r.retryIfUnavailable && !r.mayHaveApplied(err) && unavailable
	}
	return api.Retryable(code)
}

// mayHaveApplied reports whether a request that failed with err may still have changed something in the cluster.
func (r *request) mayHaveApplied(err error) bool {
	if !r.isWrite() {
		return false
	}
	if _, isUnreachable := errors.AsType[*unreachableError](err); isUnreachable {
		return !wasNeverSent(err)
	}
	return model.CodeOf(err) == model.CodeTimeout || errors.Is(err, errBadGateway)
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
