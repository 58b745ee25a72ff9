package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter"
)

// webhookPath is the URL path at which the demo's proxy receives the cluster's notifications.
const webhookPath = "/demo/ops-chat"

// maxNotificationBytes limits the body of a notification.
const maxNotificationBytes = 1 << 20

// notification holds the fields of a webhook's message that the demo prints.
type notification struct {
	Changes []struct {
		Title string `json:"title"`
	} `json:"changes"`
}

// proxy is the reverse proxy through which users reach the demo's nodes. It adds a token to requests, so that users
// don't have to sign in.
//
// It stays with one node for as long as that node accepts connections. Switching nodes could show the user older state,
// because a node may lag behind.
type proxy struct {
	listener  net.Listener
	server    http.Server
	transport http.Transport
	nodes     []string     // HOST:PORT of each node's API
	current   atomic.Int32 // index in nodes of the node in use
}

// openProxy returns a proxy that listens on address and forwards to the given nodes. It serves no requests until start
// is called.
func openProxy(address string, nodes []string) (*proxy, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, saltpeter.Errorf(saltpeter.CodeConflict, "open the demo's address: %w", err).
			WithHint("if another demo or node is running, use other addresses: NET=127.0.7 make demo, or --net 127.0.7")
	}
	p := &proxy{listener: listener, nodes: nodes}
	// Don't reuse connections. An idle one may lead to a node that has died, and not every request can be repeated.
	p.transport.DisableKeepAlives = true
	p.transport.DialContext = p.dialNode
	return p, nil
}

// start serves requests in the background. A request that has no bearer token of its own is authenticated with the
// given token. The proxy also receives the cluster's webhook notifications, and passes them to notify.
func (p *proxy) start(token string, notify func(notification)) {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+webhookPath, func(w http.ResponseWriter, r *http.Request) {
		var message notification
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxNotificationBytes)).Decode(&message); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		notify(message)
	})

	mux.Handle("/", &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = r.In.Host // dialNode ignores it

			// Send the token as a cookie, so that the nodes reject requests from other sites. They skip that check for
			// a bearer token.
			cookies := append([]string{"saltpeter=" + token}, r.In.Header.Values("Cookie")...)
			r.Out.Header.Set("Cookie", strings.Join(cookies, "; "))
		},
		Transport:     p,
		FlushInterval: -1,                         // flush after each write, for streamed responses
		ErrorLog:      log.New(io.Discard, "", 0), // errors are expected when a node is killed
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, fmt.Sprintf("No node answers (%v). Stopped nodes start again by themselves.", err),
				http.StatusBadGateway)
		},
	})

	p.server.Handler = requireLocalHostName(mux)
	p.server.ReadHeaderTimeout = time.Minute
	go func() { _ = p.server.Serve(p.listener) }() // returns when close is called
}

func (p *proxy) close() {
	_ = p.server.Close()
	_ = p.listener.Close() // in case start was not called
}

// RoundTrip implements [http.RoundTripper]. It repeats a GET request if the node dies before it responds.
func (p *proxy) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := p.transport.RoundTrip(r)
	if err != nil && r.Method == http.MethodGet && r.Body == nil {
		return p.transport.RoundTrip(r)
	}
	return response, err
}

// dialNode connects to the node that the proxy used last. If that fails, it tries the other nodes in turn, and
// remembers the one that accepts.
func (p *proxy) dialNode(ctx context.Context, network, _ string) (conn net.Conn, err error) {
	first := int(p.current.Load())
	for i := range p.nodes {
		index := (first + i) % len(p.nodes)
		if conn, err = new(net.Dialer).DialContext(ctx, network, p.nodes[index]); err == nil {
			p.current.Store(int32(index))
			return conn, nil
		}
	}
	return nil, err
}

// requireLocalHostName rejects a request unless its Host header is an IP address or localhost. This prevents DNS
// rebinding, in which a web page points its own domain at this computer and runs commands with the proxy's token.
func requireLocalHostName(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := (&url.URL{Host: r.Host}).Hostname()
		_, err := netip.ParseAddr(host)
		isAllowed := err == nil || strings.EqualFold(host, "localhost")
		if !isAllowed {
			http.Error(w, "Open the demo by its IP address, or as localhost.", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}
