package server

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/summary"
)

// route is one method of a resource.
type route struct {
	handle handler
	params []string // query parameters beside the common ones
	access Need
	stream bool // it may take long: the handler bounds it itself

	// What programs and people are told of it. A test holds it to what the handler does.
	does  string
	gives any    // a value of the answer's type; a media type for what is not JSON
	takes any    // one of the body's type, nil for none
	like  string // an example of the body
}

// Types that are not JSON.
type media string

const (
	anyText   media = "text/plain"
	anyBytes  media = "application/octet-stream"
	anyEvents media = "text/event-stream"
)

// says describes a route.
func (rt route) says(does string, gives any, like ...string) route {
	rt.does, rt.gives, rt.like = does, gives, strings.Join(like, "")
	return rt
}

// needs has a route need another right.
func (rt route) needs(use Need) route {
	rt.access = use
	return rt
}

// open is the route of a GET that tells nothing, and everybody may ask.
func open(h handler, params ...string) route {
	return route{handle: h, params: params, access: needNothing}
}

// reading is the route of a GET for which the right to read is enough.
func reading(h handler, params ...string) route {
	return route{handle: h, params: params, access: NeedRead}
}

// waiting is reading where a client may also wait for a change (watch.go).
func waiting(h handler, params ...string) route {
	return route{handle: h, params: append(params, waitParams...), access: NeedRead, stream: true}
}

// following is reading where the answer may go on for long.
func following(h handler, params ...string) route {
	return route{handle: h, params: params, access: NeedRead, stream: true}
}

// summed is waiting for what package summary makes.
func summed(sum func(c *call, sc *summary.Summarizer) (any, error), params ...string) route {
	return waiting(func(c *call) error {
		return c.watch(func(v summary.View) (any, error) { return sum(c, c.s.summaries.At(v)) })
	}, params...)
}

// acting is the route of a change without a body.
func acting(use Need, h handler) route {
	return route{access: use, handle: func(c *call) error {
		if err := c.body(nil); err != nil {
			return err
		}
		return h(c)
	}}
}

// taking is the route of a change with a body.
func taking[B any](use Need, do func(*call, B) error) route {
	var none B
	return route{access: use, takes: none, handle: func(c *call) error {
		var body B
		if err := c.body(&body); err != nil {
			return err
		}
		return do(c, body)
	}}
}

// paged adds the parameters of a list that is given in pages.
func paged(params ...string) []string { return append([]string{"limit", "cursor"}, params...) }

// resources gives the methods of each path.
func resources(all map[string]route) map[string]map[string]route {
	byPath := map[string]map[string]route{}
	for name, rt := range all {
		method, path, _ := strings.Cut(name, " ")
		if byPath[path] == nil {
			byPath[path] = map[string]route{}
		}
		byPath[path][method] = rt
	}
	return byPath
}

// router finds resources by the escaped path, segment by segment, and unescapes each segment by itself: a name may
// hold anything. ServeMux does the same but for a name that is a single slash.
type router struct {
	bySize map[int][]resource // by number of segments
}

type resource struct {
	segments []string // a name in braces stands for any segment that is not empty
	methods  map[string]route
}

func newRouter(all map[string]map[string]route) *router {
	rt := &router{bySize: map[int][]resource{}}
	for pattern, methods := range all {
		segments := strings.Split(pattern, "/")
		rt.bySize[len(segments)] = append(rt.bySize[len(segments)], resource{segments, methods})
	}
	return rt
}

// find gives the methods of the resource that a request is for, and sets its path values.
func (rt *router) find(r *http.Request) (map[string]route, error) {
	path := r.URL.EscapedPath()
	if rest, ok := strings.CutPrefix(path, "/api/v1/"); ok {
		given := strings.Split(rest, "/")
		for _, res := range rt.bySize[len(given)] {
			if res.match(r, given) {
				return res.methods, nil
			}
		}
	}
	return nil, saltpeter.Errorf(saltpeter.CodeNotFound, "there is no %s", path).
		WithHint("the API is under /api/v1, its resources are in /api/v1/openapi.json and in: spctl help api; a slash in a name is written %%2F, which nginx decodes if proxy_pass ends with a slash")
}

func (res *resource) match(r *http.Request, given []string) bool {
	for i, want := range res.segments {
		name, wild := strings.CutPrefix(want, "{")
		if !wild && want != given[i] {
			return false
		}
		if !wild {
			continue
		}
		value, err := url.PathUnescape(given[i])
		if err != nil || value == "" {
			return false
		}
		r.SetPathValue(strings.TrimSuffix(name, "}"), value)
	}
	return true
}

// allowedMethods lists the methods of a resource for the Allow header.
func allowedMethods(methods map[string]route) []string {
	allowed := slices.Collect(maps.Keys(methods))
	if _, ok := methods[http.MethodGet]; ok {
		allowed = append(allowed, http.MethodHead)
	}
	allowed = append(allowed, http.MethodOptions)
	slices.Sort(allowed)
	return allowed
}
