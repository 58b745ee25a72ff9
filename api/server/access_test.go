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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
)

// guarded gives a node that asks for tokens, and a token of each role: viewer, operator, admin, one that has expired and one
// that was revoked.
func guarded(t *testing.T) (*apitest.Node, map[string]string) {
	t.Helper()
	n := apitest.SampleNode()
	n.Configure(func(s *saltpeter.Settings) { s.Auth = "token" })
	tokens := map[string]string{"": "", "unknown": "sp_" + strings.Repeat("a", 48)}
	h := newServer(t, n).Handler(server.OriginSocket)
	for name, role := range map[string]string{"viewer": "viewer", "operator": "operator", "admin": "admin", "revoked": "admin"} {
		resp := ask(h, "POST", "/api/v1/tokens", fmt.Sprintf(`{"name":%q,"role":%q}`, name, role))
		var made api.Token
		if err := json.Unmarshal(bodyOf(t, resp), &made); err != nil || resp.StatusCode != 201 || !api.IsSecret(made.Secret) {
			t.Fatalf("%d %+v %v", resp.StatusCode, made, err)
		}
		tokens[name] = made.Secret
	}
	if resp := ask(h, "DELETE", "/api/v1/tokens/revoked", ""); resp.StatusCode != 200 {
		t.Fatalf("revoke: %d", resp.StatusCode)
	}
	tokens["expired"] = "sp_" + strings.Repeat("b", 48)
	if _, err := n.PutToken(t.Context(), saltpeter.Actor{}, saltpeter.Token{Name: "expired", Role: saltpeter.RoleAdmin,
		Hash: saltpeter.DigestOf([]byte(tokens["expired"])), ExpiresMillis: n.Now().UnixMilli()}); err != nil {
		t.Fatal(err)
	}
	return n, tokens
}

// members stands for a cluster of which only access is looked at.
type members struct{ server.Members }

func (members) Cluster(context.Context) (api.Cluster, error) { return api.Cluster{}, nil }
func (members) Transfer(context.Context, saltpeter.Actor, string) (api.Transferred, error) {
	return api.Transferred{}, nil
}

// reach matches nothing.
type reach struct{ server.Machines }

func (reach) Masters(context.Context) []api.SaltMaster { return nil }

func (reach) Match(context.Context, string, []string, bool) (api.Matched, error) {
	return api.Matched{}, nil
}

// TestWhoMayDoWhat: listener × credential × route → status.
func TestWhoMayDoWhat(t *testing.T) {
	routes := []struct {
		request, body    string
		ok               int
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
		{"GET /api/v1/tokens", "", 200, false, false},
		{"POST /api/v1/tokens", `{"name":"x","role":"viewer"}`, 201, false, false},
		{"DELETE /api/v1/tokens/nothing", "", 404, false, false},
	}
	modes := []struct {
		name, auth, read string
		origin           server.Origin
	}{
		{"socket", "token", "token", server.OriginSocket},
		{"network", "token", "token", server.OriginNetwork},
		{"network, api_read: open", "token", "open", server.OriginNetwork},
		{"network, auth: none", "none", "token", server.OriginNetwork},
	}
	for _, mode := range modes {
		for _, r := range routes {
			for _, cred := range []string{"", "viewer", "operator", "admin", "unknown", "revoked", "expired"} {
				n, tokens := guarded(t)
				n.Configure(func(s *saltpeter.Settings) { s.Auth, s.APIRead = mode.auth, mode.read })
				s, err := server.New(server.Config{Node: n, Cluster: members{}, Machines: reach{}, Now: n.Now})
				if err != nil {
					t.Fatal(err)
				}
				want := 401
				switch {
				case mode.origin == server.OriginSocket, mode.auth == "none", cred == "admin":
					want = r.ok
				case cred == "viewer" && r.viewer, cred == "operator" && r.operator, cred == "" && mode.read == "open" && r.viewer:
					want = r.ok
				case cred == "viewer", cred == "operator":
					want = 403
				}
				before := len(n.Actors())
				method, path, _ := strings.Cut(r.request, " ")
				var header []string
				if cred != "" {
					header = append(header, "Authorization: Bearer "+tokens[cred])
				}
				resp := ask(s.Handler(mode.origin), method, path, r.body, header...)
				if resp.StatusCode != want {
					t.Errorf("%s, %q, %s: %d %s, want %d", mode.name, cred, r.request, resp.StatusCode, bodyOf(t, resp), want)
					continue
				}
				least := "admin"
				if r.viewer {
					least = "viewer"
				} else if r.operator {
					least = "operator"
				}
				refused(t, resp, want, cred, least, len(n.Actors()) > before)
				if by := n.Actors(); len(by) > before && mode.name == "network" && (by[before].Name != cred || by[before].Origin == "" || by[before].Request != "req-1") {
					t.Errorf("%q, %s: written by %+v", cred, r.request, by[before])
				}
			}
		}
	}
}

