package rig

import (
	"bufio"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// receiverRole is the role of a fake search server and webhook endpoint. It accepts all documents and notifications,
// and only counts them.
type receiverRole struct {
	srv             *http.Server
	documents       atomic.Int64
	notifiedChanges atomic.Int64
	wg              sync.WaitGroup
}

func (r *receiverRole) setUp(json.RawMessage, emitFunc) (any, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	r.srv = &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(r.handleRequest)}
	r.wg.Go(func() { _ = r.srv.Serve(ln) }) // returns when the server is closed
	return "http://" + ln.Addr().String(), nil
}

// handleRequest treats a request for "/" as a webhook notification and counts its changes. It responds to any other
// path like Elasticsearch's _bulk API, whose requests have two lines for each document.
func (r *receiverRole) handleRequest(w http.ResponseWriter, req *http.Request) {
	if req.URL.Path == "/" {
		var notification struct{ Changes []struct{} }
		if json.NewDecoder(req.Body).Decode(&notification) == nil {
			r.notifiedChanges.Add(int64(len(notification.Changes)))
		}
		return
	}
	lines := 0
	body := bufio.NewReaderSize(req.Body, 64<<10)
	for {
		_, err := body.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			continue // the line is longer than the buffer
		}
		if err != nil {
			break
		}
		lines++
	}
	if req.URL.Path == "/_bulk" {
		r.documents.Add(int64(lines / 2))
	}
	items := strings.TrimSuffix(strings.Repeat(`{"create":{"status":201}},`, lines/2), ",")
	_, _ = w.Write([]byte(`{"items":[` + items + `]}`)) // the client may have disconnected
}

func (r *receiverRole) handlers() map[string]handler {
	handlers := commonHandlers()
	handlers["got"] = func(json.RawMessage) (any, error) { return r.documents.Load(), nil }
	handlers["told"] = func(json.RawMessage) (any, error) { return r.notifiedChanges.Load(), nil }
	return handlers
}

func (r *receiverRole) tearDown() error {
	if r.srv == nil {
		return nil
	}
	err := r.srv.Close()
	r.wg.Wait()
	return err
}
