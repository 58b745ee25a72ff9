// Package client speaks the HTTP API of a cluster's nodes. It owns no goroutine of its own: each call runs in its
// caller's and ends with its context.
//
// A call goes to the node that answered last, and over the others when that one does not answer or can't serve. What
// may be done twice without harm is repeated; anything else only when it certainly was not sent.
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

// How often and how fast a call is repeated.
const (
	rounds      = 3 // over all addresses
	firstPause  = 100 * time.Millisecond
	dialTimeout = 3 * time.Second
	maxAnswer   = 256 << 20 // bytes of one JSON answer
	// patience is how long a node may be silent before another one is asked: one that is stopped accepts connections.
	patience = 10 * time.Second
)

// Config says where the nodes are.
type Config struct {
	Addrs     []Addr // at least one
	UserAgent string
	// Token is the secret of a token, empty for none.
	Token string
	// Stale has reads answered by what a node knows by itself while there is no leader. Client.Stale tells of it.
	Stale bool
	// CAs are the authorities whose certificates are taken from nodes with https://; nil is those of this host.
	CAs *x509.CertPool
	// Dial opens connections; nil uses the network of this host. Of a unix socket it gets the path.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Client is a client of one cluster. It is safe for concurrent use.
type Client struct {
	nodes      []*node
	agent      string
	token      string
	last       atomic.Int64 // the node that answered last
	mayStale   bool         // Config.Stale
	leaderless atomic.Bool  // from an answer that had to be stale to the next strong one
	age        atomic.Int64 // ms since the node that answered last heard of a leader; 0 = it doesn't say
}

type node struct {
	addr Addr
	http *http.Client
	open atomic.Bool // it said that it asks nobody for a token
}

// New gives a client; it does not connect yet.
func New(cfg Config) (*Client, error) {
	if len(cfg.Addrs) == 0 {
		return nil, saltpeter.Errorf(saltpeter.CodeInvalid, "no node address given")
	}
	c := &Client{agent: cfg.UserAgent, token: cfg.Token, mayStale: cfg.Stale}
	for _, a := range cfg.Addrs {
		c.nodes = append(c.nodes, &node{addr: a, http: &http.Client{Transport: transport(a, cfg), CheckRedirect: noRedirect}})
	}
	return c, nil
}

// First gives a client of the first address alone: for what is asked of one node and must not fall to another.
func (c *Client) First() *Client { return &Client{nodes: c.nodes[:1], agent: c.agent, token: c.token} }

// Unguarded reports whether a node that was asked lets everybody do everything: auth: none is set.
func (c *Client) Unguarded() bool {
	return slices.ContainsFunc(c.nodes, func(n *node) bool { return n.open.Load() })
}

// Stale reports whether there was no leader to ask: what was read last is what a node knows by itself.
func (c *Client) Stale() bool { return c.leaderless.Load() }

// Age gives how old what was read last may be: how long ago the node that answered heard of a leader; 0 if it doesn't say.
func (c *Client) Age() time.Duration { return time.Duration(c.age.Load()) * time.Millisecond }

// Close closes idle connections.
func (c *Client) Close() {
	for _, n := range c.nodes {
		n.http.CloseIdleConnections()
	}
}

func noRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

func transport(a Addr, cfg Config) *http.Transport {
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

		MaxResponseHeaderBytes: bounded.MaxHeader,
	}
	if a.Socket != "" {
		t.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dial(ctx, "unix", a.Socket)
		}
	}
	return t
}

// request is one call of the API.
type request struct {
	method string
	path   string // escaped, under /api/v1/
	query  url.Values
	body   any
	stream io.Reader // instead of body: read once, so only one node is asked
	header http.Header
	once   bool          // must not be repeated when it may have been done
	looks  bool          // changes nothing, though it is no GET
	strong bool          // is not answered stale unasked: it waits for what comes, or is to be kept
	idle   bool          // with once: a node that answers that there is no leader, or that it can't serve, has done nothing
	wait   time.Duration // that the node takes on purpose
}

// send gives the answer to a request; the caller closes its body. Other answers than 2xx and 304 come as errors. Once a read has
// found no leader, those after it don't wait for one.
func (c *Client) send(ctx context.Context, r request) (*http.Response, error) {
	if !c.mayStale || r.method != http.MethodGet || r.strong {
		resp, err := c.ask(ctx, r)
		if r.strong && err == nil {
			c.leaderless.Store(false)
		}
		return resp, err
	}
	if !c.leaderless.Load() {
		resp, err := c.ask(ctx, r)
		if saltpeter.CodeOf(err) != saltpeter.CodeNoLeader {
			return resp, err
		}
	}
	query := url.Values{"consistency": {"stale"}}
	maps.Copy(query, r.query)
	r.query = query
	resp, err := c.ask(ctx, r)
	if err == nil {
		c.leaderless.Store(true)
	}
	return resp, err
}