// refused checks the words of a refusal, which lead to a token that is let in.
func refused(t *testing.T, resp *http.Response, status int, cred, least string, wrote bool) {
	t.Helper()
	if status != 401 && status != 403 {
		return
	}
	p, challenge := problemOf(t, resp), resp.Header.Get("WWW-Authenticate")
	if wrote || !strings.HasSuffix(p.Hint, "spctl token create NAME --role "+least) {
		t.Errorf("%q: wrote %t, %+v", cred, wrote, p)
	}
	says := map[string]string{
		"": "none was given", "viewer": "viewer has the role viewer, and this needs ", "operator": "operator has the role operator, and this needs admin",
		"unknown": "does not belong to this cluster", "revoked": "token revoked was revoked at 2026", "expired": "token expired expired at 2026",
	}[cred]
	if !strings.Contains(p.Detail, says) {
		t.Errorf("%q: %q", cred, p.Detail)
	}
	wantChallenge := map[bool]string{true: `Bearer realm="saltpeter"`, false: `Bearer realm="saltpeter", error="invalid_token"`}[cred == ""]
	if status == 403 {
		wantChallenge = ""
	}
	if challenge != wantChallenge {
		t.Errorf("%q: WWW-Authenticate %q", cred, challenge)
	}
}

func TestAuthorizationHeaders(t *testing.T) {
	n, tokens := guarded(t)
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
		if resp := ask(h, "GET", "/api/v1/jobs", "", "Authorization: "+test.header); resp.StatusCode != test.status {
			t.Errorf("%.80q: %d", test.header, resp.StatusCode)
		}
	}
	r := httptest.NewRequest("GET", "/api/v1/jobs", nil)
	r.Header["Authorization"] = []string{"Bearer " + good, "Bearer " + good}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if w.Code != 401 {
		t.Errorf("two headers: %d", w.Code)
	}
}

func FuzzAuthorization(f *testing.F) {
	good := "sp_" + strings.Repeat("c", 48)
	for _, seed := range []string{"Bearer " + good, "Bearer sp_", "Basic x", "", " ", "Bearer\t" + good, good} {
		f.Add(seed)
	}
	n := apitest.SampleNode()
	n.Configure(func(s *saltpeter.Settings) { s.Auth = "token" })
	if _, err := n.PutToken(context.Background(), saltpeter.Actor{}, saltpeter.Token{Name: "ci", Role: saltpeter.RoleAdmin, Hash: saltpeter.DigestOf([]byte(good))}); err != nil {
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
			t.Fatalf("%q: %d", header, w.Code)
		}
	})
}

// TestAccessWithoutALeader: who was known before the cluster was lost may read what there is, and nobody may change anything.
func TestAccessWithoutALeader(t *testing.T) {
	n, tokens := guarded(t)
	n.SetStatus(func(s *summary.NodeStatus) { s.Leader = "" })
	n.Fail(saltpeter.Errorf(saltpeter.CodeNoLeader, "no leader answered in time"))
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
		resp := ask(h, method, path, "", "Authorization: Bearer "+tokens[test.cred])
		if resp.StatusCode != test.status {
			t.Errorf("%+v: %d %s", test, resp.StatusCode, bodyOf(t, resp))
		}
	}
}

