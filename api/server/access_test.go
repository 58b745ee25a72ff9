package server_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

// newNodeWithTokens returns a node that requires tokens, and token secrets by name: viewer, operator, admin, expired,
// revoked and unknown.
func newNodeWithTokens(t *testing.T) (*apitest.Node, map[string]string) {
	t.Helper()
	n := apitest.SampleNode()
	n.Configure(func(s *model.Settings) { s.Auth = "token" })
	tokens := map[string]string{"": "", "unknown": "sp_" + strings.Repeat("a", 48)}
	h := newServer(t, n).Handler(server.OriginSocket)
	for name, role := range map[string]string{
		"viewer": "viewer", "operator": "operator", "admin": "admin", "revoked": "admin",
	} {
		resp := doRequest(h, "POST", "/api/v1/tokens", fmt.Sprintf(`{"name":%q,"role":%q}`, name, role))
		var created api.Token
		if err := json.Unmarshal(mustReadBody(t, resp), &created); err != nil || resp.StatusCode != 201 ||
			!api.IsSecret(created.Secret) {
			t.Fatalf("create token: status %d, %+v, %v, want 201 and a secret", resp.StatusCode, created, err)
		}
		tokens[name] = created.Secret
	}
	if resp := doRequest(h, "DELETE", "/api/v1/tokens/revoked", ""); resp.StatusCode != 200 {
		t.Fatalf("revoke token: status = %d, want 200", resp.StatusCode)
	}
	tokens["expired"] = "sp_" + strings.Repeat("b", 48)
	expired := model.Token{
		Name:          "expired",
		Role:          model.RoleAdmin,
		Hash:          model.DigestOf([]byte(tokens["expired"])),
		ExpiresMillis: n.Now().UnixMilli(),
	}
	if _, err := n.PutToken(t.Context(), model.Actor{}, expired); err != nil {
		t.Fatal(err)
	}
	return n, tokens
}

// fakeMembers is a stub for tests that only check access.
type fakeMembers struct{ server.Members }

func (fakeMembers) Cluster(context.Context) (api.Cluster, error) { return api.Cluster{}, nil }
func (fakeMembers) TransferLeader(context.Context, model.Actor, string) (api.Transferred, error) {
	return api.Transferred{}, nil
}

// fakeMachines is a stub that matches no machines.
type fakeMachines struct{ server.Machines }

func (fakeMachines) Masters(context.Context) []api.SaltMaster { return nil }

func (fakeMachines) Match(context.Context, string, []string, bool) (api.Matched, error) {
	return api.Matched{}, nil
}

func (f fakeMachines) MatchJob(ctx context.Context, job *model.Job, ping bool) (api.Matched, error) {
	return f.Match(ctx, job.TargetType, job.Targets, ping)
}

