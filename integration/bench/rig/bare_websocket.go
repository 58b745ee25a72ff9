package rig

import (
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/wire"
)

// BareEndpoint holds the address and certificate pin of a bare prototype server.
type BareEndpoint struct{ Addr, Pin string }

// bareServer is a minimal WebSocket server that serves as a baseline. It uses the coder/websocket library in the
// standard way, and has the same kind of TLS certificate as a node's gateway for wrappers.
type bareServer struct {
	srv *http.Server
	wg  sync.WaitGroup // waits for the server and its upgraded connections

	connMu sync.Mutex
	conns  map[*websocket.Conn]bool
}

func (b *bareServer) serve(handle func(ws *websocket.Conn)) (BareEndpoint, error) {
	keyring, err := keys.NewKeyring(keys.Generate())
	if err != nil {
		return BareEndpoint{}, err
	}
	conf, err := keyring.GatewayServerTLS()
	if err != nil {
		return BareEndpoint{}, err
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return BareEndpoint{}, err
	}
	b.srv = &http.Server{
		ReadHeaderTimeout: time.Minute,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			ws, err := websocket.Accept(w, r, nil)
			if err != nil {
				return
			}
			defer b.track(ws)()
			ws.SetReadLimit(wire.MaxBytesToGateway)
			handle(ws)
		}),
	}
	b.conns = make(map[*websocket.Conn]bool)
	b.wg.Go(func() { _ = b.srv.Serve(tls.NewListener(ln, conf)) }) // returns when the server is closed
	return BareEndpoint{Addr: ln.Addr().String(), Pin: keyring.GatewayCAPin().String()}, nil
}

// track registers a connection so that close can close it, because http.Server no longer tracks a connection after the
// upgrade. The returned function closes and unregisters the connection.
func (b *bareServer) track(ws *websocket.Conn) (release func()) {
	b.wg.Add(1)
	b.connMu.Lock()
	b.conns[ws] = true
	b.connMu.Unlock()
	return func() {
		b.connMu.Lock()
		delete(b.conns, ws)
		b.connMu.Unlock()
		_ = ws.CloseNow() // it may be closed already
		b.wg.Done()
	}
}

func (b *bareServer) close() error {
	if b.srv == nil {
		return nil
	}
	err := b.srv.Close()
	b.connMu.Lock()
	for ws := range b.conns {
		_ = ws.CloseNow() // makes the connection's reader return
	}
	b.connMu.Unlock()
	b.wg.Wait()
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}