// ask gives the answer of the first node that serves the request.
func (c *Client) ask(ctx context.Context, r request) (*http.Response, error) {
	var body bytes.Buffer
	if r.body != nil {
		encoder := json.NewEncoder(&body)
		encoder.SetEscapeHTML(false) // escaped, a "<" would count six times toward the limit of a request
		if err := encoder.Encode(r.body); err != nil {
			return nil, fmt.Errorf("encode request: %w", err)
		}
	}
	var last, doubt error // doubt is of a try that may have changed something
	start, begun := int(c.last.Load()), time.Now()
	for try := range rounds * len(c.nodes) {
		if try > 0 && try%len(c.nodes) == 0 {
			if time.Since(begun) >= api.LeaderWait {
				break // the nodes have waited themselves
			}
			if !around(ctx, firstPause<<(try/len(c.nodes)-1)) {
				break
			}
		}
		at := (start + try) % len(c.nodes)
		resp, again, err := c.try(ctx, c.nodes[at], r, body.Bytes())
		if err == nil {
			c.last.Store(int64(at))
			return resp, nil
		}
		if saltpeter.CodeOf(last) != saltpeter.CodeNoLeader || answered(err) {
			last = err // that nobody leads says more than that the next node is down
		}
		if r.mayBeDone(err) {
			doubt = err
		}
		if !again || ctx.Err() != nil {
			break
		}
	}
	if doubt != nil && !answered(last) && !errors.Is(ctx.Err(), context.Canceled) {
		return nil, inDoubt(doubt)
	}
	return nil, c.explain(ctx, last)
}

// answered reports whether a failure is a node's word on what was asked.
func answered(err error) bool {
	_, lost := errors.AsType[*unreachable](err)
	return !lost && !api.Retryable(saltpeter.CodeOf(err))
}

// inDoubt makes the error about a change that may have been made out of the failure that leaves this open.
func inDoubt(err error) error {
	if e, ok := errors.AsType[*saltpeter.Error](err); ok && e.Code == saltpeter.CodeTimeout && e.Hint != "" {
		return e
	}
	return saltpeter.Errorf(saltpeter.CodeTimeout, "%w", err).WithHint(api.LookFirst)
}

// try sends the request to one node; again says whether another try can do no harm and may help.
func (c *Client) try(ctx context.Context, n *node, r request, body []byte) (resp *http.Response, again bool, err error) {
	target := n.addr.base() + "/api/v1/" + r.path
	if len(r.query) > 0 {
		target += "?" + r.query.Encode()
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var from io.Reader = bytes.NewReader(body)
	if r.stream != nil {
		from = io.NopCloser(r.stream)
	}
	req, err := http.NewRequestWithContext(ctx, r.method, target, from)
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
	if c.agent != "" {
		req.Header.Set("User-Agent", c.agent)
	}
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	silence := time.AfterFunc(patience+r.wait, func() { cancel(errSilent) })
	resp, err = n.http.Do(req)
	silence.Stop()
	if err != nil {
		if errors.Is(context.Cause(ctx), errSilent) {
			err = errSilent
		}
		cancel(nil)
		return nil, unsent(err) || (r.stream == nil && !r.once), &unreachable{n.addr.String(), err}
	}
	if resp.Header.Get("X-Saltpeter-Auth") == "none" {
		n.open.Store(true)
	}
	age, _ := strconv.ParseInt(resp.Header.Get("X-Saltpeter-Last-Contact"), 10, 64)
	c.age.Store(age)
	resp.Body = &answerBody{resp.Body, cancel}
	if resp.StatusCode < 300 || resp.StatusCode == http.StatusNotModified {
		return resp, false, nil
	}
	err = problem(n.addr, resp)
	return nil, r.again(err), err
}

// again reports whether a request that was answered by an error may be made again, and that may help.
func (r *request) again(err error) bool {
	code := saltpeter.CodeOf(err)
	if r.once {
		return r.idle && !r.mayBeDone(err) && (code == saltpeter.CodeNoLeader || code == saltpeter.CodeUnavailable)
	}
	return api.Retryable(code)
}

func (r *request) changes() bool { return r.method != http.MethodGet && !r.looks }

// mayBeDone reports whether a request that failed so may have changed something all the same.
func (r *request) mayBeDone(err error) bool {
	if !r.changes() {
		return false
	}
	if _, lost := errors.AsType[*unreachable](err); lost {
		return !unsent(err)
	}
	return saltpeter.CodeOf(err) == saltpeter.CodeTimeout || errors.Is(err, errRelay)
}

// errRelay says that a proxy had no answer of the node to which it passed a request on.
var errRelay = errors.New("no answer behind the proxy")

// errSilent says that a node took a connection and said nothing.
var errSilent = errors.New("no answer in time")

// answerBody is a body that frees its request's context when it is closed, and can be given up before.
type answerBody struct {
	io.ReadCloser
	cancel context.CancelCauseFunc
}

func (b *answerBody) Close() error {
	b.cancel(nil)
	return b.ReadCloser.Close()
}

// unsent reports whether a request certainly did not reach a node.
func unsent(err error) bool {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return true
	}
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// unreachable says which node did not answer.
type unreachable struct {
	addr string
	err  error
}

func (e *unreachable) Error() string {
	err := e.err
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err // without the URL, which says nothing to people
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = errSilent
	}
	if bad, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Sprintf("%s has a certificate that is not trusted: %v", e.addr, bad.Err)
	}
	return fmt.Sprintf("%s does not answer: %v", e.addr, err)
}
func (e *unreachable) Unwrap() error { return e.err }