// TestAccessMatrix combines every listener and kind of credential with a sample of routes. TestEveryRouteForEveryRole
// in package app covers all routes.
func TestAccessMatrix(t *testing.T) {
	routes := []struct {
		request, body    string
		okStatus         int
		viewer, operator bool
	}{
		{"GET /api/v1/jobs", "", 200, true, true},
		{"GET /api/v1/status", "", 200, true, true},
		{"GET /api/v1/cluster", "", 200, true, true},
		{"GET /api/v1/auth/me", "", 200, true, true},
		{"POST /api/v1/schedule/explain", `{"expr":"* * * * *"}`, 200, true, true},
		{"GET /api/v1/runs/backup_databases_1795399500/machines/db07/output?format=raw", "", 200, true, true},
		{"POST /api/v1/jobs/backup_databases/runs", "{}", 201, false, true},
		{"POST /api/v1/runs/nothing/kill", "", 404, false, true},
		{"POST /api/v1/runs/nothing/machines/m/kill", "", 404, false, true},
		{"PUT /api/v1/maintenance/all", `{"forever":true}`, 200, false, true},
		{"DELETE /api/v1/maintenance/all", "", 200, false, true},
		{"POST /api/v1/jobs/backup_databases/pause", "", 200, false, true},
		{"POST /api/v1/jobs/backup_databases/resume", "", 200, false, true},
		{"GET /api/v1/jobs/backup_databases/targets", "", 200, true, true},
		{"POST /api/v1/jobs/backup_databases/targets", "", 200, false, true},
		{"POST /api/v1/targets", `{"target_type":"pillar_pcre","targets":["db:password:^a"]}`, 200, false, false},
		{"POST /api/v1/cluster/transfer-leader", "{}", 200, false, false},
		{"PUT /api/v1/config", `{"files":[],"dry_run":true}`, 200, true, true},
		{"GET /api/v1/tokens", "", 200, false, false},
		{"POST /api/v1/tokens", `{"name":"x","role":"viewer"}`, 201, false, false},
		{"DELETE /api/v1/tokens/nothing", "", 404, false, false},
	}
	modes := []struct {
		name, auth, apiRead string
		origin              server.Origin
	}{
		{"socket", "token", "token", server.OriginSocket},
		{"network", "token", "token", server.OriginNetwork},
		{"network, api_read: open", "token", "open", server.OriginNetwork},
		{"network, auth: none", "none", "token", server.OriginNetwork},
	}
	for _, mode := range modes {
		for _, route := range routes {
			for _, cred := range []string{"", "viewer", "operator", "admin", "unknown", "revoked", "expired"} {
				n, tokens := newNodeWithTokens(t)
				n.Configure(func(s *model.Settings) { s.Auth, s.APIRead = mode.auth, mode.apiRead })
				s, err := server.New(server.Config{
					Node: n, Cluster: fakeMembers{}, Machines: fakeMachines{}, Now: n.Now,
				})
				if err != nil {
					t.Fatal(err)
				}
				want := 401
				switch {
				case mode.origin == server.OriginSocket, mode.auth == "none", cred == "admin":
					want = route.okStatus
				case cred == "viewer" && route.viewer, cred == "operator" && route.operator,
					cred == "" && mode.apiRead == "open" && route.viewer:
					want = route.okStatus
				case cred == "viewer", cred == "operator":
					want = 403
				}
				before := len(n.Actors())
				method, path, _ := strings.Cut(route.request, " ")
				var header []string
				if cred != "" {
					header = append(header, "Authorization: Bearer "+tokens[cred])
				}
				resp := doRequest(s.Handler(mode.origin), method, path, route.body, header...)
				if resp.StatusCode != want {
					t.Errorf("%s, %q, %s: %d %s, want %d",
						mode.name, cred, route.request, resp.StatusCode, mustReadBody(t, resp), want)
					continue
				}
				minRole := "admin"
				if route.viewer {
					minRole = "viewer"
				} else if route.operator {
					minRole = "operator"
				}
				assertRejection(t, resp, want, cred, minRole, len(n.Actors()) > before)
				if actors := n.Actors(); len(actors) > before && mode.name == "network" &&
					(actors[before].Name != cred || actors[before].Origin == "" ||
						actors[before].RequestID != "req-1") {
					t.Errorf("%q, %s: actor = %+v, want the token name, origin and request ID",
						cred, route.request, actors[before])
				}
			}
		}
	}
}

// assertRejection checks the message of a 401 or 403 response. Its hint must show how to create a token with a
// sufficient role.
func assertRejection(t *testing.T, resp *http.Response, status int, cred, minRole string, wrote bool) {
	t.Helper()
	if status != 401 && status != 403 {
		return
	}
	p, challenge := mustReadProblem(t, resp), resp.Header.Get("WWW-Authenticate")
	if wrote || !strings.HasSuffix(p.Hint, "spctl token create NAME --role "+minRole) {
		t.Errorf("%q: wrote = %t, problem %+v, want no write and a hint with the role", cred, wrote, p)
	}
	wantDetail := map[string]string{
		"":         "none was given",
		"viewer":   "viewer has the role viewer, and this needs ",
		"operator": "operator has the role operator, and this needs admin",
		"unknown":  "does not belong to this cluster",
		"revoked":  "token revoked was revoked at 2026",
		"expired":  "token expired expired at 2026",
	}[cred]
	if !strings.Contains(p.Detail, wantDetail) {
		t.Errorf("%q: detail %q lacks the reason for the rejection", cred, p.Detail)
	}
	wantChallenge := map[bool]string{
		true: `Bearer realm="saltpeter"`, false: `Bearer realm="saltpeter", error="invalid_token"`,
	}[cred == ""]
	if status == 403 {
		wantChallenge = ""
	}
	if challenge != wantChallenge {
		t.Errorf("%q: unexpected WWW-Authenticate header %q", cred, challenge)
	}
}

