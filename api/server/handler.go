package server

import (
	"context"
	"fmt"
	"net/http"
	"runtime/debug"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// Handler returns the HTTP handler for one kind of listener: the Unix socket or TCP.
func (s *Server) Handler(origin Origin) http.Handler {
	if s.startupErr != nil { // s is the placeholder that answers while the node starts
		return s.startingHandler(origin)
	}
	apiMux := s.newAPIMux(origin)
	if s.cfg.Pages == nil {
		return s.rejectCrossOriginWrites(origin, apiMux)
	}

	// The web UI sees every request first, except for single sign-on. It passes on those that are not for a page.
	root := http.NewServeMux()
	root.Handle("/", s.cfg.Pages(s, origin, apiMux))
	root.Handle(signOnPath, apiMux)
	root.Handle(signOnCallbackPath, apiMux)
	return s.rejectCrossOriginWrites(origin, root)
}

// newAPIMux returns the handler for everything except the web UI: the API, single sign-on and the mounted handlers.
func (s *Server) newAPIMux(origin Origin) *http.ServeMux {
	mux := http.NewServeMux()

	// The mux matches absolute paths, such as /healthz. The router matches the others, which are under /api/v1.
	apiPaths := map[string]map[string]route{}
	for path, methods := range groupRoutesByPath(s.routes()) {
		if !strings.HasPrefix(path, "/") {
			apiPaths[path] = methods
			continue
		}
		findRoutes := func(*http.Request) (map[string]route, error) { return methods, nil }
		mux.Handle(path, s.routeHandler(origin, findRoutes))
	}
	mux.Handle("/", s.routeHandler(origin, newRouter(apiPaths).routesForPath))

	mux.Handle(signOnPath, s.signOnHandler(origin))
	mux.Handle(signOnCallbackPath, s.signOnHandler(origin))
	for pattern, newHandler := range s.mounted {
		mux.Handle(pattern, newHandler(origin))
	}
	return mux
}

// rejectCrossOriginWrites wraps next in a handler that rejects writes sent by the pages of other websites. The
// origin parameter is the kind of listener, and is unrelated to the HTTP Origin header.
func (s *Server) rejectCrossOriginWrites(origin Origin, next http.Handler) http.Handler {
	protection := http.NewCrossOriginProtection()
	protection.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Without Sec-Fetch-Site, net/http compares the Origin header only with Host, which a proxy may have rewritten.
		// isSameOrigin also accepts X-Forwarded-Host.
		if r.Header.Get("Sec-Fetch-Site") == "" && isSameOrigin(r) {
			next.ServeHTTP(w, r)
			return
		}
		c := s.newCall(w, r, origin)
		err := crossOriginError(r)
		s.rejections.record(r.Context(), c, err)
		c.respondError(err)
	}))
	return protection.Handler(next)
}

// routeHandler returns an HTTP handler that serves API routes. findRoutes returns the routes for a request's path,
// keyed by method.
func (s *Server) routeHandler(origin Origin, findRoutes func(*http.Request) (map[string]route, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tracked := &responseStartRecorder{ResponseWriter: w}
		c := s.newCall(tracked, r, origin)
		defer c.recoverPanic(tracked)

		methods, err := findRoutes(r)
		if err != nil {
			c.respondError(err)
			return
		}
		rt, ok := methods[methodWithHeadAsGet(r)]
		if !ok {
			c.respondAllowedMethods(methods)
			return
		}
		if err := c.serveRoute(rt); err != nil {
			c.respondError(err)
		}
	})
}

// newCall returns the apiCall for a new request. It assigns the request ID, and sets the headers that every response
// has.
func (s *Server) newCall(w http.ResponseWriter, r *http.Request, origin Origin) *apiCall {
	c := &apiCall{
		srv: s, node: s.viewers.node, now: s.cfg.Now, log: s.cfg.Log,
		w: w, r: r, origin: origin, actor: model.Actor{RequestID: requestID(r)},
	}
	c.actor.Name, c.actor.Origin = connIdentity(r, origin)
	h := w.Header()
	h.Set("X-Request-Id", c.actor.RequestID)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
	return c
}

func methodWithHeadAsGet(r *http.Request) string {
	if r.Method == http.MethodHead {
		return http.MethodGet
	}
	return r.Method
}

// serveRoute checks access, parses the query parameters, and calls the route's handler.
func (c *apiCall) serveRoute(rt route) error {
	if err := c.authorize(rt.need); err != nil {
		return err
	}
	var err error
	if c.params, err = parseQuery(c.r.URL.RawQuery, rt.params); err != nil {
		return err
	}
	if !rt.longRunning {
		ctx, cancel := context.WithTimeout(c.ctx(), callTimeout)
		defer cancel()
		c.r = c.r.WithContext(ctx)
	}
	return rt.handle(c)
}

// respondAllowedMethods lists the methods of a resource in the Allow header. The status is 204 for an OPTIONS request,
// and 405 for any other.
func (c *apiCall) respondAllowedMethods(methods map[string]route) {
	allowed := allowedMethods(methods)
	c.w.Header().Set("Allow", strings.Join(allowed, ", "))
	if c.r.Method == http.MethodOptions {
		c.w.WriteHeader(http.StatusNoContent)
		return
	}
	c.respondError(&httpError{
		status: http.StatusMethodNotAllowed,
		err: model.Errorf(model.CodeInvalid, "%s is not allowed on %s", c.r.Method, c.r.URL.EscapedPath()).
			WithHint("allowed: %s", strings.Join(allowed, ", ")),
	})
}

// recoverPanic turns a panic in a handler into an error response. Without it, net/http would just close the connection.
// It must be called with defer.
func (c *apiCall) recoverPanic(w *responseStartRecorder) {
	value := recover()
	if value == nil {
		return
	}
	err := fmt.Errorf("panic: %v\n%s", value, debug.Stack())
	if !w.started {
		c.respondError(err)
		return
	}

	// The response has already started. Abort it, so that the client can't mistake it for complete.
	c.logInternalError(err)
	panic(http.ErrAbortHandler)
}

// responseStartRecorder records whether a handler has started its response.
type responseStartRecorder struct {
	http.ResponseWriter
	started bool
}

func (w *responseStartRecorder) WriteHeader(status int) {
	w.started = true
	w.ResponseWriter.WriteHeader(status)
}

func (w *responseStartRecorder) Write(p []byte) (int, error) {
	w.started = true
	return w.ResponseWriter.Write(p)
}

// Unwrap returns the underlying writer, for http.ResponseController.
func (w *responseStartRecorder) Unwrap() http.ResponseWriter { return w.ResponseWriter }
