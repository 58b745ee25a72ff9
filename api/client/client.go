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
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/bounded"
)

// Config configures a Client.
type Config struct {
	Addrs     []Addr // addresses of the nodes; at least one is required
	UserAgent string
	// Token is the secret of an API token. If it is empty, requests are not authenticated.
	Token string
	// SudoUser is the user who ran sudo, if any. On a unix socket, that user owns the maintenance and pauses.
	SudoUser string
	// AllowTokenOverHTTP allows sending the token to other hosts over plain HTTP.
	AllowTokenOverHTTP bool
	// AllowStale allows a node to serve reads from its local state while there is no leader. Client.LastReadWasStale
	// reports when that has happened.
	AllowStale bool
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
	sudoUser   string
	lastNode   atomic.Int64 // index of the node that responded last
	allowStale bool         // copied from Config.AllowStale
	// leaderless is true while the client assumes that the cluster has no leader, and so asks for stale reads at once.
	leaderless atomic.Bool
	// ageMillis is the value that Staleness returns, in milliseconds.
	ageMillis atomic.Int64
}

// nodeClient holds the connections to one node.
type nodeClient struct {
	addr         Addr
	http         *http.Client
	authDisabled atomic.Bool // the node reported that it requires no token
}

// New returns a client for the nodes in cfg. It does not connect until the first request.
func New(cfg Config) (*Client, error) {
	if len(cfg.Addrs) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "no node address given")
	}
	c := &Client{userAgent: cfg.UserAgent, sudoUser: cfg.SudoUser, token: cfg.Token, allowStale: cfg.AllowStale}
	for _, a := range cfg.Addrs {
		if cfg.Token != "" && !cfg.AllowTokenOverHTTP && !a.isPrivate() {
			return nil, plainTokenError(a)
		}
		httpClient := &http.Client{Transport: newTransport(a, cfg), CheckRedirect: noRedirect}
		c.nodes = append(c.nodes, &nodeClient{addr: a, http: httpClient})
	}
	return c, nil
}

// ForFirstAddr returns a client that uses only the first address. Use it for requests that concern one node and must
// not fail over to another.
func (c *Client) ForFirstAddr() *Client {
	return &Client{nodes: c.nodes[:1], userAgent: c.userAgent, token: c.token}
}

// SawAuthDisabled reports whether the client has contacted a node that has authentication turned off ("auth: none").
func (c *Client) SawAuthDisabled() bool {
	return slices.ContainsFunc(c.nodes, func(n *nodeClient) bool { return n.authDisabled.Load() })
}

// LastReadWasStale reports whether the last read came from a node's local state because there was no leader.
func (c *Client) LastReadWasStale() bool { return c.leaderless.Load() }

// Staleness returns how outdated the last response may be. This is how long the responding node had been without
// contact to a leader. Staleness returns 0 if the node did not report it.
func (c *Client) Staleness() time.Duration {
	return time.Duration(c.ageMillis.Load()) * time.Millisecond
}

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
