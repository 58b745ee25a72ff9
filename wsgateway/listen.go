package wsgateway

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"runtime"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/wire"
)

// This file turns incoming connections into WebSocket sessions. A connection counts as a handshake from when it is
// accepted until it is upgraded to WebSocket or closed. Each handshake holds one of a limited number of slots, so that
// a whole fleet can reconnect at once without exhausting the node's memory.

// maxHeaderBytes limits the size of the upgrade request. A wrapper sends only a few hundred bytes.
const maxHeaderBytes = 8 << 10

// connContextKey is the context key under which an HTTP request's net.Conn is stored.
type connContextKey struct{}

// newHTTPServer returns the server that upgrades connections to WebSocket.
func (g *Gateway) newHTTPServer() *http.Server {
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	return &http.Server{
		Handler:        http.HandlerFunc(g.handleUpgrade),
		MaxHeaderBytes: maxHeaderBytes,
		Protocols:      &protocols,
		// net/http applies these timeouts separately to the TLS handshake, the request and the response. It clears them
		// when the connection is upgraded.
		ReadTimeout:  g.limits.HandshakeTimeout,
		WriteTimeout: g.limits.HandshakeTimeout,
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, connContextKey{}, c)
		},
		ConnState: g.trackPendingHandshakes,
		ErrorLog:  slog.NewLogLogger(g.log.Handler(), slog.LevelDebug),
	}
}

// wrapListener returns a listener that limits the number of concurrent handshakes on ln. It also adds TLS if that
// is configured.
func (g *Gateway) wrapListener(ln net.Listener) net.Listener {
	limited := &handshakeLimitListener{Listener: ln, slots: g.handshakeSlots, stopping: g.stopping.Done()}
	if g.cfg.TLS == nil {
		return limited
	}
	return &optionalTLSListener{Listener: limited, tlsConfig: paceHandshakes(g.cfg.TLS, g.onHandshakeQueued)}
}

func (g *Gateway) onHandshakeQueued() {
	g.batcher.markBusy()
	if g.cfg.OnHandshakesQueued != nil {
		g.cfg.OnHandshakesQueued()
	}
}

// handshakeLimitListener accepts a connection only while the number of handshakes in progress is below the limit. When
// many wrappers reconnect at once, they wait in the kernel's backlog and use none of the node's memory.
type handshakeLimitListener struct {
	net.Listener
	slots    chan struct{}
	stopping <-chan struct{}
	accepted int // net/http accepts in one goroutine
}

// acceptsPerTurn keeps a flood of connections from putting thousands of new goroutines ahead of Raft's.
const acceptsPerTurn = 4

func (l *handshakeLimitListener) Accept() (net.Conn, error) {
	l.accepted++
	if l.accepted%acceptsPerTurn == 0 {
		runtime.Gosched()
	}
	select {
	case l.slots <- struct{}{}: // take a slot; Gateway.releaseHandshakeSlot frees it
	case <-l.stopping:
		return nil, net.ErrClosed
	}
	c, err := l.Listener.Accept()
	if err != nil {
		<-l.slots
	}
	return c, err
}

// trackPendingHandshakes is the HTTP server's ConnState hook. It counts the connections that are open but not yet
// upgraded to WebSocket.
func (g *Gateway) trackPendingHandshakes(_ net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		// This can't race with the Wait in serveSessions, because net/http reports every new connection before
		// http.Server.Serve returns.
		g.handshakeWG.Add(1)
		g.numHandshakes.Add(1)
	case http.StateClosed:
		// An upgraded connection never reaches this state. Its HTTP handler releases the slot instead.
		g.releaseHandshakeSlot()
	}
}

// releaseHandshakeSlot stops counting a closed or upgraded connection as a handshake in progress, so that another
// connection can be accepted.
func (g *Gateway) releaseHandshakeSlot() {
	<-g.handshakeSlots
	g.numHandshakes.Add(-1)
	g.handshakeWG.Done()
}

// handleUpgrade upgrades an HTTP request to a WebSocket session, and hands the session to Serve. It does not wait for
// the session to end.
func (g *Gateway) handleUpgrade(w http.ResponseWriter, r *http.Request) {
	// Close the connection after any response other than an upgrade, to free its handshake slot for a wrapper.
	w.Header().Set("Connection", "close")

	conn, _ := r.Context().Value(connContextKey{}).(net.Conn) // set by newHTTPServer for every connection
	// The connection is an optionalTLSConn only if TLS is configured.
	if sniffed, ok := conn.(*optionalTLSConn); ok {
		tlsConn := sniffed.tlsConn.Load()
		if tlsConn == nil {
			// Only wrappers of the old Python version connect without TLS.
			g.servePythonWrapper(w, r)
			return
		}
		conn = tlsConn
	}
	if r.URL.Path != wire.Path {
		http.NotFound(w, r)
		return
	}

	numSessions := g.numSessions.Add(1)
	if numSessions > int64(g.limits.Sessions) {
		g.numSessions.Add(-1)
		g.metrics.rejectedConns.Inc()
		w.Header().Set("Retry-After", "1")
		http.Error(w, "too many sessions: try another node", http.StatusServiceUnavailable)
		return
	}

	s := newSession(g, conn)
	ws, err := websocket.Accept(w, r, &websocket.AcceptOptions{
		CompressionMode: websocket.CompressionDisabled, OnPingReceived: s.shouldAnswerPing,
	})
	if err != nil { // Accept has already written the error response
		g.numSessions.Add(-1)
		return
	}
	defer g.releaseHandshakeSlot()

	s.ws = ws
	g.metrics.sessions.Inc()
	select {
	case g.newSessions <- s:
	case <-g.stopping.Done():
		s.closeNow()
	}
}

// servePythonWrapper serves a wrapper of Saltpeter's old Python version until the wrapper disconnects or the
// gateway stops.
func (g *Gateway) servePythonWrapper(w http.ResponseWriter, r *http.Request) {
	// This must happen before releaseHandshakeSlot, because Serve waits for handshakeWG first and then for pythonWG.
	g.pythonWG.Add(1)
	defer g.pythonWG.Done()
	// serve calls releaseHandshakeSlot once the connection is upgraded.
	g.python.serve(g.stopping, w, r, g.releaseHandshakeSlot)
}
