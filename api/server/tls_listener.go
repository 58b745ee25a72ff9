package server

import (
	"bufio"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
)

// tlsHandshakeRecord is the first byte that a TLS client sends.
const tlsHandshakeRecord = 22

// tlsSniffingListener accepts both TLS and plain HTTP.
type tlsSniffingListener struct {
	net.Listener
	config *tls.Config
}

// Accept implements net.Listener.
func (l tlsSniffingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &sniffedConn{peekedConn: peekedConn{conn, bufio.NewReaderSize(conn, 16)}, config: l.config}, nil
}

// peekedConn is a connection whose first bytes may already be buffered in r.
type peekedConn struct {
	net.Conn
	r *bufio.Reader
}

func (c peekedConn) Read(p []byte) (int, error) { return c.r.Read(p) }

// sniffedConn uses TLS if its first byte asks for that. Because it has the methods HandshakeContext and
// ConnectionState, net/http waits for that byte in the connection's own goroutine.
type sniffedConn struct {
	peekedConn
	config    *tls.Config
	encrypted atomic.Pointer[tls.Conn] // nil for plain HTTP
}

func (c *sniffedConn) HandshakeContext(ctx context.Context) error {
	first, err := c.r.Peek(1)
	if err != nil || first[0] != tlsHandshakeRecord {
		return err
	}
	conn := tls.Server(c.peekedConn, c.config)
	c.encrypted.Store(conn)
	return conn.HandshakeContext(ctx)
}

func (c *sniffedConn) ConnectionState() (state tls.ConnectionState) {
	if conn := c.encrypted.Load(); conn != nil {
		return conn.ConnectionState()
	}
	return state
}

func (c *sniffedConn) active() net.Conn {
	if conn := c.encrypted.Load(); conn != nil {
		return conn
	}
	return c.peekedConn
}

func (c *sniffedConn) Read(p []byte) (int, error) { return c.active().Read(p) }

func (c *sniffedConn) Write(p []byte) (int, error) { return c.active().Write(p) }

func (c *sniffedConn) Close() error { return c.active().Close() }

// CloseWrite lets net/http deliver an early refusal to a client that is still sending.
func (c *sniffedConn) CloseWrite() error {
	conn := c.Conn
	if encrypted := c.encrypted.Load(); encrypted != nil {
		conn = encrypted
	}
	if halfCloser, ok := conn.(interface{ CloseWrite() error }); ok {
		return halfCloser.CloseWrite()
	}
	return nil
}

// checkPlainHTTP sets r.TLS to nil for plain HTTP. With api_tls_cert, it refuses such requests from other hosts.
func (s *Server) checkPlainHTTP(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil && r.TLS.HandshakeComplete {
			next.ServeHTTP(w, r)
			return
		}
		r.TLS = nil
		remote, _ := netip.ParseAddrPort(r.RemoteAddr) // an invalid address is not a loopback address
		if s.hasCertificateFiles() && !remote.Addr().IsLoopback() {
			w.Header().Set("Connection", "close")
			http.Error(w, "Client sent an HTTP request to an HTTPS server.", http.StatusBadRequest) // as net/http does
			return
		}
		next.ServeHTTP(w, r)
	})
}
