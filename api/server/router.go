package server

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// router finds the routes for a request path under /api/v1. A name in the path may contain any character, even an
// escaped slash. http.ServeMux can't be used for this, because it fails for a name that is just "/".
type router struct {
	bySegmentCount map[int][]pathRoutes
}

// pathRoutes holds the routes of one path, such as jobs/{job}/runs.
type pathRoutes struct {
	segments []string // a wildcard, such as {job}, matches any non-empty segment
	methods  map[string]route
}

// groupRoutesByPath converts a map of routes keyed by "METHOD path" into a nested map, keyed by path and then by
// method.
func groupRoutesByPath(all map[string]route) map[string]map[string]route {
	byPath := map[string]map[string]route{}
	for methodAndPath, rt := range all {
		method, path, _ := strings.Cut(methodAndPath, " ")
		if byPath[path] == nil {
			byPath[path] = map[string]route{}
		}
		byPath[path][method] = rt
	}
	return byPath
}

func newRouter(all map[string]map[string]route) *router {
	bySegmentCount := map[int][]pathRoutes{}
	for pattern, methods := range all {
		segments := strings.Split(pattern, "/")
		bySegmentCount[len(segments)] = append(bySegmentCount[len(segments)], pathRoutes{segments, methods})
	}
	return &router{bySegmentCount: bySegmentCount}
}

// routesForPath returns the routes for the request's path, keyed by HTTP method. It also stores the values of the
// path's wildcards in r, for r.PathValue.
func (ro *router) routesForPath(r *http.Request) (map[string]route, error) {
	path := r.URL.EscapedPath()
	if rest, ok := strings.CutPrefix(path, "/api/v1/"); ok {
		// Split before unescaping, so that an escaped slash stays inside its segment.
		segments := strings.Split(rest, "/")
		for _, candidate := range ro.bySegmentCount[len(segments)] {
			if candidate.match(r, segments) {
				return candidate.methods, nil
			}
		}
	}
	return nil, model.Errorf(model.CodeNotFound, "there is no %s", path).
		WithHint("the API is under /api/v1, its resources are in /api/v1/openapi.json and in: spctl help api; " +
			"a slash in a name is written %%2F, which nginx decodes if proxy_pass ends with a slash")
}

// match reports whether a request's path segments fit this path. It stores the values of the wildcards in r.
func (p *pathRoutes) match(r *http.Request, segments []string) bool {
	for i, want := range p.segments {
		if !strings.HasPrefix(want, "{") {
			if segments[i] != want {
				return false
			}
			continue
		}

		value, err := url.PathUnescape(segments[i])
		if err != nil || value == "" {
			return false
		}
		r.SetPathValue(strings.Trim(want, "{}"), value)
	}
	return true
}

// allowedMethods returns the methods of a resource, for the Allow header.
func allowedMethods(methods map[string]route) []string {
	allowed := slices.Collect(maps.Keys(methods))
	if _, ok := methods[http.MethodGet]; ok {
		allowed = append(allowed, http.MethodHead)
	}
	allowed = append(allowed, http.MethodOptions)
	slices.Sort(allowed)
	return allowed
}
