package server

import (
	"strings"

	"github.com/syscollective/saltpeter/api/summary"
)

// route describes one API endpoint (an HTTP method on a path): its handler, parameters, required permission and OpenAPI
// documentation.
type route struct {
	handle      routeFunc
	params      []string // query parameters in addition to commonParams
	need        Permission
	longRunning bool // true if callTimeout does not apply, because the handler sets its own limits

	// The remaining fields describe the route in the OpenAPI document. A test checks them against the handler.
	summary      string
	responseType any    // a value of the response type, or a mediaType if the response is not JSON
	requestType  any    // a value of the request body's type, or nil if there is no body
	example      string // an example request body
}

// mediaType is the content type of a request or response body that is not JSON.
type mediaType string

const (
	mediaText   mediaType = "text/plain"
	mediaBytes  mediaType = "application/octet-stream"
	mediaEvents mediaType = "text/event-stream"
)

// withDoc returns a copy of the route with its OpenAPI documentation: a one-line summary, a value of the response type,
// and optionally an example request body.
func (rt route) withDoc(text string, responseType any, example ...string) route {
	rt.summary = text
	rt.responseType = responseType
	rt.example = strings.Join(example, "")
	return rt
}

// withPermission returns a copy of the route that requires the given permission.
func (rt route) withPermission(need Permission) route {
	rt.need = need
	return rt
}

// publicRoute returns a GET route that needs no permission. Its response must not reveal anything sensitive.
func publicRoute(h routeFunc, params ...string) route {
	return route{handle: h, params: params, need: needNone}
}

// readAccessRoute returns a GET route that requires read access.
func readAccessRoute(h routeFunc, params ...string) route {
	return route{handle: h, params: params, need: NeedRead}
}

// longPollRoute returns a GET route that lets the client wait for a change (see watch.go). It requires read access.
func longPollRoute(h routeFunc, params ...string) route {
	return route{handle: h, params: append(params, longPollParams...), need: NeedRead, longRunning: true}
}

// streamRoute is like readAccessRoute, but the response may stream for a long time.
func streamRoute(h routeFunc, params ...string) route {
	return route{handle: h, params: params, need: NeedRead, longRunning: true}
}

// summaryRoute returns a GET route that responds with the result of build. Like a longPollRoute, it requires read
// access and lets the client wait for a change.
func summaryRoute(build func(c *apiCall, summarizer *summary.Summarizer) (any, error), params ...string) route {
	return longPollRoute(func(c *apiCall) error {
		return c.respondWithLongPoll(func(view summary.View) (any, error) {
			return build(c, c.summarizerFor(view))
		})
	}, params...)
}

// bodylessWriteRoute returns a route for a write that takes no request body.
func bodylessWriteRoute(need Permission, h routeFunc, params ...string) route {
	return route{need: need, params: params, handle: func(c *apiCall) error {
		if err := c.decodeBody(nil); err != nil {
			return err
		}
		return h(c)
	}}
}

// jsonWriteRoute returns a route for a write that takes a JSON request body of type B.
func jsonWriteRoute[B any](need Permission, handle func(*apiCall, B) error) route {
	var zero B
	return route{need: need, requestType: zero, handle: func(c *apiCall) error {
		var body B
		if err := c.decodeBody(&body); err != nil {
			return err
		}
		return handle(c, body)
	}}
}

// withPaginationParams returns the query parameter names "limit" and "cursor", followed by params.
func withPaginationParams(params ...string) []string {
	return append([]string{"limit", "cursor"}, params...)
}

func (c *apiCall) summarizerFor(view summary.View) *summary.Summarizer {
	return c.backend().summaries.SummarizerFor(view)
}
