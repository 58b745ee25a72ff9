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

// tlsHandshake is the first byte of everything that begins TLS.
const tlsHandshake = 0x16

// eitherListener takes connections with TLS and without.
type eitherListener struct {
	net.Listener
	conf *tls.Config
}

func (l *eitherListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &either{Conn: c, conf: l.conf}, nil
}

// either is a connection whose first byte says whether it speaks TLS. That byte is waited for where the connection is first read, so
// that a silent one holds up nobody.
type either struct {
	net.Conn // as it was accepted
	conf     *tls.Config
	first    sync.Once
	err      error
	inner    net.Conn // what is read and written, once the first byte is there
	tls      atomic.Pointer[tls.Conn]
}

func (c *either) open() error {
	c.first.Do(func() {
		b := make([]byte, 1)
		if _, c.err = io.ReadFull(c.Conn, b); c.err != nil {
			return
		}
		c.inner = &unread{Conn: c.Conn, all: io.MultiReader(bytes.NewReader(b), c.Conn)}
		if b[0] == tlsHandshake {
			secure := tls.Server(c.inner, c.conf)
			c.tls.Store(secure)
			c.inner = secure
		}
	})
	return c.err
}

func (c *either) Read(p []byte) (int, error) {
	if err := c.open(); err != nil {
		return 0, err
	}
	return c.inner.Read(p)
}

func (c *either) Write(p []byte) (int, error) {
	if err := c.open(); err != nil {
		return 0, err
	}
	return c.inner.Write(p)
}

// Close ends TLS as it wants to be ended, if it has begun.
func (c *either) Close() error {
	if secure := c.tls.Load(); secure != nil {
		return errors.Join(secure.Close(), ignoreClosed(c.Conn.Close()))
	}
	return c.Conn.Close()
}

func ignoreClosed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// unread gives back what was read to look at it.
type unread struct {
	net.Conn
	all io.Reader
}

func (c *unread) Read(p []byte) (int, error) { return c.all.Read(p) }
