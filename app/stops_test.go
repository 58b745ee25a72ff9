package app

import (
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
)

// expect sends a request with the token of a role, and checks the status and some texts of the answer.
func (r *rightsRig) expect(role, request, body string, status int, texts ...string) string {
	r.t.Helper()
	time.Sleep(time.Second) // fake time
	resp := r.send(server.OriginNetwork, r.tokens[role], request, body)
	isMissing := func(text string) bool { return !strings.Contains(resp.Body.String(), text) }
	if resp.Code != status || slices.ContainsFunc(texts, isMissing) {
		r.t.Fatalf("%s as %s: status %d, want %d with %q: %s", request, role, resp.Code, status, texts, resp.Body)
	}
	return resp.Body.String()
}

// assertStops checks the reasons of the active and planned stops, oldest first.
func (r *rightsRig) assertStops(want ...string) {
	r.t.Helper()
	var page api.Page[api.Window]
	r.askAsRoot("GET /api/v1/maintenance?all=1&pauses=1", "", &page)
	var got []string
	for _, w := range page.Items {
		if w.Active || w.Planned {
			got = append(got, w.Reason)
		}
	}
	if !slices.Equal(got, want) {
		r.t.Fatalf("stops = %q, want %q", got, want)
	}
}

func TestOffEndsOnlyOwnMaintenance(t *testing.T) {
	withRightsRig(t, func(r *rightsRig) {
		const put, off = "PUT /api/v1/maintenance/machine/", "DELETE /api/v1/maintenance/machine/"
		later := time.Now().Add(time.Hour).Format(time.RFC3339)
		r.expect("operator", put+"db-1", `{"for": "8h", "reason": "disks"}`, 200)
		r.expect("operator", put+"db-2", `{"from": "`+later+`", "for": "8h", "reason": "memory"}`, 200)
		r.expect("admin", put+"db-3", `{"for": "1h", "reason": "own"}`, 200)
		r.expect("admin", put+"db-*", `{"for": "10m", "reason": "restart"}`, 200)

		r.expect("operator", off+"db-4", "", 409, "admin has stopped machine db-*", "--machine 'db-*' --force")
		r.expect("admin", off+"db-*", "", 200, "disks", "memory")
		r.assertStops("disks", "own", "memory")
		r.expect("admin", off+"db-*", "", 200, "disks", "memory")
		r.expect("admin", off+"db-2", "", 409, "operator has stopped machine db-2 from", "--machine db-2 --force")
		r.assertStops("disks", "memory")

		r.expect("admin", off+"db-*?force=true", "", 200, `"lifted":2`, "disks", "memory", `"token operator"`)
		r.assertStops()
		r.expect("admin", off+"db-1", "", 200)
		r.expect("viewer", "GET /api/v1/activity", "", 200, "owner: token operator")

		r.expect("admin", put+"web", `{"for": "1h", "reason": "first version"}`, 200)
		r.expect("admin", put+"web", `{"for": "2h", "reason": "second version"}`, 200)
		r.expect("viewer", "GET /api/v1/activity", "", 200, "first version", "second version")
	})
}

func TestResumeEndsOnlyOwnPause(t *testing.T) {
	withRightsRig(t, func(r *rightsRig) {
		const pause, resume = "POST /api/v1/jobs/j/pause", "POST /api/v1/jobs/j/resume"
		r.expect("operator", pause, `{"reason": "storage"}`, 200)
		if answer := r.expect("admin", pause, `{"for": "1h"}`, 200); strings.Contains(answer, "shortened") {
			t.Errorf("a second owner's pause has shortened the first: %s", answer)
		}
		r.expect("viewer", "GET /api/v1/status", "", 200, `"paused":1`)
		r.expect("admin", pause, `{"for": "1m"}`, 200, "shortened")

		r.expect("admin", resume, "", 200, `"lifted":1`, "storage")
		r.expect("admin", resume, "", 409, "spctl jobs resume j --force")
		r.assertStops("storage")
		r.expect("admin", resume+"?force=true", "", 200, "storage")
		r.assertStops()
	})
}

func TestButtonEndsExactlyItsRow(t *testing.T) {
	withRightsRig(t, func(r *rightsRig) {
		const put = "PUT /api/v1/maintenance/machine/m1"
		later := time.Now().Add(time.Hour).Format(time.RFC3339)
		r.expect("operator", put, `{"for": "8h", "reason": "active"}`, 200)
		r.expect("admin", put, `{"for": "8h", "reason": "own"}`, 200)
		r.expect("operator", put, `{"from": "`+later+`", "for": "8h", "reason": "planned"}`, 200)
		r.expect("admin", "GET /ui/maintenance?scope=machine&name=m1&for=1h", "", 200, "shortens the maintenance")

		page := r.expect("admin", "GET /ui/maintenance", "", 200, "belongs to <strong>operator</strong>: “planned”")
		dialog := page[strings.LastIndex(page, `action="/ui/maintenance/end"`):]
		form := url.Values{}
		for _, field := range regexp.MustCompile(`name="(\w+)" value="([^"]*)"`).FindAllStringSubmatch(dialog, 5) {
			form.Set(field[1], html.UnescapeString(field[2]))
		}
		r.expect("admin", "POST /ui/maintenance/end", form.Encode(), http.StatusSeeOther)

		r.assertStops("active", "own")
	})
}

func TestSudoUserOwnsStopsOnlyOnSocket(t *testing.T) {
	withRightsRig(t, func(r *rightsRig) {
		for i, step := range []struct {
			origin              server.Origin
			token, user, method string
			want                int
		}{
			{server.OriginSocket, "", "alice", http.MethodPut, 200},
			{server.OriginSocket, "", "bob", http.MethodDelete, 409},
			{server.OriginSocket, "", "", http.MethodDelete, 409},
			{server.OriginNetwork, r.tokens["admin"], "alice", http.MethodDelete, 409},
			{server.OriginSocket, "", "alice", http.MethodDelete, 200},
		} {
			body := map[string]string{http.MethodPut: `{"for": "1h"}`}[step.method]
			const path = "/api/v1/maintenance"
			req := httptest.NewRequestWithContext(r.t.Context(), step.method, path, strings.NewReader(body))
			req.Header.Set("Content-Type", "application/json")
			req.Header.Set(api.SudoUserHeader, step.user)
			if step.token != "" {
				req.Header.Set("Authorization", "Bearer "+step.token)
			}
			resp := httptest.NewRecorder()
			r.node.api.Handler(step.origin).ServeHTTP(resp, req)
			if resp.Code != step.want || !strings.Contains(resp.Body.String(), "alice") {
				t.Errorf("step %d: status %d, want %d and the owner alice: %s", i, resp.Code, step.want, resp.Body)
			}
		}
	})
}
