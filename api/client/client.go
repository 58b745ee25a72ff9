// Package client is a Go client for the HTTP API of a Saltpeter cluster.
//
// A [Client] sends each request to the node that responded last, and fails over to the other nodes if that node does
// not respond or can't serve the request. Idempotent requests are retried. Other requests are retried only if they
// certainly were not sent. Most methods return an [Answer] or a [List], which hold both the decoded response and its
// raw JSON.
//
// The package starts no goroutines. Each call runs in its caller's goroutine, and ends when its context does.
package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"mime"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/bounded"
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

// Config configures a Client.
type Config struct {
	Addrs     []Addr // addresses of the nodes; at least one is required
	UserAgent string
	// Token is the secret of an API token. If it is empty, requests are not authenticated.
	Token string
	// Stale allows a node to serve reads from its local state while there is no leader. Client.Stale reports when that
	// has happened.
	Stale bool
	// CAs holds the certificate authorities to trust for https:// addresses. If it is nil, the system's are used.
	CAs *x509.CertPool
	// Dial opens connections. If it is nil, a net.Dialer is used. For a Unix socket, address is the socket's path.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Client is a client for one cluster. It is safe for concurrent use.
type Client struct {
	nodes      []*nodeClient
	userAgent  string
	token      string
	lastNode   atomic.Int64 // index of the node that responded last
	allowStale bool         // Config.Stale
	leaderless atomic.Bool  // set by a stale read, cleared by the next successful neverStale request
	ageMillis  atomic.Int64 // time since the last responding node had contact with a leader; 0 if not reported
}

type nodeClient struct {
	addr         Addr
	http         *http.Client
	authDisabled atomic.Bool // the node reported that it requires no token
}

// New returns a client for the nodes in cfg. It does not connect until the first request.
func New(cfg Config) (*Client, error) {
	if len(cfg.Addrs) == 0 {
		return nil, saltpeter.Errorf(saltpeter.CodeInvalid, "no node address given")
	}
	c := &Client{userAgent: cfg.UserAgent, token: cfg.Token, allowStale: cfg.Stale}
	for _, a := range cfg.Addrs {
		httpClient := &http.Client{Transport: newTransport(a, cfg), CheckRedirect: noRedirect}
		c.nodes = append(c.nodes, &nodeClient{addr: a, http: httpClient})
	}
	return c, nil
}

// First returns a client that uses only the first address. Use it for requests that concern one node and must not fail
// over to another.
func (c *Client) First() *Client {
	return &Client{nodes: c.nodes[:1], userAgent: c.userAgent, token: c.token}
}

// Unguarded reports whether any node that the client has contacted has authentication turned off (auth: none).
func (c *Client) Unguarded() bool {
	return slices.ContainsFunc(c.nodes, func(n *nodeClient) bool { return n.authDisabled.Load() })
}

// Stale reports whether the last read came from a node's local state because there was no leader.
func (c *Client) Stale() bool { return c.leaderless.Load() }

// Age returns how outdated the result of the last read may be: the time since the node that answered last heard from a
// leader. It returns 0 if the node did not report that time.
func (c *Client) Age() time.Duration { return time.Duration(c.ageMillis.Load()) * time.Millisecond }

// Close closes idle connections.
func (c *Client) Close() {
	for _, n := range c.nodes {
		n.http.CloseIdleConnections()
	}
}

func noRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

func newTransport(a Addr, cfg Config) *http.Transport {
	dial := cfg.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: dialTimeout}).DialContext
	}
	t := &http.Transport{
		DialContext:         dial,
		TLSHandshakeTimeout: dialTimeout,
		TLSClientConfig:     &tls.Config{RootCAs: cfg.CAs, MinVersion: tls.VersionTLS12},
		MaxIdleConnsPerHost: 16,
		IdleConnTimeout:     time.Minute,
		DisableCompression:  true,

		MaxResponseHeaderBytes: bounded.MaxHeaderBytes,
	}
	if a.Socket != "" {
		t.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dial(ctx, "unix", a.Socket)
		}
	}
	return t
}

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

// isPermanentNodeError reports whether err is a node's final response to the request, rather than a connection error or
// a temporary failure.
func isPermanentNodeError(err error) bool {
	_, isUnreachable := errors.AsType[*unreachableError](err)
	return !isUnreachable && !api.Retryable(saltpeter.CodeOf(err))
}

// outcomeUnknownError converts err into a timeout error, with the hint that the change may or may not have been made.
func outcomeUnknownError(err error) error {
	if e, ok := errors.AsType[*saltpeter.Error](err); ok && e.Code == saltpeter.CodeTimeout && e.Hint != "" {
		return e
	}
	return saltpeter.Errorf(saltpeter.CodeTimeout, "%w", err).WithHint(api.LookFirst)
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

func (r *request) isWrite() bool { return r.method != http.MethodGet && !r.readOnly }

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

// errBadGateway means that a proxy forwarded the request, but got no response from the node.
var errBadGateway = errors.New("the proxy got no response from the node")

// errResponseTimeout means that a node accepted the connection, but did not respond in time.
var errResponseTimeout = errors.New("no answer in time")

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

// wasNeverSent reports whether err proves that the request did not reach a node.
func wasNeverSent(err error) bool {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return true
	}
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// unreachableError is the error for a node that did not respond.
type unreachableError struct {
	addr string
	err  error
}

func (e *unreachableError) Error() string {
	err := e.err
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err // omit the URL, which does not help users
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = errResponseTimeout
	}
	if certErr, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Sprintf("%s has a certificate that is not trusted: %v", e.addr, certErr.Err)
	}
	return fmt.Sprintf("%s does not answer: %v", e.addr, err)
}
func (e *unreachableError) Unwrap() error { return e.err }

