//go:build system

package search

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
)

// door stands before a server, as a load balancer does, and may be hurt.
type door struct {
	*httptest.Server
	busy atomic.Bool // answers 429 by itself
	deaf atomic.Bool // passes requests on, and nothing back
}

// open puts a door before a server. It must be closed.
func open(s *Server) (*door, error) {
	to, err := url.Parse(s.URL)
	if err != nil {
		return nil, err
	}
	proxy := httputil.NewSingleHostReverseProxy(to)
	proxy.ErrorLog = log.New(io.Discard, "", 0) // that the server is away is what is tried
	d := &door{}
	d.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case d.busy.Load():
			w.WriteHeader(http.StatusTooManyRequests)
		case d.deaf.Load():
			proxy.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler) // cuts the connection
		default:
			proxy.ServeHTTP(w, r)
		}
	}))
	return d, nil
}