func TestAuthorizationHeaders(t *testing.T) {
	n, tokens := newNodeWithTokens(t)
	h := newServer(t, n).Handler(server.OriginNetwork)
	good := tokens["viewer"]
	for _, test := range []struct {
		header string
		status int
	}{
		{"Bearer " + good, 200}, {"bearer " + good, 200}, {"Bearer   " + good + " ", 200},
		{"Basic " + good, 401}, {good, 401}, {"Bearer", 401}, {"Bearer ", 401}, {"Bearer " + good + "a", 401},
		{"Bearer " + good[:50], 401}, {"Bearer " + strings.ToUpper(good), 401}, {"Bearer " + good + " " + good, 401},
		{"Bearer sp_" + strings.Repeat("\xff", 48), 401}, {"Bearer " + strings.Repeat("a", 60_000), 401},
	} {
		resp := doRequest(h, "GET", "/api/v1/jobs", "", "Authorization: "+test.header)
		if resp.StatusCode != test.status {
			t.Errorf("header %.80q: unexpected status %d", test.header, resp.StatusCode)
		}
	}
	r := httptest.NewRequest("GET", "/api/v1/jobs", nil)
	r.Header["Authorization"] = []string{"Bearer " + good, "Bearer " + good}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if w.Code != 401 {
		t.Errorf("two Authorization headers: status = %d, want 401", w.Code)
	}
}

func FuzzAuthorization(f *testing.F) {
	good := "sp_" + strings.Repeat("c", 48)
	for _, seed := range []string{"Bearer " + good, "Bearer sp_", "Basic x", "", " ", "Bearer\t" + good, good} {
		f.Add(seed)
	}
	n := apitest.SampleNode()
	n.Configure(func(s *model.Settings) { s.Auth = "token" })
	token := model.Token{Name: "ci", Role: model.RoleAdmin, Hash: model.DigestOf([]byte(good))}
	if _, err := n.PutToken(context.Background(), model.Actor{}, token); err != nil {
		f.Fatal(err)
	}
	s, err := server.New(server.Config{Node: n, Now: n.Now})
	if err != nil {
		f.Fatal(err)
	}
	h := s.Handler(server.OriginNetwork)
	f.Fuzz(func(t *testing.T, header string) {
		r := httptest.NewRequest("GET", "/api/v1/jobs", nil)
		r.Header["Authorization"] = []string{header}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		fields := strings.Fields(header)
		want := len(fields) == 2 && strings.EqualFold(fields[0], "bearer") && fields[1] == good
		if got := w.Code == 200; got != want && (got || !strings.ContainsAny(header, "\t\n\v\f\r\u0085\u00a0")) {
			t.Fatalf("header %q: status = %d, want 200 only for the valid bearer token", header, w.Code)
		}
	})
}

// Without a leader, known tokens can still read this node's state, but all writes fail.
func TestAccessWithoutLeader(t *testing.T) {
	n, tokens := newNodeWithTokens(t)
	n.SetStatus(func(s *summary.NodeStatus) { s.Leader = "" })
	n.InjectError(model.Errorf(model.CodeNoLeader, "no leader answered in time"))
	h := newServer(t, n).Handler(server.OriginNetwork)
	for _, test := range []struct {
		cred, request string
		status        int
	}{
		{"viewer", "GET /api/v1/jobs?consistency=stale", 200}, {"viewer", "GET /api/v1/status", 200},
		{"viewer", "GET /api/v1/jobs", 503}, {"operator", "POST /api/v1/runs/x/kill", 503},
		{"revoked", "GET /api/v1/jobs?consistency=stale", 401}, {"unknown", "GET /api/v1/jobs?consistency=stale", 503},
	} {
		method, path, _ := strings.Cut(test.request, " ")
		resp := doRequest(h, method, path, "", "Authorization: Bearer "+tokens[test.cred])
		if resp.StatusCode != test.status {
			t.Errorf("%+v: unexpected status %d: %s", test, resp.StatusCode, mustReadBody(t, resp))
		}
	}
}