// explainError converts the last error of a request into an error for users, with a hint where possible.
func (c *Client) explainError(ctx context.Context, err error) error {
	if cause := ctx.Err(); cause != nil {
		if errors.Is(cause, context.DeadlineExceeded) {
			return saltpeter.Errorf(saltpeter.CodeTimeout, "gave up waiting").
				WithHint("%s", "the last failure: "+errorText(err))
		}
		return cause
	}
	if errors.Is(err, fs.ErrPermission) {
		return saltpeter.Errorf(saltpeter.CodeForbidden, "no permission to open the socket: %w", err).
			WithHint("run as root or as a member of the group saltpeter")
	}
	if certErr, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return saltpeter.Errorf(saltpeter.CodeUnavailable, "%w", err).WithHint("%s", certificateHint(certErr))
	}
	if _, ok := errors.AsType[*unreachableError](err); ok {
		names := make([]string, len(c.nodes))
		for i, n := range c.nodes {
			names[i] = n.addr.String()
		}
		return saltpeter.Errorf(saltpeter.CodeUnavailable, "%w", err).
			WithHint("is saltpeter running there? tried: %s; other addresses: SPCTL_ADDR or --addr",
				strings.Join(names, ", "))
	}
	return err
}

// certificateHint returns advice on how to fix a certificate that failed verification.
func certificateHint(certErr *tls.CertificateVerificationError) string {
	invalid, _ := errors.AsType[x509.CertificateInvalidError](certErr.Err)
	if _, wrongHost := errors.AsType[x509.HostnameError](certErr.Err); wrongHost {
		return "use an address that the certificate covers"
	}
	if invalid.Cert != nil && invalid.Reason == x509.Expired {
		return "on the node, " + api.CertificateHint + " (or is this host's clock wrong?)"
	}
	return "pass the CA certificate with --ca-file or SPCTL_CA_FILE"
}

func errorText(err error) string {
	if err == nil {
		return "none"
	}
	return err.Error()
}

// sleepWithJitter sleeps for a random time between d/2 and 3d/2. It returns false if ctx ends first.
func sleepWithJitter(ctx context.Context, d time.Duration) bool {
	return sleep.For(ctx, d/2+rand.N(d))
}

// decodeError converts an error response into an error, and closes its body.
func decodeError(a Addr, resp *http.Response) error {
	defer drainAndClose(resp.Body)
	var p api.Problem
	mediaType, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if mediaType == "application/problem+json" &&
		json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&p) == nil && p.Code != "" {
		return p.Err()
	}
	e := saltpeter.Errorf(saltpeter.CodeInternal, "%s answers %.100s and does not look like a saltpeter node",
		a, resp.Status).
		WithHint("is this the address of the HTTP API?")
	switch resp.StatusCode {
	case http.StatusServiceUnavailable:
		e.Code = saltpeter.CodeUnavailable
	case http.StatusBadGateway, http.StatusGatewayTimeout:
		e.Code = saltpeter.CodeUnavailable
		e.Err = errBadGateway
	}
	return e
}

// drainAndClose reads the rest of a small response body and closes it, so that the connection can be reused.
func drainAndClose(body io.ReadCloser) {
	io.Copy(io.Discard, io.LimitReader(body, 64<<10)) //nolint:errcheck // the body is not needed
	body.Close()                                      //nolint:errcheck // the body is not needed
}

// decodeResponse decodes a JSON response. The caller must close its body.
func decodeResponse[T any](resp *http.Response) (Answer[T], error) {
	var result Answer[T]
	raw, err := bounded.ReadAll(resp.Body, maxResponseBytes)
	if errors.Is(err, bounded.ErrTooLarge) {
		return result, saltpeter.Errorf(saltpeter.CodeInternal, "%w", err).
			WithHint("is this the address of the HTTP API?")
	}
	if err != nil {
		return result, saltpeter.Errorf(saltpeter.CodeUnavailable, "the response was cut short: %w", err)
	}
	if err := json.Unmarshal(raw, &result.Value); err != nil {
		return result, saltpeter.Errorf(saltpeter.CodeInternal,
			"the answer does not look like a saltpeter node's: %w", err).
			WithHint("is this the address of the HTTP API?")
	}
	result.Raw = bytes.TrimSpace(raw)
	return result, nil
}

// Answer is a node's response, both decoded and as raw JSON.
type Answer[T any] struct {
	Value T
	Raw   json.RawMessage
}

// doJSONRequest sends a request and decodes its JSON response.
func doJSONRequest[T any](ctx context.Context, c *Client, r request) (Answer[T], error) {
	resp, err := c.send(ctx, r)
	if err != nil {
		return Answer[T]{}, err
	}
	defer resp.Body.Close() //nolint:errcheck // the body was only read
	result, err := decodeResponse[T](resp)
	if r.isWrite() && saltpeter.CodeOf(err) == saltpeter.CodeUnavailable {
		return result, outcomeUnknownError(err)
	}
	return result, err
}