// explain makes an error for people out of the last failure.
func (c *Client) explain(ctx context.Context, err error) error {
	if cause := ctx.Err(); cause != nil {
		if errors.Is(cause, context.DeadlineExceeded) {
			return saltpeter.Errorf(saltpeter.CodeTimeout, "gave up waiting").WithHint("%s", "the last failure: "+text(err))
		}
		return cause
	}
	if errors.Is(err, fs.ErrPermission) {
		return saltpeter.Errorf(saltpeter.CodeForbidden, "may not open the socket: %w", err).
			WithHint("run as root or as a member of the group saltpeter")
	}
	if bad, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return saltpeter.Errorf(saltpeter.CodeUnavailable, "%w", err).WithHint("%s", distrusted(bad))
	}
	if _, ok := errors.AsType[*unreachable](err); ok {
		names := make([]string, len(c.nodes))
		for i, n := range c.nodes {
			names[i] = n.addr.String()
		}
		return saltpeter.Errorf(saltpeter.CodeUnavailable, "%w", err).
			WithHint("is saltpeter running there? tried: %s; other addresses: SPCTL_ADDR or --addr", strings.Join(names, ", "))
	}
	return err
}

// distrusted says what to do about a certificate that is not trusted.
func distrusted(bad *tls.CertificateVerificationError) string {
	invalid, _ := errors.AsType[x509.CertificateInvalidError](bad.Err)
	if _, other := errors.AsType[x509.HostnameError](bad.Err); other {
		return "use an address that the certificate covers"
	}
	if invalid.Cert != nil && invalid.Reason == x509.Expired {
		return "on the node, " + api.CertificateHint + " (or is this host's clock wrong?)"
	}
	return "pass the CA certificate with --ca-file or SPCTL_CA_FILE"
}

func text(err error) string {
	if err == nil {
		return "none"
	}
	return err.Error()
}

// around waits for a time around d; false if ctx ended before.
func around(ctx context.Context, d time.Duration) bool {
	return sleep.For(ctx, d/2+rand.N(d))
}

// problem reads an error answer.
func problem(a Addr, resp *http.Response) error {
	defer discard(resp.Body)
	var p api.Problem
	media, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if media == "application/problem+json" && json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&p) == nil && p.Code != "" {
		return p.Err()
	}
	e := saltpeter.Errorf(saltpeter.CodeInternal, "%s answers %.100s and does not look like a saltpeter node",
		a, resp.Status).
		WithHint("is this the address of the HTTP API?")
	switch resp.StatusCode {
	case http.StatusServiceUnavailable:
		e.Code = saltpeter.CodeUnavailable
	case http.StatusBadGateway, http.StatusGatewayTimeout:
		e.Code, e.Err = saltpeter.CodeUnavailable, errRelay
	}
	return e
}

// discard reads the rest of a small answer, so that its connection can be used again.
func discard(body io.ReadCloser) {
	io.Copy(io.Discard, io.LimitReader(body, 64<<10)) //nolint:errcheck // the answer is not needed
	body.Close()                                      //nolint:errcheck // as above
}

// read decodes a JSON answer; the caller closes its body.
func read[T any](resp *http.Response) (Answer[T], error) {
	var a Answer[T]
	raw, err := bounded.ReadAll(resp.Body, maxAnswer)
	if errors.Is(err, bounded.ErrTooLarge) {
		return a, saltpeter.Errorf(saltpeter.CodeInternal, "%w", err).WithHint("is this the address of the HTTP API?")
	}
	if err != nil {
		return a, saltpeter.Errorf(saltpeter.CodeUnavailable, "the answer broke off: %w", err)
	}
	if err := json.Unmarshal(raw, &a.Value); err != nil {
		return a, saltpeter.Errorf(saltpeter.CodeInternal, "the answer does not look like a saltpeter node's: %w", err).
			WithHint("is this the address of the HTTP API?")
	}
	a.Raw = bytes.TrimSpace(raw)
	return a, nil
}

// Answer is what a node said, decoded and as it was.
type Answer[T any] struct {
	Value T
	Raw   json.RawMessage
}

// call sends a request and decodes its answer.
func call[T any](ctx context.Context, c *Client, r request) (Answer[T], error) {
	resp, err := c.send(ctx, r)
	if err != nil {
		return Answer[T]{}, err
	}
	defer resp.Body.Close() //nolint:errcheck // only read from
	a, err := read[T](resp)
	if r.changes() && saltpeter.CodeOf(err) == saltpeter.CodeUnavailable {
		return a, inDoubt(err)
	}
	return a, err
}