// Too many failed authentications or too many writes are rate limited, but a valid token from the same address still
// works.
func TestRateLimits(t *testing.T) { synctest.Test(t, testRateLimits) }

func testRateLimits(t *testing.T) {
	n, tokens := newNodeWithTokens(t)
	h := newServer(t, n).Handler(server.OriginNetwork)
	code, tries := 401, 0
	var resp *http.Response
	for ; code == 401 && tries < 1000; tries++ {
		resp = doRequest(h, "GET", "/api/v1/jobs", "", "Authorization: Bearer "+tokens["unknown"])
		code = resp.StatusCode
	}
	if p := mustReadProblem(t, resp); code != 429 || tries < 10 || p.Code != model.CodeTooMany ||
		!strings.Contains(p.Detail, "too many tokens from this address were refused") ||
		resp.Header.Get("Retry-After") == "0" {
		t.Errorf("status %d after %d tries, %+v, want 429 after at least 10 bad tokens", code, tries, p)
	}
	n.InjectError(model.Errorf(model.CodeNoLeader, "no leader answered in time"))
	code = doRequest(h, "GET", "/api/v1/jobs", "", "Authorization: Bearer "+tokens["unknown"]).StatusCode
	n.InjectError(nil)
	if code != 429 {
		t.Errorf("bad token without a leader: status = %d, want 429", code)
	}
	resp = doRequest(h, "GET", "/api/v1/jobs", "", "Authorization: Bearer "+tokens["viewer"])
	if resp.StatusCode != 200 {
		t.Errorf("valid token from the limited address: status = %d, want 200", resp.StatusCode)
	}
	post := func(cred string) *http.Response {
		return doRequest(h, "POST", "/api/v1/runs/nothing/kill", "", "Authorization: Bearer "+tokens[cred])
	}
	code = 404
	for tries = 0; code == 404 && tries < 100_000; tries++ {
		resp = post("operator")
		code = resp.StatusCode
	}
	if p := mustReadProblem(t, resp); code != 429 || tries < 2500 ||
		!strings.Contains(p.Detail, "operator makes more than 500 changes a second") {
		t.Errorf("status %d after %d changes, %+v, want 429 after at least 2500", code, tries, p)
	}
	if resp := post("admin"); resp.StatusCode != 404 {
		t.Errorf("change with another token: status = %d, want 404", resp.StatusCode)
	}
	resp = doRequest(h, "GET", "/api/v1/jobs", "", "Authorization: Bearer "+tokens["operator"])
	if resp.StatusCode != 200 {
		t.Errorf("read with the limited token: status = %d, want 200", resp.StatusCode)
	}
}

func TestRevocationEndsStreams(t *testing.T) {
	n, tokens := newNodeWithTokens(t)
	srv := httptest.NewServer(newServer(t, n).Handler(server.OriginNetwork))
	defer srv.Close()
	req, err := http.NewRequest("GET",
		srv.URL+"/api/v1/runs/cache%2Fwarm%20%E2%98%83%20100%25_1795417495/machines/web2/output?follow=1", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+tokens["viewer"])
	resp, err := http.DefaultClient.Do(req)
	if err != nil || resp.StatusCode != 200 {
		t.Fatal(resp, err)
	}
	defer resp.Body.Close()
	viewerHash := model.DigestOf([]byte(tokens["viewer"]))
	if _, err := n.RevokeToken(t.Context(), model.Actor{Name: "root"}, viewerHash); err != nil {
		t.Fatal(err)
	}
	// Read to the end. If the stream stays open, the test times out.
	mustReadBody(t, resp)
	if got := resp.Trailer.Get("X-Saltpeter-Output-Final"); got != "false" {
		t.Errorf("final trailer = %q, want false", got)
	}
}