// TestLimits: who fails too often is told to wait, and who changes too much; a token that is good passes from the same address.
func TestLimits(t *testing.T) {
	n, tokens := guarded(t)
	h := newServer(t, n).Handler(server.OriginNetwork)
	code, tries := 401, 0
	var resp *http.Response
	for ; code == 401 && tries < 1000; tries++ {
		resp = ask(h, "GET", "/api/v1/jobs", "", "Authorization: Bearer "+tokens["unknown"])
		code = resp.StatusCode
	}
	if p := problemOf(t, resp); code != 429 || tries < 10 || p.Code != saltpeter.CodeTooMany || !strings.Contains(p.Detail, "too many tokens from this address were refused") || resp.Header.Get("Retry-After") == "0" {
		t.Errorf("%d after %d tries, %+v", code, tries, p)
	}
	n.Fail(saltpeter.Errorf(saltpeter.CodeNoLeader, "no leader answered in time"))
	for code, tries = 503, 0; code == 503 && tries < 20; tries++ { // a guess may be due again
		code = ask(h, "GET", "/api/v1/jobs", "", "Authorization: Bearer "+tokens["unknown"]).StatusCode
	}
	if n.Fail(nil); code != 429 {
		t.Errorf("the leader is still asked about guesses: %d", code)
	}
	if resp := ask(h, "GET", "/api/v1/jobs", "", "Authorization: Bearer "+tokens["viewer"]); resp.StatusCode != 200 {
		t.Errorf("a good token from that address: %d", resp.StatusCode)
	}
	post := func(cred string) *http.Response {
		return ask(h, "POST", "/api/v1/runs/nothing/kill", "", "Authorization: Bearer "+tokens[cred])
	}
	code = 404
	for tries = 0; code == 404 && tries < 100_000; tries++ {
		resp = post("operator")
		code = resp.StatusCode
	}
	if p := problemOf(t, resp); code != 429 || tries < 2500 || !strings.Contains(p.Detail, "operator makes more than 500 changes a second") {
		t.Errorf("%d after %d changes, %+v", code, tries, p)
	}
	if resp := post("admin"); resp.StatusCode != 404 {
		t.Errorf("another token: %d", resp.StatusCode)
	}
	if resp := ask(h, "GET", "/api/v1/jobs", "", "Authorization: Bearer "+tokens["operator"]); resp.StatusCode != 200 {
		t.Errorf("a read by the busy token: %d", resp.StatusCode)
	}
}

// TestRevocationEndsStreams: whoever follows something is cut off with his token.
func TestRevocationEndsStreams(t *testing.T) {
	n, tokens := guarded(t)
	srv := httptest.NewServer(newServer(t, n).Handler(server.OriginNetwork))
	defer srv.Close()
	req, err := http.NewRequest("GET", srv.URL+"/api/v1/runs/cache%2Fwarm%20%E2%98%83%20100%25_1795417495/machines/web2/output?follow=1", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+tokens["viewer"])
	resp, err := http.DefaultClient.Do(req)
	if err != nil || resp.StatusCode != 200 {
		t.Fatal(resp, err)
	}
	defer resp.Body.Close()
	if _, err := n.RevokeToken(t.Context(), saltpeter.Actor{Name: "root"}, saltpeter.DigestOf([]byte(tokens["viewer"]))); err != nil {
		t.Fatal(err)
	}
	bodyOf(t, resp) // until its end: the test's time limit is the judge
	if got := resp.Trailer.Get("X-Saltpeter-Output-Final"); got != "false" {
		t.Errorf("trailer %q", got)
	}
}

// TestHostOnLoopback: without a token a page of another site must not get in by a name that points to 127.0.0.1.
func TestHostOnLoopback(t *testing.T) {
	n, tokens := guarded(t)
	loop := func(host, header string) int {
		r := httptest.NewRequest("GET", "http://"+host+"/api/v1/jobs", nil)
		if header != "" {
			r.Header.Set("Authorization", "Bearer "+header)
		}
		r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 8888}))
		w := httptest.NewRecorder()
		newServer(t, n).Handler(server.OriginNetwork).ServeHTTP(w, r)
		return w.Code
	}
	if got := loop("evil.example:8888", tokens["viewer"]); got != 200 {
		t.Errorf("with a token: %d", got)
	}
	if got := loop("evil.example:8888", ""); got != 401 {
		t.Errorf("without a token: %d", got)
	}
	for _, open := range []func(s *saltpeter.Settings){
		func(s *saltpeter.Settings) { s.APIRead = "open" }, func(s *saltpeter.Settings) { s.Auth = "none" },
	} {
		n.Configure(open)
		for host, want := range map[string]int{
			"127.0.0.1:8888": 200, "127.0.0.2": 200, "localhost:8888": 200, "LOCALHOST.": 200, "[::1]:8888": 200, "sp-1:8888": 200,
			"evil.example": 403, "evil.example:8888": 403, "127.0.0.1.evil.example": 403, "localhost.evil.example:8888": 403,
		} {
			if got := loop(host, ""); got != want {
				t.Errorf("%s: %d, want %d", host, got, want)
			}
		}
	}
}

