package wsgateway

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
)

// Current wrappers connect with TLS. Wrappers of Saltpeter's old Python version use the same port without it. This file
// tells the two apart by the first byte that the client sends.

// tlsHandshakeByte is the first byte that a client sends on a TLS connection.
const tlsHandshakeByte = 0x16

// optionalTLSListener accepts both TLS and plaintext connections.
type optionalTLSListener struct {
	net.Listener
	tlsConfig *tls.Config
}

func (l *optionalTLSListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &optionalTLSConn{Conn: c, tlsConfig: l.tlsConfig}, nil
}

// optionalTLSConn is a connection that detects from its first byte whether the client uses TLS. The detection happens
// in the first Read or Write. Doing it in Accept would let a silent client block all others.
type optionalTLSConn struct {
	net.Conn  // the raw connection
	tlsConfig *tls.Config
	sniffOnce sync.Once
	sniffErr  error
	inner     net.Conn                 // used for reads and writes once the first byte has arrived
	tlsConn   atomic.Pointer[tls.Conn] // nil unless the client is known to use TLS
}

// detectTLS reads the connection's first byte, and sets up TLS if the client has begun a TLS handshake. Later calls
// return the result of the first call.
func (c *optionalTLSConn) detectTLS() error {
	c.sniffOnce.Do(func() {
		first := make([]byte, 1)
		if _, c.sniffErr = io.ReadFull(c.Conn, first); c.sniffErr != nil {
			return
		}
		replay := firstByteReplayConn{Conn: c.Conn, reader: io.MultiReader(bytes.NewReader(first), c.Conn)}
		c.inner = &replay
		if first[0] == tlsHandshakeByte {
			paced := &pacedConn{firstByteReplayConn: replay}
			defer paced.releaseSlot()
			tlsConn := tls.Server(paced, c.tlsConfig)
			c.tlsConn.Store(tlsConn)
			c.inner = tlsConn
			c.sniffErr = tlsConn.HandshakeContext(context.Background()) // net/http has set a deadline
		}
	})
	return c.sniffErr
}

func (c *optionalTLSConn) Read(p []byte) (int, error) {
	if err := c.detectTLS(); err != nil {
		return 0, err
	}
	return c.inner.Read(p)
}

func (c *optionalTLSConn) Write(p []byte) (int, error) {
	if err := c.detectTLS(); err != nil {
		return 0, err
	}
	return c.inner.Write(p)
}

// Close closes the connection. If the client uses TLS, Close shuts down TLS first.
func (c *optionalTLSConn) Close() error {
	if tlsConn := c.tlsConn.Load(); tlsConn != nil {
		return errors.Join(tlsConn.Close(), ignoreClosed(c.Conn.Close()))
	}
	return c.Conn.Close()
}

func ignoreClosed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// firstByteReplayConn is a connection whose first byte was already read to detect TLS. Its Read returns that byte
// again, followed by the rest of the stream.
type firstByteReplayConn struct {
	net.Conn
	reader io.Reader
}

func (c *firstByteReplayConn) Read(p []byte) (int, error) { return c.reader.Read(p) }
