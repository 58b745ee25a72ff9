package server

import (
	"bufio"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"
)

// Telling TLS from plain HTTP means waiting for a client's first byte, and that wait must not block other clients. The
// listener therefore starts a goroutine for each new connection. The goroutine hands the connection to Accept once the
// protocol is known.

// acceptRetryDelay is how long to wait after a temporary failure to accept a connection.
const acceptRetryDelay = 100 * time.Millisecond

// tlsSniffingListener serves TLS to all clients, but also accepts plain HTTP over loopback, so that existing local
// programs keep working. While TLS is off, it passes connections on unchanged.
type tlsSniffingListener struct {
	net.Listener
	config    *tls.Config
	usesTLS   func() bool
	ready     chan net.Conn // connections whose protocol is known, for Accept
	closed    chan struct{} // closed when the inner listener fails or is closed
	closeOnce sync.Once
	acceptErr error          // the inner listener's error; valid once the closed channel is closed
	sniffers  sync.WaitGroup // running sniffProtocol goroutines
}

// run accepts connections until the listener is closed, then waits for all sniffProtocol goroutines to finish.
func (l *tlsSniffingListener) run(log *slog.Logger) {
	for {
		conn, err := l.Listener.Accept()
		if opErr, ok := errors.AsType[*net.OpError](err); ok && opErr.Temporary() {
			log.Warn("accept on the API port", "err", err) // usually too many open files
			time.Sleep(acceptRetryDelay)
			continue
		}
		if err != nil {
			l.stop(err)
			l.sniffers.Wait()
			return
		}
		if !l.usesTLS() {
			l.ready <- conn // http.Server calls Accept until it fails
			continue
		}
		l.sniffers.Go(func() { l.sniffProtocol(conn) })
	}
}

func (l *tlsSniffingListener) stop(err error) {
	l.closeOnce.Do(func() {
		l.acceptErr = err
		close(l.closed)
	})
}

// sniffProtocol decides whether a new connection uses TLS, and hands the connection to Accept. For a loopback
// connection, the client's first byte decides. All other connections must use TLS.
func (l *tlsSniffingListener) sniffProtocol(conn net.Conn) {
	peeked := &peekedConn{Conn: conn, r: bufio.NewReaderSize(conn, 512)}
	var out net.Conn = tls.Server(peeked, l.config)

	remote, isTCP := conn.RemoteAddr().(*net.TCPAddr)
	if isTCP && remote.IP.IsLoopback() {
		first, err := peeked.peekFirstByte()
		if err != nil {
			_ = conn.Close() // the client sent nothing
			return
		}
		if first != tlsHandshakeRecord {
			out = peeked
		}
	}

	select {
	case l.ready <- out:
	case <-l.closed:
		_ = conn.Close()
	}
}

// rejectPlainHTTP refuses requests from other hosts on connections that were opened before TLS was turned on.
func (s *Server) rejectPlainHTTP(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		remote, _ := netip.ParseAddrPort(r.RemoteAddr) // an invalid address is not a loopback address
		if r.TLS == nil && s.usesTLS() && !remote.Addr().IsLoopback() {
			w.Header().Set("Connection", "close")
			http.Error(w, "Client sent an HTTP request to an HTTPS server.", http.StatusBadRequest) // as net/http does
			return
		}
		next.ServeHTTP(w, r)
	})
}

// tlsHandshakeRecord is the first byte that a TLS client sends.
const tlsHandshakeRecord = 22

// Accept implements net.Listener.
func (l *tlsSniffingListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.ready:
		return conn, nil
	case <-l.closed:
		return nil, l.acceptErr
	}
}

// peekedConn is a connection whose first bytes may already be buffered in r.
type peekedConn struct {
	net.Conn
	r *bufio.Reader
}

func (c *peekedConn) Read(p []byte) (int, error) { return c.r.Read(p) }

// peekFirstByte waits up to headerTimeout for the client's first byte, and returns it without consuming it.
func (c *peekedConn) peekFirstByte() (byte, error) {
	setErr := c.SetReadDeadline(time.Now().Add(headerTimeout))
	first, peekErr := c.r.Peek(1)
	clearErr := c.SetReadDeadline(time.Time{})
	if err := errors.Join(setErr, peekErr, clearErr); err != nil {
		return 0, err
	}
	return first[0], nil
}