// TestOriginOfPages: a page of another origin changes nothing, and reads nothing that a browser would show it.
func TestOriginOfPages(t *testing.T) {
	h := newServer(t, apitest.SampleNode()).Handler(server.OriginNetwork) // auth: none, the worst case
	for _, test := range []struct {
		header string
		status int
	}{
		{"Origin: https://evil.example", 403}, {"Origin: null", 403}, {"Sec-Fetch-Site: cross-site", 403}, {"Sec-Fetch-Site: same-site", 403},
		{"Origin: http://example.com", 201}, {"Sec-Fetch-Site: same-origin", 201}, {"Sec-Fetch-Site: none", 201}, {"X-Nothing: x", 201},
	} {
		resp := ask(h, "POST", "/api/v1/jobs/backup_databases/runs", "{}", test.header)
		if resp.StatusCode != test.status {
			t.Errorf("%s: %d", test.header, resp.StatusCode)
		}
	}
	// A proxy may put its own name into Host.
	for _, test := range []struct {
		forwarded, site string
		status          int
	}{{"sp.example:81", "", 201}, {"SP.example:81, inner", "", 201}, {"sp.example", "", 403}, {"sp.example:81", "cross-site", 403}} {
		resp := ask(h, "POST", "/api/v1/jobs/backup_databases/runs", "{}", "Origin: http://sp.example:81", "X-Forwarded-Host: "+test.forwarded, "Sec-Fetch-Site: "+test.site)
		if resp.StatusCode != test.status {
			t.Errorf("%+v: %d", test, resp.StatusCode)
		}
	}
	if p := problemOf(t, ask(h, "POST", "/api/v1/jobs/backup_databases/runs", "{}", "Origin: http://sp.example:81")); !strings.Contains(p.Hint, "proxy_set_header Host $http_host;") {
		t.Errorf("%+v", p)
	}
	for _, method := range []string{"GET", "OPTIONS"} {
		resp := ask(h, method, "/api/v1/jobs", "", "Origin: https://evil.example", "Access-Control-Request-Method: DELETE")
		for name := range resp.Header {
			if strings.HasPrefix(name, "Access-Control-") || name == "Set-Cookie" {
				t.Errorf("%s answers %s", method, name)
			}
		}
	}
}

// TestPeersOfTheSocket: this very process is admin; the socket tells its name.
func TestPeersOfTheSocket(t *testing.T) {
	n, _ := guarded(t)
	path := filepath.Join(t.TempDir(), "s")
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- newServer(t, n).Serve(ctx, ln, server.OriginSocket) }()
	hc := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}}}
	resp, err := hc.Get("http://saltpeter/api/v1/auth/me")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var who api.Whoami
	if err := json.Unmarshal(bodyOf(t, resp), &who); err != nil || who.Role != "admin" || who.How != "socket" || who.Name == "unknown user" {
		t.Errorf("%+v, %v", who, err)
	}
	hc.CloseIdleConnections()
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// TestHealthTellsReasonsToReaders: they hold names, addresses and paths.
func TestHealthTellsReasonsToReaders(t *testing.T) {
	n, tokens := guarded(t)
	n.SetStatus(func(s *summary.NodeStatus) { s.Faults = []string{"open /var/lib/saltpeter: broken"} })
	s := newServer(t, n)
	for _, path := range []string{"/healthz?verbose", "/readyz?verbose"} {
		for _, cred := range []string{"", "unknown", "revoked", "viewer", "socket"} {
			h, header, told := s.Handler(server.OriginNetwork), "", cred == "viewer" || cred == "socket"
			switch cred {
			case "":
			case "socket":
				h = s.Handler(server.OriginSocket)
			default:
				header = "Authorization: Bearer " + tokens[cred]
			}
			resp := ask(h, "GET", path, "", header)
			if text := string(bodyOf(t, resp)); resp.StatusCode != 503 || strings.Contains(text, "/var/lib") != told || !strings.HasPrefix(text, "not ok") {
				t.Errorf("%s, %q: %d %q", path, cred, resp.StatusCode, text)
			}
		}
	}
}

// saving writes an empty backup.
type saving struct{ server.Backups }

func (saving) Save(context.Context, io.Writer, api.SaveOptions) error { return nil }