// A page of another site must not get access without a token by pointing its domain at 127.0.0.1.
func TestLoopbackRejectsForeignHost(t *testing.T) {
	n, tokens := newNodeWithTokens(t)
	statusFor := func(host, secret string) int {
		r := httptest.NewRequest("GET", "http://"+host+"/api/v1/jobs", nil)
		if secret != "" {
			r.Header.Set("Authorization", "Bearer "+secret)
		}
		r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey,
			&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 8888}))
		w := httptest.NewRecorder()
		newServer(t, n).Handler(server.OriginNetwork).ServeHTTP(w, r)
		return w.Code
	}
	if got := statusFor("evil.example:8888", tokens["viewer"]); got != 200 {
		t.Errorf("foreign host with a token: status = %d, want 200", got)
	}
	if got := statusFor("evil.example:8888", ""); got != 401 {
		t.Errorf("foreign host without a token: status = %d, want 401", got)
	}
	for _, allowAnonymous := range []func(s *model.Settings){
		func(s *model.Settings) { s.APIRead = "open" }, func(s *model.Settings) { s.Auth = "none" },
	} {
		n.Configure(allowAnonymous)
		for host, want := range map[string]int{
			"127.0.0.1:8888":              200,
			"127.0.0.2":                   200,
			"localhost:8888":              200,
			"LOCALHOST.":                  200,
			"[::1]:8888":                  200,
			"sp-1:8888":                   200,
			"evil.example":                403,
			"evil.example:8888":           403,
			"127.0.0.1.evil.example":      403,
			"localhost.evil.example:8888": 403,
		} {
			if got := statusFor(host, ""); got != want {
				t.Errorf("host %s: status = %d, want %d", host, got, want)
			}
		}
	}
}

// A page of another origin can't write, and gets no CORS headers that would let it read.
func TestCrossOriginRequests(t *testing.T) {
	h := newServer(t, apitest.SampleNode()).Handler(server.OriginNetwork) // auth: none is the worst case
	for _, test := range []struct {
		header string
		status int
	}{
		{"Origin: https://evil.example", 403},
		{"Origin: null", 403},
		{"Sec-Fetch-Site: cross-site", 403},
		{"Sec-Fetch-Site: same-site", 403},
		{"Origin: http://example.com", 201},
		{"Sec-Fetch-Site: same-origin", 201},
		{"Sec-Fetch-Site: none", 201},
		{"X-Nothing: x", 201},
	} {
		resp := doRequest(h, "POST", "/api/v1/jobs/backup_databases/runs", "{}", test.header)
		if resp.StatusCode != test.status {
			t.Errorf("%s: unexpected status %d", test.header, resp.StatusCode)
		}
	}
	// A proxy may replace Host with its own name.
	for _, test := range []struct {
		forwarded, site string
		status          int
	}{
		{"sp.example:81", "", 201},
		{"SP.example:81, inner", "", 201},
		{"sp.example", "", 403},
		{"sp.example:81", "cross-site", 403},
	} {
		resp := doRequest(h, "POST", "/api/v1/jobs/backup_databases/runs", "{}", "Origin: http://sp.example:81",
			"X-Forwarded-Host: "+test.forwarded, "Sec-Fetch-Site: "+test.site)
		if resp.StatusCode != test.status {
			t.Errorf("%+v: unexpected status %d", test, resp.StatusCode)
		}
	}
	rejected := doRequest(h, "POST", "/api/v1/jobs/backup_databases/runs", "{}", "Origin: http://sp.example:81")
	if p := mustReadProblem(t, rejected); !strings.Contains(p.Hint, "proxy_set_header Host $http_host;") {
		t.Errorf("problem = %+v, want a hint about the proxy's Host header", p)
	}
	for _, method := range []string{"GET", "OPTIONS"} {
		resp := doRequest(h, method, "/api/v1/jobs", "", "Origin: https://evil.example",
			"Access-Control-Request-Method: DELETE")
		for name := range resp.Header {
			if strings.HasPrefix(name, "Access-Control-") || name == "Set-Cookie" {
				t.Errorf("the response to %s has the header %s, want no CORS or cookie headers", method, name)
			}
		}
	}
}

