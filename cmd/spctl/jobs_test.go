package main

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
)

// The node looks for the text, so that not all jobs have to travel. One that is older than the parameter refuses it.
func TestNodeLooksForJobs(t *testing.T) {
	n := apitest.SampleNode()
	target, err := url.Parse(serve(t, n))
	if err != nil {
		t.Fatal(err)
	}
	forward := httputil.NewSingleHostReverseProxy(target)
	for _, old := range []bool{false, true} {
		lists := 0
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/api/v1/jobs" {
				lists++
				if old && r.URL.Query().Has("name") {
					r.URL.RawQuery = "unknown=x"
				}
			}
			forward.ServeHTTP(w, r)
		}))
		for _, text := range []string{"cert", "rotate*"} {
			lists = 0
			code, out, errs := spctl(t.Context(), n, srv.URL, nil, "jobs", text, "-o", "json")
			if code != 0 || strings.Count(out, `"schedule":`) != 1 || !strings.Contains(out, `{"items":[{"name":"rotate_certs"`) || lists != 1 && !old {
				t.Errorf("%s of an older node %v: exit %d, %d lists, %s%s", text, old, code, lists, out, errs)
			}
		}
		srv.Close()
	}
}
