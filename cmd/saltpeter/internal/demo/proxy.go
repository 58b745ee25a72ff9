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

	"github.com/syscollective/saltpeter/internal/model"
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

// The hosts in the URLs of forwarded requests. They select how dialNode reaches a node.
const (
	// viaSocket selects the node's Unix socket, where the proxy is an admin.
	viaSocket = "socket"
	// viaPort selects the node's API port, where a request without a token can only read.
	viaPort = "port"
)

// isOwnerKey is the context key for whether one of proxy.owners opened a request's connection.
type isOwnerKey struct{}

// nodeEndpoints holds the path of a node's Unix socket, and the HOST:PORT of its API.
type nodeEndpoints struct{ socket, address string }

// proxy is the reverse proxy through which users reach the demo's nodes. The user who started the demo is an admin
// without signing in. The proxy holds no token for that, because any user can listen on the port of a stopped node.
//
// It stays with one node for as long as that node accepts connections. Switching nodes could show the user older state,
// because a node may lag behind.
type proxy struct {
	listener  net.Listener
	server    http.Server
	transport http.Transport
	nodes     []nodeEndpoints
	owners    []string     // see ownerUIDs
	current   atomic.Int32 // index in nodes of the node in use
}

// openProxy returns a proxy that listens on address and forwards to the given nodes. It serves no requests until start
// is called.
func openProxy(address string, nodes []nodeEndpoints) (*proxy, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, model.Errorf(model.CodeConflict, "open the demo's address: %w", err).
			WithHint("without --port and --net (PORT and NET for make), the demo picks a free port itself")
	}
	p := &proxy{listener: listener, nodes: nodes, owners: ownerUIDs()}
	// Don't reuse connections. An idle one may lead to a node that has died, and not every request can be repeated.
	p.transport.DisableKeepAlives = true
	p.transport.DialContext = p.dialNode
	return p, nil
}

// start serves requests in the background. The proxy also receives the cluster's webhook notifications, and passes them
// to notify.
func (p *proxy) start(notify func(notification)) {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+webhookPath, func(w http.ResponseWriter, r *http.Request) {
		if !isFromOwner(r) {
			http.Error(w, "Only the demo's nodes may send notifications.", http.StatusForbidden)
			return
		}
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
			r.Out.URL.Host = viaPort
			hasToken := r.In.Header.Get("Authorization") != "" // the socket would ignore the token's role
			if isFromOwner(r.In) && !hasToken {
				r.Out.URL.Host = viaSocket
			}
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
	p.server.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		tcpConn, ok := conn.(*net.TCPConn)
		return context.WithValue(ctx, isOwnerKey{}, ok && isOpenedBy(tcpConn, p.owners))
	}
	p.server.ReadHeaderTimeout = time.Minute
	go func() { _ = p.server.Serve(p.listener) }() // returns when close is called
}

// isFromOwner reports whether one of the demo's owners sent r, and not another site's page in that user's browser.
func isFromOwner(r *http.Request) bool {
	isOwner, _ := r.Context().Value(isOwnerKey{}).(bool)
	origin := r.Header.Get("Origin")
	return isOwner && (origin == "" || origin == "http://"+r.Host)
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
func (p *proxy) dialNode(ctx context.Context, network, address string) (conn net.Conn, err error) {
	var dialer net.Dialer
	first := int(p.current.Load())
	for i := range p.nodes {
		index := (first + i) % len(p.nodes)
		conn, err = dialer.DialContext(ctx, "unix", p.nodes[index].socket)
		if err == nil && strings.HasPrefix(address, viaPort+":") {
			_ = conn.Close() // it has shown that the node is running, so the port is not another user's
			conn, err = dialer.DialContext(ctx, network, p.nodes[index].address)
		}
		if err == nil {
			p.current.Store(int32(index))
			return conn, nil
		}
	}
	return nil, err
}

// requireLocalHostName rejects a request unless its Host header is an IP address or localhost. This prevents DNS
// rebinding, in which a web page points its own domain at this computer and runs commands as the demo's owner.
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