// The test process runs as the server's own user, so it is an admin, and the socket reveals its user name.
func TestSocketIdentifiesPeer(t *testing.T) {
	n, _ := newNodeWithTokens(t)
	path := filepath.Join(t.TempDir(), "s")
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- newServer(t, n).Serve(ctx, ln, server.OriginSocket) }()
	httpClient := &http.Client{
		Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", path)
		}},
	}
	resp, err := httpClient.Get("http://saltpeter/api/v1/auth/me")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var identity api.Whoami
	if err := json.Unmarshal(mustReadBody(t, resp), &identity); err != nil || identity.Role != "admin" ||
		identity.AuthMethod != "socket" || identity.Name == "unknown user" {
		t.Errorf("identity = %+v, %v, want a named admin identified by the socket", identity, err)
	}
	httpClient.CloseIdleConnections()
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// The reasons contain names, addresses and paths, so anonymous callers must not see them.
func TestHealthShowsReasonsOnlyToReaders(t *testing.T) {
	n, tokens := newNodeWithTokens(t)
	n.SetStatus(func(s *summary.NodeStatus) { s.Faults = []string{"open /var/lib/saltpeter: broken"} })
	s := newServer(t, n)
	for _, path := range []string{"/healthz?verbose", "/readyz?verbose"} {
		for _, cred := range []string{"", "unknown", "revoked", "viewer", "socket"} {
			h := s.Handler(server.OriginNetwork)
			header := ""
			wantReasons := cred == "viewer" || cred == "socket"
			switch cred {
			case "":
			case "socket":
				h = s.Handler(server.OriginSocket)
			default:
				header = "Authorization: Bearer " + tokens[cred]
			}
			resp := doRequest(h, "GET", path, "", header)
			if text := string(mustReadBody(t, resp)); resp.StatusCode != 503 ||
				strings.Contains(text, "/var/lib") != wantReasons || !strings.HasPrefix(text, "not ok") {
				t.Errorf("%s, %q: got %d %q, want 503 with reasons only for readers", path, cred, resp.StatusCode, text)
			}
		}
	}
}

// fakeBackups writes an empty backup.
type fakeBackups struct{ server.Backups }

func (fakeBackups) Save(context.Context, io.Writer, api.SaveOptions) error { return nil }

// One reader can't use all stream slots, and all readers together can't block an admin's backup.
func TestStreamLimitsPerCaller(t *testing.T) {
	n, tokens := newNodeWithTokens(t)
	n.Configure(func(s *model.Settings) { s.APIRead = "open" })
	s, err := server.New(server.Config{Node: n, Backups: fakeBackups{}, Now: n.Now, MaxStreams: 8})
	if err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewServer(s.Handler(server.OriginNetwork))
	t.Cleanup(srv.Close)
	follow := func(cred string) int {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, srv.URL+"/api/v1/events", nil)
		if err != nil {
			t.Fatal(err)
		}
		if cred != "" {
			r.Header.Set("Authorization", "Bearer "+tokens[cred])
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { resp.Body.Close() })
		return resp.StatusCode
	}
	for _, cred := range []string{"", "viewer", "operator"} {
		if got := [3]int{follow(cred), follow(cred), follow(cred)}; got != [3]int{200, 200, 429} {
			t.Errorf("%q: statuses = %v, want [200 200 429]", cred, got)
		}
	}
	for range 6 {
		if got := follow("admin"); got != 200 {
			t.Errorf("admin stream: status = %d, want 200", got)
		}
	}
	if resp := doRequest(s.Handler(server.OriginSocket), "GET", "/api/v1/snapshot", ""); resp.StatusCode != 200 {
		t.Errorf("snapshot download: status = %d, want 200", resp.StatusCode)
	}
}

// laggingNode is a node whose own state is older than the leader's.
type laggingNode struct {
	*apitest.Node
	old summary.View
}

