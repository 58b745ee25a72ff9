package server_test

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

// While the node is starting, health checks fail, API errors are retryable, and pages reload.
func TestStartingServerIsUnavailable(t *testing.T) {
	reason := func() error { return model.Errorf(model.CodeUnavailable, "it has read 7%%") }
	h := server.NewStartupPlaceholder(reason, server.Config{}).Handler(server.OriginNetwork)
	for _, test := range []struct {
		request, body string
		status        int
	}{
		{"GET /healthz?verbose", "not ok: it has read 7%\n", 503},
		{"HEAD /readyz", "not ok", 503},
		{"GET /leader", "not ok", 503},
		{"GET /api/v1/jobs", `"code":"unavailable"`, 503},
		{"POST /api/v1/runs", `"retryable":true`, 503},
		{"GET /", "/ui/", 303},
		{"GET /ui/jobs", "it has read 7%", 503},
	} {
		method, path, _ := strings.Cut(test.request, " ")
		resp := doRequest(h, method, path, "")
		if got := string(mustReadBody(t, resp)); resp.StatusCode != test.status || !strings.Contains(got, test.body) {
			t.Errorf("%s: unexpected response %d %q", test.request, resp.StatusCode, got)
		}
		if refreshes := resp.Header.Get("Refresh") != ""; refreshes != strings.HasPrefix(path, "/ui/") {
			t.Errorf("%s: Refresh header set = %t, want it only under /ui/", test.request, refreshes)
		}
	}
}
