package wsgateway

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
)

// tlsHandshakeByte is the first byte that a client sends on a TLS connection.
const tlsHandshakeByte = 0x16

// sniffListener accepts both TLS and plaintext connections.
type sniffListener struct {
	net.Listener
	tlsConfig *tls.Config
}

func (l *sniffListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &sniffConn{Conn: c, tlsConfig: l.tlsConfig}, nil
}

// sniffConn is a connection that detects from its first byte whether the client uses TLS. It waits for that byte on
// first use and not in Accept, so a silent client does not block other clients.
type sniffConn struct {
	net.Conn  // the raw connection
	tlsConfig *tls.Config
	sniffOnce sync.Once
	sniffErr  error
	inner     net.Conn // used for reads and writes once the first byte has arrived
	tlsConn   atomic.Pointer[tls.Conn]
}

// sniff reads the first byte and sets up c.inner. Later calls return the result of the first call.
func (c *sniffConn) sniff() error {
	c.sniffOnce.Do(func() {
		first := make([]byte, 1)
		if _, c.sniffErr = io.ReadFull(c.Conn, first); c.sniffErr != nil {
			return
		}
		c.inner = &replayConn{Conn: c.Conn, reader: io.MultiReader(bytes.NewReader(first), c.Conn)}
		if first[0] == tlsHandshakeByte {
			tlsConn := tls.Server(c.inner, c.tlsConfig)
			c.tlsConn.Store(tlsConn)
			c.inner = tlsConn
		}
	})
	return c.sniffErr
}

func (c *sniffConn) Read(p []byte) (int, error) {
	if err := c.sniff(); err != nil {
		return 0, err
	}
	return c.inner.Read(p)
}

func (c *sniffConn) Write(p []byte) (int, error) {
	if err := c.sniff(); err != nil {
		return 0, err
	}
	return c.inner.Write(p)
}

// Close closes the connection. If the client uses TLS, Close shuts down TLS first.
func (c *sniffConn) Close() error {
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

// replayConn is a connection whose Read returns the sniffed byte before the rest of the stream.
type replayConn struct {
	net.Conn
	reader io.Reader
}

func (c *replayConn) Read(p []byte) (int, error) { return c.reader.Read(p) }