// TestReadersLeaveRoom: one who reads can't take all places for requests that follow something, and all readers together keep no admin
// from a backup.
func TestReadersLeaveRoom(t *testing.T) {
	n, tokens := guarded(t)
	n.Configure(func(s *saltpeter.Settings) { s.APIRead = "open" })
	s, err := server.New(server.Config{Node: n, Backups: saving{}, Now: n.Now, MaxStreams: 8})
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
			t.Errorf("%q: %v", cred, got)
		}
	}
	for range 6 {
		if got := follow("admin"); got != 200 {
			t.Errorf("an admin: %d", got)
		}
	}
	if resp := ask(s.Handler(server.OriginSocket), "GET", "/api/v1/snapshot", ""); resp.StatusCode != 200 {
		t.Errorf("a backup: %d", resp.StatusCode)
	}
}

// lagging is a node whose own record is older than the leader's.
type lagging struct {
	*apitest.Node
	old summary.View
}

func (l lagging) Read(ctx context.Context, stale bool) (summary.View, error) {
	if stale {
		return l.old, nil
	}
	return l.Node.Read(ctx, false)
}

// TestTokensAreConfirmedByTheLeader: a node that lags lets in who was given a token, and nobody whose token was revoked.
func TestTokensAreConfirmedByTheLeader(t *testing.T) {
	n, tokens := guarded(t)
	old, err := n.Read(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	fresh := "sp_" + strings.Repeat("d", 48)
	if _, err := n.PutToken(t.Context(), saltpeter.Actor{}, saltpeter.Token{Name: "fresh", Role: saltpeter.RoleOperator, Hash: saltpeter.DigestOf([]byte(fresh))}); err != nil {
		t.Fatal(err)
	}
	if _, err := n.RevokeToken(t.Context(), saltpeter.Actor{}, saltpeter.DigestOf([]byte(tokens["operator"]))); err != nil {
		t.Fatal(err)
	}
	s, err := server.New(server.Config{Node: lagging{n, old}, Now: n.Now})
	if err != nil {
		t.Fatal(err)
	}
	h := s.Handler(server.OriginNetwork)
	for _, request := range []string{"GET /api/v1/jobs", "GET /api/v1/jobs?consistency=stale", "GET /api/v1/auth/me", "PUT /api/v1/maintenance/all"} {
		method, path, _ := strings.Cut(request, " ")
		body := map[string]string{"PUT": `{"forever":true}`}[method]
		for token, want := range map[string]int{fresh: 200, tokens["operator"]: 401} {
			if resp := ask(h, method, path, body, "Authorization: Bearer "+token); resp.StatusCode != want {
				t.Errorf("%s: %d, want %d", request, resp.StatusCode, want)
			}
		}
	}
}

// leaving loses its leader once it has lifted a window.
type leaving struct{ *apitest.Node }

func (n leaving) LiftWindow(ctx context.Context, by saltpeter.Actor, scope saltpeter.Scope, name string, pause bool) (int, error) {
	lifted, err := n.Node.LiftWindow(ctx, by, scope, name, pause)
	n.Fail(saltpeter.Errorf(saltpeter.CodeNoLeader, "no leader"))
	return lifted, err
}

// TestAnAnswerHoldsItsChange: what the answer to a change says is of after it, also where a token was checked just before, and it is
// told as made though the leader is gone by then.
func TestAnAnswerHoldsItsChange(t *testing.T) {
	n, tokens := guarded(t)
	operator := "Authorization: Bearer " + tokens["operator"]
	lift := func(node server.Node) (api.Lifted, *http.Response) {
		s, err := server.New(server.Config{Node: node, Now: n.Now})
		if err != nil {
			t.Fatal(err)
		}
		h := s.Handler(server.OriginNetwork)
		if resp := ask(h, "PUT", "/api/v1/maintenance/all", `{"forever":true}`, operator); resp.StatusCode != 200 {
			t.Fatalf("on: %d", resp.StatusCode)
		}
		resp := ask(h, "DELETE", "/api/v1/maintenance/all", "", operator)
		var got api.Lifted
		if err := json.Unmarshal(bodyOf(t, resp), &got); err != nil || resp.StatusCode != 200 {
			t.Fatalf("off: %d, %v", resp.StatusCode, err)
		}
		return got, resp
	}
	v, err := n.Read(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	if got, resp := lift(n); got.Lifted != 1 || len(got.Active) != 0 || resp.Header.Get("X-Saltpeter-Index") != fmt.Sprint(v.Index()+2) {
		t.Errorf("%+v, index %s after %d", got, resp.Header.Get("X-Saltpeter-Index"), v.Index())
	}
	if got, resp := lift(leaving{n}); got.Lifted != 1 || resp.Header.Get("X-Saltpeter-Index") != "" {
		t.Errorf("without a leader: %+v, index %s", got, resp.Header.Get("X-Saltpeter-Index"))
	}
}