func (l laggingNode) Read(ctx context.Context, stale bool) (summary.View, error) {
	if stale {
		return l.old, nil
	}
	return l.Node.Read(ctx, false)
}

// A lagging node must accept a new token and reject a revoked one.
func TestLaggingNodeConfirmsTokensWithLeader(t *testing.T) {
	n, tokens := newNodeWithTokens(t)
	old, err := n.Read(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	fresh := "sp_" + strings.Repeat("d", 48)
	freshToken := model.Token{Name: "fresh", Role: model.RoleOperator, Hash: model.DigestOf([]byte(fresh))}
	if _, err := n.PutToken(t.Context(), model.Actor{}, freshToken); err != nil {
		t.Fatal(err)
	}
	operatorHash := model.DigestOf([]byte(tokens["operator"]))
	if _, err := n.RevokeToken(t.Context(), model.Actor{}, operatorHash); err != nil {
		t.Fatal(err)
	}
	s, err := server.New(server.Config{Node: laggingNode{n, old}, Now: n.Now})
	if err != nil {
		t.Fatal(err)
	}
	h := s.Handler(server.OriginNetwork)
	for _, request := range []string{
		"GET /api/v1/jobs", "GET /api/v1/jobs?consistency=stale", "GET /api/v1/auth/me", "PUT /api/v1/maintenance/all",
	} {
		method, path, _ := strings.Cut(request, " ")
		body := map[string]string{"PUT": `{"forever":true}`}[method]
		for token, want := range map[string]int{fresh: 200, tokens["operator"]: 401} {
			if resp := doRequest(h, method, path, body, "Authorization: Bearer "+token); resp.StatusCode != want {
				t.Errorf("%s: status = %d, want %d", request, resp.StatusCode, want)
			}
		}
	}
}

// leaderLosingNode loses its leader right after it has ended a window.
type leaderLosingNode struct{ *apitest.Node }

func (n leaderLosingNode) LiftWindow(
	ctx context.Context, by model.Actor, filter model.WindowFilter,
) (int, []model.Window, error) {
	defer n.InjectError(model.Errorf(model.CodeNoLeader, "no leader"))
	return n.Node.LiftWindow(ctx, by, filter)
}

// The response to a write must show the state after the write, even if the token check read an earlier view. It must
// also report success if the leader is lost after the write.
func TestWriteResponseReflectsWrite(t *testing.T) {
	n, tokens := newNodeWithTokens(t)
	operator := "Authorization: Bearer " + tokens["operator"]
	startAndEndWindow := func(node server.Node) (api.Lifted, *http.Response) {
		s, err := server.New(server.Config{Node: node, Now: n.Now})
		if err != nil {
			t.Fatal(err)
		}
		h := s.Handler(server.OriginNetwork)
		started := doRequest(h, "PUT", "/api/v1/maintenance/all", `{"forever":true}`, operator)
		if started.StatusCode != 200 {
			t.Fatalf("start maintenance: status = %d, want 200", started.StatusCode)
		}
		resp := doRequest(h, "DELETE", "/api/v1/maintenance/all", "", operator)
		var got api.Lifted
		if err := json.Unmarshal(mustReadBody(t, resp), &got); err != nil || resp.StatusCode != 200 {
			t.Fatalf("end maintenance: status %d, error %v, want 200", resp.StatusCode, err)
		}
		return got, resp
	}
	v, err := n.Read(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	if got, resp := startAndEndWindow(n); got.Lifted != 1 || len(got.Active) != 0 ||
		resp.Header.Get("X-Saltpeter-Index") != fmt.Sprint(v.Index()+2) {
		t.Errorf("got %+v at index %s, want the window lifted at index %d + 2",
			got, resp.Header.Get("X-Saltpeter-Index"), v.Index())
	}
	if got, resp := startAndEndWindow(leaderLosingNode{n}); got.Lifted != 1 ||
		resp.Header.Get("X-Saltpeter-Index") != "" {
		t.Errorf("without a leader: got %+v, index %s, want 1 lifted and no index",
			got, resp.Header.Get("X-Saltpeter-Index"))
	}
}

func TestActorIdentifiesTokenAndOwnerOfKeys(t *testing.T) {
	n, tokens := newNodeWithTokens(t)
	n.AddJob("deploy", nil)
	hashOf := func(secret string) model.Digest { return model.DigestOf([]byte(secret)) }
	operator, session := tokens["operator"], api.NewSecret()
	sessionToken := model.Token{Name: "ann-k3xq7a", Role: model.RoleOperator, Hash: hashOf(session)}
	if _, err := n.PutToken(t.Context(), model.Actor{Origin: "sign-on 10.0.0.1:1"}, sessionToken); err != nil {
		t.Fatal(err)
	}

	for _, test := range []struct {
		name, header string
		origin       server.Origin
		wantHash     model.Digest
		wantPrefix   string
	}{
		{"token", "Authorization: Bearer " + operator, server.OriginNetwork, hashOf(operator), "token operator "},
		{"session", "Cookie: saltpeter=" + session, server.OriginNetwork, hashOf(session), "person ann "},
		{"login", "Accept: */*", server.OriginSocket, model.Digest{}, "login unknown user "},
		{"login with a token", "Authorization: Bearer " + operator, server.OriginSocket, model.Digest{},
			"token operator "},
	} {
		t.Run(test.name, func(t *testing.T) {
			h := newServer(t, n).Handler(test.origin)

			requestJSON[api.Run](t, h, "POST", "jobs/deploy/runs", "{}", http.StatusCreated, test.header,
				"X-Forwarded-Proto: https")

			actors := n.Actors()
			if got := actors[len(actors)-1]; got.TokenHash != test.wantHash ||
				got.IdempotencyPrefix != test.wantPrefix {
				t.Errorf("actor = %+v, want the hash %s and the prefix %q", got, test.wantHash, test.wantPrefix)
			}
		})
	}
}

func TestOnlyAdminsSeeTokenEventsAndPushUnrestricted(t *testing.T) {
	for _, role := range []string{"viewer", "operator", "admin"} {
		t.Run(role, func(t *testing.T) {
			n, tokens := newNodeWithTokens(t)
			n.AddEvents(model.Event{Type: model.EventTokenCreated, Text: "deploy (admin)"})
			h := newServer(t, n).Handler(server.OriginNetwork)
			request := func(method, path, body string) string {
				resp := doRequest(h, method, "/api/v1/"+path, body, "Authorization: Bearer "+tokens[role])
				return string(mustReadBody(t, resp))
			}

			events := request("GET", "events?since=0&follow=false", "")
			preview := request("PUT", "config", `{"files":[],"dry_run":true}`)
			push := request("PUT", "config", `{"files":[],"from":7}`)

			isAdmin := role == "admin"
			if strings.Contains(events, "deploy") != isAdmin {
				t.Errorf("events = %s", events)
			}
			if strings.Contains(preview, "partly_compared") == isAdmin {
				t.Errorf("preview = %s", preview)
			}
			if strings.Contains(push, "this needs admin") == isAdmin {
				t.Errorf("push = %s", push)
			}
		})
	}
}

func TestViewerDoesNotSeeHeartbeatURL(t *testing.T) {
	n, tokens := newNodeWithTokens(t)
	n.AddJob("beat", func(j *model.JobStatus) {
		j.Job.HeartbeatURL = "https://hc.example/s3cret"
		j.Job.AsWritten = []byte(`{"heartbeat_url": "https://hc.example/s3cret"}`)
	})
	h := newServer(t, n).Handler(server.OriginNetwork)

	for _, path := range []string{"jobs", "jobs/beat", "summaries/jobs/beat"} {
		for _, role := range []string{"admin", "viewer", "operator"} { // in this order, a shared cache would show
			body := string(mustReadBody(t, doRequest(h, "GET", "/api/v1/"+path, "",
				"Authorization: Bearer "+tokens[role])))

			if !strings.Contains(body, "hc.example") || strings.Contains(body, "s3cret") == (role == "viewer") {
				t.Errorf("%s reads %s: %s", role, path, body)
			}
		}
	}
}
