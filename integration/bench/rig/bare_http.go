package rig

import (
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// bareHTTPRole runs a minimal HTTP server in a child process, as a baseline. The server responds to every request with
// the same bytes.
type bareHTTPRole struct {
	srv *http.Server
	wg  sync.WaitGroup
}

func (b *bareHTTPRole) setUp(raw json.RawMessage, _ emitFunc) (any, error) {
	var body []byte
	if err := json.Unmarshal(raw, &body); err != nil {
		return nil, err
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	b.srv = &http.Server{
		ReadHeaderTimeout: time.Minute,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set("Content-Length", strconv.Itoa(len(body)))
			_, _ = w.Write(body) // the client may have disconnected
		}),
	}
	b.wg.Go(func() { _ = b.srv.Serve(ln) }) // returns when the server is closed
	return "http://" + ln.Addr().String(), nil
}

func (b *bareHTTPRole) handlers() map[string]handler { return commonHandlers() }

func (b *bareHTTPRole) tearDown() error {
	if b.srv == nil {
		return nil
	}
	err := b.srv.Close()
	b.wg.Wait()
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}
