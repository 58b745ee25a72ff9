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

// faultProxy is a reverse proxy in front of a server, like a load balancer, that can inject faults.
type faultProxy struct {
	*httptest.Server
	rejectRequests atomic.Bool // respond with 429 instead of forwarding
	dropResponses  atomic.Bool // forward requests, but discard the responses
}

// newFaultProxy starts a proxy in front of s. The caller must close it.
func newFaultProxy(s *Server) (*faultProxy, error) {
	target, err := url.Parse(s.URL)
	if err != nil {
		return nil, err
	}
	reverseProxy := httputil.NewSingleHostReverseProxy(target)
	reverseProxy.ErrorLog = log.New(io.Discard, "", 0) // errors are expected, because the test takes the server down
	proxy := &faultProxy{}
	proxy.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case proxy.rejectRequests.Load():
			w.WriteHeader(http.StatusTooManyRequests)
		case proxy.dropResponses.Load():
			reverseProxy.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler) // closes the connection
		default:
			reverseProxy.ServeHTTP(w, r)
		}
	}))
	return proxy, nil
}
