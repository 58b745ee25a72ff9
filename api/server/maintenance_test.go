package server_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
)

// A maintenance request must either cover every name in it or be rejected.
func TestPutMaintenanceNames(t *testing.T) {
	tests := []struct {
		name, path, body string
		status           int
		windows          string // expected window names
		machines, jobs   int    // expected numbers of covered machines and jobs
		warning          string
	}{
		{"a list", "machine/db07,db19", `{"forever": true}`, 200, "db07 db19", 2, 2, ""},
		{"a list with blanks", "machine/db07%20%20db19%2C", `{"forever": true}`, 200, "db07 db19", 2, 2, ""},
		{"a pattern", "machine/db*", `{"for": "1h"}`, 200, "db*", 3, 1, ""},
		{"a pattern that fits nothing", "machine/mail-*", `{"for": "1h"}`, 200, "mail-*", 0, 0,
			"no known machine matches mail-*"},
		{"a typing error", "machine/bd07", `{"for": "1h"}`, 200, "bd07", 0, 0,
			"no known machine is named bd07; did you mean db07"},
		{"with its domain", "machine/db07.example.com", `{"for": "1h"}`, 200, "db07.example.com", 0, 0,
			"did you mean db07"},
		{"an expression of Salt", "machine/G@role:db", `{"for": "1h"}`, 400, "", 0, 0, "is a Salt target expression"},
		{"braces of a shell", "machine/db{07,19}", `{"for": "1h"}`, 400, "", 0, 0, "not allowed in a pattern"},
		{"nothing", "machine/%2C", `{"for": "1h"}`, 400, "", 0, 0, "contains no names"},
		{"groups", "group/db,infra", `{"forever": true}`, 200, "db infra", 0, 1, ""},
		{"a group that is not there", "group/db,infro", `{"for": "1h"}`, 404, "", 0, 0, `no job is in group "infro"`},
		{"jobs by a pattern", "job/back*", `{"forever": true}`, 200, "back*", 0, 1, ""},
		{"everything", "all", `{"forever": true}`, 200, "", 0, 2, ""},
		{"planned", "all", `{"from": "2026-11-23T22:00:00Z", "until": "2026-11-24T06:00:00Z"}`, 200, "", 0, 2, ""},
		{"over before it begins", "all", `{"from": "2026-11-23T22:00:00Z", "until": "2026-11-23T21:00:00Z"}`, 400, "",
			0, 0, "is before from"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			n := apitest.SampleNode()
			s, err := server.New(server.Config{Node: n, Now: n.Now})
			if err != nil {
				t.Fatal(err)
			}
			r := httptest.NewRequest(http.MethodPut, "/api/v1/maintenance/"+test.path, strings.NewReader(test.body))
			r.Header.Set("Content-Type", "application/json")
			w := httptest.NewRecorder()
			s.Handler(server.OriginNetwork).ServeHTTP(w, r)
			var got api.Maintenance
			if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || w.Code != test.status {
				t.Fatalf("unexpected status or invalid JSON: %d %s", w.Code, w.Body)
			}
			var names []string
			for _, window := range got.Windows {
				names = append(names, window.Name)
			}
			if strings.Join(names, " ") != test.windows || got.Covers.Machines != test.machines ||
				got.Covers.Jobs != test.jobs ||
				!strings.Contains(w.Body.String(), strings.ReplaceAll(test.warning, `"`, `\"`)) {
				t.Errorf("response has the wrong windows, coverage or warning: %s", w.Body)
			}
			if w.Code != http.StatusOK || test.name == "planned" {
				return
			}
			// The coverage preview must agree with the result.
			path := "/api/v1/coverage/" + test.path
			if got.Until != 0 {
				path += "?until=" + url.QueryEscape(got.Until.Time().Format(time.RFC3339))
			}
			w = httptest.NewRecorder()
			s.Handler(server.OriginNetwork).ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
			var preview api.Impact
			if err := json.Unmarshal(w.Body.Bytes(), &preview); err != nil || w.Code != http.StatusOK ||
				preview.Jobs != got.Covers.Jobs || preview.Running != got.Covers.Runs ||
				(preview.Jobs > 0 && preview.FirstJob != got.Covers.Next[0].Job) {
				t.Errorf("%s: preview = %d %s, want 200 and the same coverage as %+v", path, w.Code, w.Body, got.Covers)
			}
		})
	}
}

// For compatibility with existing clients, the coverage preview succeeds even for unknown names.
func TestCoverageAcceptsUnknownNames(t *testing.T) {
	n := apitest.SampleNode()
	s, err := server.New(server.Config{Node: n, Now: n.Now})
	if err != nil {
		t.Fatal(err)
	}
	for path, jobs := range map[string]int{
		"group/infro":       0,
		"group/db,infro":    1,
		"job/bakcup":        0,
		"machine/bd07":      0,
		"machine/G@role:db": 0,
		"machine/%2C":       0,
	} {
		w := httptest.NewRecorder()
		s.Handler(server.OriginNetwork).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/coverage/"+path, nil))
		var got api.Impact
		if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || w.Code != http.StatusOK || got.Jobs != jobs {
			t.Errorf("%s: got %d %s, want 200 and the expected job count", path, w.Code, w.Body)
		}
	}
}
