package saltclient

import (
	"cmp"
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// fakeSaltAPI simulates salt-api (rest_cherrypy) in front of a master with the minions a, b and c.
type fakeSaltAPI struct {
	t *testing.T
	*httptest.Server
	dial func(ctx context.Context, network, addr string) (net.Conn, error) // nil for a server with a real port

	mu            sync.Mutex // guards the fields below
	logins        int
	tokens        map[string]bool
	tokenLifetime float64 // in seconds
	loginError    string  // if set, logins fail with 401 and this message
	calls         []map[string]any
	queued        map[string][]http.HandlerFunc // by function: handlers that replace the next default responses
	jobResult     string                        // "Result" field in responses to jobs.list_job
}

func newFakeSaltAPI(t *testing.T) *fakeSaltAPI {
	s := &fakeSaltAPI{
		t: t, tokens: map[string]bool{}, tokenLifetime: 43200, queued: map[string][]http.HandlerFunc{}, jobResult: `{}`,
	}
	s.Server = httptest.NewTestServer(t, s) // in memory, so that it also works with simulated time
	s.dial = s.Client().Transport.(*http.Transport).DialContext
	return s
}

// moveTo makes new clients use a server on a real port, until the test ends.
func (s *fakeSaltAPI) moveTo(server *httptest.Server) {
	s.Server = server
	s.dial = nil
	s.t.Cleanup(server.Close)
}

func (s *fakeSaltAPI) newClient(opts APIOptions) *API {
	opts.URL = s.URL + "/"
	opts.EAuth = "sharedsecret"
	opts.User = "sp"
	opts.Dial = s.dial
	opts.Timeout = cmp.Or(opts.Timeout, await.Limit)
	if opts.Password == nil {
		opts.Password = func() (string, error) { return "hunter2", nil }
	}
	a := NewAPI(opts)
	s.t.Cleanup(a.Close)
	return a
}

// queueResponses overrides the responses to the next calls of fun, one handler per call.
func (s *fakeSaltAPI) queueResponses(fun string, handlers ...http.HandlerFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queued[fun] = append(s.queued[fun], handlers...)
}

func respondWith(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = fmt.Fprint(w, body)
	}
}

// errorPage returns a handler that sends an error page in CherryPy's format.
func errorPage(status int, text string) http.HandlerFunc {
	return respondWith(status, "<!DOCTYPE html>\n<html><body><h2>no</h2>\n<p>"+text+
		"</p><pre id=\"traceback\"></pre><p>more</p></body></html>")
}

func hangForever(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func abortMidResponse(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Length", "1000")
	_, _ = fmt.Fprint(w, `{"return": [{"jid"`)
	w.(http.Flusher).Flush() // otherwise not even the header would arrive
	panic(http.ErrAbortHandler)
}

func (s *fakeSaltAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("X-Requested-With") != "XMLHttpRequest" || r.Header.Get("Accept") != "application/json" ||
		r.Header.Get("Content-Type") != "application/json" {
		s.t.Errorf("headers = %v, want X-Requested-With, and JSON for Accept and Content-Type", r.Header)
	}
	if r.URL.Path == "/login" {
		s.handleLogin(w, r)
		return
	}
	var chunks []map[string]any
	if err := json.NewDecoder(r.Body).Decode(&chunks); err != nil || len(chunks) != 1 {
		s.t.Errorf("decode body: %v, %d chunks; want 1 chunk", err, len(chunks))
		return
	}
	fun, ok := chunks[0]["fun"].(string)
	if !ok {
		s.t.Errorf("fun = %v, want a string", chunks[0]["fun"])
	}
	s.mu.Lock()
	s.calls = append(s.calls, chunks[0])
	handler := s.defaultResponse(chunks[0])
	if !s.tokens[r.Header.Get("X-Auth-Token")] {
		handler = errorPage(401, "No permission -- see authorization schemes")
	} else if queue := s.queued[fun]; len(queue) > 0 {
		handler, s.queued[fun] = queue[0], queue[1:]
	}
	s.mu.Unlock()
	handler(w, r)
}

func (s *fakeSaltAPI) handleLogin(w http.ResponseWriter, r *http.Request) {
	var creds struct{ Username, Password, EAuth string }
	if err := json.NewDecoder(r.Body).Decode(&creds); err != nil {
		s.t.Error(err)
	}
	s.mu.Lock()
	s.logins++
	token := fmt.Sprint("token", s.logins)
	loginError, lifetime := s.loginError, s.tokenLifetime
	if creds.Password != "hunter2" {
		loginError = "Could not authenticate using provided credentials"
	}
	s.tokens[token] = loginError == ""
	handler := respondWith(200,
		fmt.Sprintf(
			`{"return":[{"token":%q,"start":1795436627.25,"expire":%f,"user":"sp","perms":[".*","@runner",`+
				`{"@wheel":["key.*"]}]}]}`, token, 1795436627.25+lifetime))
	if queue := s.queued["/login"]; len(queue) > 0 {
		handler, s.queued["/login"] = queue[0], queue[1:]
	}
	s.mu.Unlock()
	if loginError != "" {
		handler = errorPage(401, loginError)
	}
	handler(w, r)
}

// defaultResponse returns a handler that responds to call as a healthy master would.
func (s *fakeSaltAPI) defaultResponse(call map[string]any) http.HandlerFunc {
	wheel := func(text string) http.HandlerFunc {
		return respondWith(200, `{"return":[{"tag":"salt/wheel/1","data":{"success":true,"return":`+text+`}}]}`)
	}
	switch call["fun"] {
	case "cache.mine", "cache.grains":
		got := matchTestTarget(call["tgt"])
		if len(got) == 0 && call["fun"] == "cache.mine" {
			got = []string{"a", "b", "c"} // like Salt, return all minions if none match
		}
		return respondWith(200, `{"return":[{`+strings.Join(quoteAll(got, ":{}"), ",")+`}]}`)
	case "jobs.list_job":
		return respondWith(200, `{"return":[{"jid":"1","Result":`+s.jobResult+`}]}`)
	case "key.print":
		return wheel(
			`{"minions":{"a":"-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----\n"},"minions_pre":{"b":"x"}}`)
	case "key.list_all":
		return wheel(`{"minions":["a","b","c"],"minions_pre":["d"]}`)
	case "salt.cmd":
		return respondWith(200, `{"return":["3008.1"]}`)
	case "config.get":
		return respondWith(200, `{"return":[true]}`)
	default:
		got := matchTestTarget(call["tgt"])
		if len(got) == 0 {
			return respondWith(200, `{"return":[{}]}`)
		}
		return respondWith(200,
			`{"return":[{"jid":"20261123122348910159","minions":[`+strings.Join(quoteAll(got, ""), ",")+`]}]}`)
	}
}

func quoteAll(ids []string, suffix string) (out []string) {
	for _, id := range ids {
		out = append(out, fmt.Sprintf("%q%s", id, suffix))
	}
	return out
}

// matchTestTarget returns the minions that match tgt. It supports only the expressions that these tests use.
func matchTestTarget(tgt any) []string {
	if list, ok := tgt.([]any); ok {
		var out []string
		for _, id := range list {
			if strings.Contains(id.(string), "/") {
				return nil // Salt 3008 fails, and matches nothing
			}
			if slices.Contains([]any{"a", "b", "c"}, id) {
				out = append(out, id.(string))
			}
		}
		return out
	}
	return map[string][]string{
		"*": {"a", "b", "c"}, "role:web": {"a", "b"}, "( G@role:web ) and L@a": {"a"},
		"( G@role:no ) or L@a": {"a"}, "has space": {"c"}, "all": {"a", "b", "c"}, "( N@all ) and L@a": {"a"},
	}[tgt.(string)]
}

func (s *fakeSaltAPI) callCount(fun string) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.calls {
		if c["fun"] == fun {
			n++
		}
	}
	return n
}

func listExpr(ids ...string) TargetExpression { return TargetExpression{Type: "list", Text: ids} }
func newExpr(kind, text string) TargetExpression {
	return TargetExpression{Type: kind, Text: []string{text}}
}
func pingPublication(e TargetExpression) *Publication {
	return &Publication{ID: 1, Target: e, Function: "test.ping"}
}

func TestAPIResolve(t *testing.T) {
	a := newFakeSaltAPI(t).newClient(APIOptions{})
	for _, c := range []struct {
		expr        TargetExpression
		want        MatchResult
		wantInvalid bool
		explain     string
	}{
		{expr: newExpr("glob", "*"), want: MatchResult{Minions: []string{"a", "b", "c"}}},
		{expr: newExpr("grain", "role:web"), want: MatchResult{Minions: []string{"a", "b"}}},
		{expr: newExpr("nodegroup", "all"), want: MatchResult{Minions: []string{"a", "b", "c"}}, explain: "really all"},
		{expr: newExpr("grain", "role:no"), explain: "cache.mine gives all where nothing matches"},
		{expr: newExpr("nodegroup", "nope"), wantInvalid: true},
		{expr: newExpr("compound", "G@x and ("), wantInvalid: true},
		{expr: newExpr("grain", "has space"), want: MatchResult{Minions: []string{"c"}}},
		{expr: newExpr("grain", "no such"), explain: "no word of a compound expression"},
		{expr: newExpr("pillar_exact", "a:b"), wantInvalid: true},
		{expr: newExpr("ipcidr", "10.0.0/8"), wantInvalid: true},
		{expr: listExpr(), wantInvalid: true},
		{expr: listExpr("a", "x", "b"), want: MatchResult{Minions: []string{"a", "b"}, Missing: []string{"x"}}},
		{expr: listExpr("x", "y"), want: MatchResult{Missing: []string{"x", "y"}}},
	} {
		got, err := a.Resolve(t.Context(), c.expr)
		if errors.Is(err, ErrInvalidExpression) != c.wantInvalid || (err != nil) != c.wantInvalid {
			t.Errorf("Resolve(%v) = %v, want ErrExpression if invalid and nil otherwise", c.expr, err)
		}
		if !slices.Equal(got.Minions, c.want.Minions) || !slices.Equal(got.Missing, c.want.Missing) {
			t.Errorf("%v: %v, want %v (%s)", c.expr, got, c.want, c.explain)
		}
	}
}

func TestAPIPublish(t *testing.T) {
	const id = model.LaunchID(5)
	s := newFakeSaltAPI(t)
	p := &Publication{
		ID: id, Target: listExpr("a", "x"), Function: "cmd.run_all", Kwargs: map[string]any{"cmd": "X=5 true"},
	}
	got, err := s.newClient(APIOptions{}).Publish(t.Context(), p)
	if err != nil || !slices.Equal(got, []string{"a"}) {
		t.Fatal(got, err)
	}
	want := map[string]any{
		"client": "local_async", "fun": "cmd.run_all", "tgt": []any{"a", "x"}, "tgt_type": "list",
		"jid": id.String(), "kwarg": map[string]any{"cmd": "X=5 true"},
	}
	if text, wantText := fmt.Sprint(s.calls[0]), fmt.Sprint(want); text != wantText {
		t.Errorf("sent %s, want %s", text, wantText)
	}
}

// A failed publish must return ErrOutcomeUnknown unless it is certain that nothing was published.
func TestAPIPublishErrorClasses(t *testing.T) {
	type handlers = []http.HandlerFunc
	known := listExpr("a")
	emptyResponse := respondWith(200, `{"return":[{}]}`)
	sessionExpired := errorPage(401, "Authentication error occurred.")
	for name, c := range map[string]struct {
		responses []http.HandlerFunc
		target    TargetExpression
		want      error
		text      string
	}{
		"500": {
			handlers{respondWith(500, `{"status": 500, "return": "An unexpected error occurred"}`)},
			known, ErrOutcomeUnknown, "An unexpected error occurred",
		},
		"503": {handlers{errorPage(503, "Message timed out")}, known, ErrOutcomeUnknown, "Message timed out"},

		"hang":              {handlers{hangForever}, known, ErrOutcomeUnknown, ""},
		"cut":               {handlers{abortMidResponse}, known, ErrOutcomeUnknown, ""},
		"empty, known":      {handlers{emptyResponse}, known, ErrOutcomeUnknown, "overloaded"},
		"empty, expression": {handlers{emptyResponse}, newExpr("grain", "role:web"), ErrOutcomeUnknown, "overloaded"},
		"empty, unknown":    {handlers{emptyResponse}, listExpr("x"), nil, ""},
		"empty, wrong":      {handlers{emptyResponse}, newExpr("nodegroup", "nope"), ErrInvalidExpression, ""},
		"wrong":             {nil, newExpr("pillar_exact", "a:b"), ErrInvalidExpression, "pillar_exact"},
		"500, wrong":        {handlers{respondWith(500, "")}, newExpr("nodegroup", "nope"), ErrInvalidExpression, ""},
		"true":              {handlers{respondWith(200, `{"return":[true]}`)}, known, ErrOutcomeUnknown, "bool"},
		"text": {
			handlers{respondWith(200, `{"return":["Traceback:\n  x\nOops: why"]}`)},
			known, ErrOutcomeUnknown, "Oops: why",
		},
		"list":           {handlers{respondWith(200, `{"return":[["a"]]}`)}, known, ErrOutcomeUnknown, "array"},
		"no element":     {handlers{respondWith(200, `{"return":[]}`)}, known, ErrOutcomeUnknown, "not from salt-api"},
		"another server": {handlers{respondWith(200, `<html>hello`)}, known, ErrOutcomeUnknown, "not from salt-api"},
		"not there":      {handlers{errorPage(404, "The path '/' was not found.")}, known, ErrUnreachable, "404"},
		"too big":        {handlers{errorPage(413, "too big")}, known, ErrUnreachable, "413"},
		"disabled": {
			handlers{errorPage(400, "Client disabled: &#39;local_async&#39;. Add")},
			known, ErrDenied, "Client disabled: 'local_async'",
		},
		"no right": {
			handlers{errorPage(401, "Authorization error occurred.")},
			known, ErrDenied, "Authorization error",
		},
		"ended twice": {handlers{sessionExpired, sessionExpired}, known, ErrDenied, "Authentication error"},
		"ended once":  {handlers{sessionExpired}, known, nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newFakeSaltAPI(t)
				a := s.newClient(APIOptions{})
				// Log in first, so that only the publish is under test.
				if _, err := a.Resolve(t.Context(), listExpr("a")); err != nil {
					t.Fatal(err)
				}
				s.queueResponses("test.ping", c.responses...)
				_, err := a.Publish(t.Context(), pingPublication(c.target))
				if !errors.Is(err, c.want) || (err == nil) != (c.want == nil) ||
					(err != nil && !strings.Contains(err.Error(), c.text)) {
					t.Errorf("%v, want %v with %q", err, c.want, c.text)
				}
				if err != nil && (strings.Contains(err.Error(), "hunter2") || strings.Contains(err.Error(), "token1") ||
					strings.Contains(err.Error(), "<")) {
					t.Errorf("the error leaks a password, a token or HTML: %v", err)
				}
			})
		})
	}
}

// If the target can't be checked after an empty response, the error must give the cause, and not claim a match. The
// job may have been published, so the cause must not change the error's class.
func TestAPIPublishReportsFailedTargetCheck(t *testing.T) {
	s := newFakeSaltAPI(t)
	s.queueResponses("test.ping", respondWith(200, `{"return":[{}]}`))
	s.queueResponses("cache.mine", errorPage(503, "Message timed out"))
	_, err := s.newClient(APIOptions{}).Publish(t.Context(), pingPublication(listExpr("x")))
	if !errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrUnreachable) ||
		!strings.Contains(err.Error(), "Message timed out") {
		t.Errorf("got %v, want only ErrOutcomeUnknown, with the reason why the check failed", err)
	}
}

func TestAPIDoesNotFollowRedirects(t *testing.T) {
	s := newFakeSaltAPI(t)
	redirectTarget := httptest.NewServer(
		http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the client followed a redirect") }))
	defer redirectTarget.Close()
	s.queueResponses("/login", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, redirectTarget.URL, http.StatusTemporaryRedirect)
	})
	if _, err := s.newClient(APIOptions{}).Health(t.Context()); !errors.Is(err, ErrUnreachable) ||
		!strings.Contains(err.Error(), redirectTarget.URL) {
		t.Error(err)
	}
}

func TestAPIUnreachableEndpoint(t *testing.T) {
	s := newFakeSaltAPI(t)
	s.moveTo(httptest.NewServer(s))
	a := s.newClient(APIOptions{})
	s.Close()
	if _, err := a.Publish(t.Context(), pingPublication(listExpr("a"))); !errors.Is(err, ErrUnreachable) {
		t.Error(err)
	}
	tls := httptest.NewTLSServer(http.NotFoundHandler())
	defer tls.Close()
	a = NewAPI(APIOptions{URL: tls.URL, Timeout: await.Limit, Password: func() (string, error) { return "", nil }})
	if _, err := a.Health(t.Context()); !errors.Is(err, ErrUnreachable) ||
		!strings.Contains(err.Error(), "certificate") {
		t.Error(err)
	}
	a = NewAPI(APIOptions{
		URL: tls.URL, CAFile: t.TempDir() + "/ca.pem", Password: func() (string, error) { return "", nil },
	})
	if _, err := a.Health(t.Context()); !errors.Is(err, ErrUnreachable) || !strings.Contains(err.Error(), "ca_file") {
		t.Error(err)
	}
}

func TestAPICustomCA(t *testing.T) {
	s := newFakeSaltAPI(t)
	s.moveTo(httptest.NewTLSServer(s))
	file := filepath.Join(t.TempDir(), "ca.pem")
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
	if err := os.WriteFile(file, cert, 0o600); err != nil {
		t.Fatal(err)
	}
	a := s.newClient(APIOptions{CAFile: file})
	got, err := a.Publish(t.Context(), pingPublication(listExpr("a")))
	if err != nil || !slices.Equal(got, []string{"a"}) {
		t.Error(got, err)
	}

	if err := os.WriteFile(file, []byte("replaced"), 0o600); err != nil {
		t.Fatal(err)
	}

	if _, err := a.Health(t.Context()); err == nil || !strings.Contains(err.Error(), "ca_file") {
		t.Errorf("Health after the file was replaced = %v, want an error about ca_file", err)
	}
}

func TestAPISessions(t *testing.T) {
	mustPublish := func(t *testing.T, a *API) {
		t.Helper()
		if _, err := a.Publish(t.Context(), pingPublication(listExpr("a"))); err != nil {
			t.Fatal(err)
		}
	}
	t.Run("kept", func(t *testing.T) {
		s := newFakeSaltAPI(t)
		a := s.newClient(APIOptions{})
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() { mustPublish(t, a) })
		}
		wg.Wait()
		if s.logins != 1 {
			t.Errorf("logins = %d, want 1", s.logins)
		}
	})
	t.Run("lost", func(t *testing.T) { // salt-api was restarted
		s := newFakeSaltAPI(t)
		a := s.newClient(APIOptions{})
		mustPublish(t, a)
		s.mu.Lock()
		clear(s.tokens)
		s.mu.Unlock()
		mustPublish(t, a)
		if s.logins != 2 || s.callCount("test.ping") != 3 {
			t.Errorf("logins = %d, calls = %d; want 2 and 3", s.logins, s.callCount("test.ping"))
		}
	})
	t.Run("short", func(t *testing.T) { // the token is renewed before it expires
		s := newFakeSaltAPI(t)
		s.tokenLifetime = 0.001
		a := s.newClient(APIOptions{})
		mustPublish(t, a)
		time.Sleep(2 * time.Millisecond) // let the token expire; this test has no fake clock
		mustPublish(t, a)
		if s.logins != 2 {
			t.Errorf("logins = %d, want 2", s.logins)
		}
	})
	t.Run("refused", func(t *testing.T) { // retrying a denied login could lock the account
		s := newFakeSaltAPI(t)
		a := s.newClient(APIOptions{Password: func() (string, error) { return "wr0ng", nil }})
		for range 3 {
			_, err := a.Publish(t.Context(), pingPublication(listExpr("a")))
			if !errors.Is(err, ErrDenied) || !strings.Contains(err.Error(), "Could not authenticate") ||
				strings.Contains(err.Error(), "wr0ng") {
				t.Fatal(err)
			}
		}
		if s.logins != 1 {
			t.Errorf("logins = %d, want 1", s.logins)
		}
	})
	t.Run("hangs", func(t *testing.T) { // Salt's own timeout is three minutes
		synctest.Test(t, func(t *testing.T) {
			s := newFakeSaltAPI(t)
			s.queueResponses("/login", hangForever)
			a := s.newClient(APIOptions{Timeout: 100 * time.Millisecond})
			if _, err := a.Publish(t.Context(), pingPublication(listExpr("a"))); !errors.Is(err, ErrUnreachable) {
				t.Fatal(err) // nothing can have been published
			}
			mustPublish(t, a)
		})
	})
	t.Run("no password", func(t *testing.T) {
		s := newFakeSaltAPI(t)
		_, err := s.newClient(APIOptions{Password: func() (string, error) { return "", errors.New("no such file") }}).
			Health(t.Context())
		if !errors.Is(err, ErrDenied) || !strings.Contains(err.Error(), "no such file") {
			t.Error(err)
		}
	})
}

func TestTokenLifetime(t *testing.T) {
	for _, c := range []struct {
		start, expire float64
		want          time.Duration
	}{
		{1795436627.25, 1795479827.25, 8 * time.Hour},
		{1795436627, 1795436727, 80 * time.Second},
		{0, 0, 0}, {5, 1, 8 * time.Hour},
	} {
		if got := tokenLifetime(c.start, c.expire); got != c.want {
			t.Errorf("%v to %v: %v, want %v", c.start, c.expire, got, c.want)
		}
	}
}

func TestAPIReturns(t *testing.T) {
	s := newFakeSaltAPI(t)
	s.jobResult = `{"c":{"return":true,"retcode":0,"success":true},` +
		`"a":{"return":{"pid":1,"retcode":7,"stdout":"o","stderr":"e"},"retcode":7,"success":false},
		"b":{"return":"ERROR: User 'x' is not available","retcode":1,"success":false},` +
		`"d":false,"e":{"out":"nested"},"unasked":true}`
	got, err := s.newClient(APIOptions{}).Returns(t.Context(), 1, []string{"a", "b", "c", "d", "e", "x"}, 100)
	want := []Return{
		{Minion: "a", Code: 7, Stdout: "o", Stderr: "e"},
		{Minion: "b", Code: 1, SaltError: "ERROR: User 'x' is not available"},
		{Minion: "c", Success: true, Stdout: "true"},
		{Minion: "d", Success: true, Stdout: "false"},
		{Minion: "e", Success: true, Stdout: `{"out":"nested"}`},
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("Returns gave an unexpected result: %+v, %v", got, err)
	}
}

func TestAPIPing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeSaltAPI(t)
		a := s.newClient(APIOptions{})
		s.queueResponses("jobs.list_job", respondWith(200, `{"return":[{"Result":{}}]}`), respondWith(500, ""),
			respondWith(200, `{"return":[{"Result":{"a":{"return":true}}}]}`),
			respondWith(200, `{"return":[{"Result":{"a":{"return":true},"c":{"return":true}}}]}`))
		var up []string
		onReply := func(m string) { up = append(up, m) }
		if err := a.Ping(t.Context(), Ping{Minions: []string{"a", "c", "x"}}, onReply); err != nil ||
			!slices.Equal(up, []string{"a", "c"}) {
			t.Error(up, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := a.Ping(ctx, Ping{Minions: []string{"a"}}, onReply); err != nil || len(up) != 2 {
			t.Error("want no error and no new replies at the deadline, got:", up, err)
		}
		s.queueResponses("jobs.list_job", hangForever)
		shortCtx := timeoutContext(t, 500*time.Millisecond)
		if err := a.Ping(shortCtx, Ping{Minions: []string{"a"}}, onReply); !errors.Is(err, ErrUnreachable) {
			t.Error("want ErrUnreachable when the job lookup hangs, got:", err)
		}
		s.queueResponses("test.ping", respondWith(200, `{"return":[{}]}`))
		if err := a.Ping(t.Context(), Ping{Minions: []string{"a"}}, onReply); !errors.Is(err, ErrOutcomeUnknown) {
			t.Error("want ErrOutcomeUnknown when the response names no minions, got:", err)
		}
		s.queueResponses("test.ping", errorPage(401, "Authorization error occurred."))
		if err := a.Ping(t.Context(), Ping{Minions: []string{"a"}}, onReply); !errors.Is(err, ErrDenied) {
			t.Error(err)
		}
	})
}

func TestAPIKey(t *testing.T) {
	s := newFakeSaltAPI(t)
	a := s.newClient(APIOptions{})
	if key, err := a.Key(t.Context(), "a"); err != nil ||
		!strings.HasPrefix(string(key), "-----BEGIN PUBLIC KEY-----\n") {
		t.Error(key, err)
	}
	for _, id := range []string{"b", "*,", "", "../a"} { // b's key is pending, not accepted
		if _, err := a.Key(t.Context(), id); !errors.Is(err, ErrNoKey) {
			t.Errorf("Key(%q) = %v, want ErrNoKey", id, err)
		}
	}
	if got := s.calls[2]["match"]; got != "[*]?" {
		t.Errorf("match = %v, want [*]?", got)
	}
	s.queueResponses("key.print", errorPage(401, `Authentication failure of type "token" occurred for user sp.`))
	if _, err := a.Key(t.Context(), "a"); !errors.Is(err, ErrDenied) || s.logins != 1 {
		t.Error(err, s.logins)
	}
	s.queueResponses("key.print",
		respondWith(200, `{"return":[{"data":{"success":true,"return":"Exception occurred in wheel key.print: x"}}]}`))
	if _, err := a.Key(t.Context(), "a"); !errors.Is(err, ErrUnreachable) {
		t.Error(err)
	}
}

func TestAPIHealth(t *testing.T) {
	s := newFakeSaltAPI(t)
	a := s.newClient(APIOptions{})
	for range 2 { // the second call uses the cached details
		h, err := a.Health(t.Context())
		if err != nil || h.Version != "3008.1" || !h.HasZMQFiltering || h.Minions != 3 ||
			!strings.Contains(h.Warnings, "3008.2") || s.callCount("key.list_all") != 1 {
			t.Fatalf("Health = %+v, %v; want 3008.1, filtered, 3 minions, a 3008.2 note, 1 key listing", h, err)
		}
	}
	a = s.newClient(APIOptions{Timeout: 300 * time.Millisecond})
	s.queueResponses("test.ping", hangForever) // salt-api is up, but its master is down
	if _, err := a.Health(t.Context()); !errors.Is(err, ErrOutcomeUnknown) {
		t.Error(err)
	}
	s = newFakeSaltAPI(t)
	s.queueResponses("key.list_all", errorPage(401, "Authorization error occurred."))
	s.queueResponses("config.get", respondWith(200, `{"return":[false]}`))
	if h, err := s.newClient(APIOptions{}).Health(t.Context()); err != nil ||
		!strings.Contains(h.Warnings, "key.list_all") || !strings.Contains(h.Warnings, noDataCacheNote) {
		t.Errorf("Health = %+v, %v, want notes on key.list_all and the data cache", h, err)
	}
	s = newFakeSaltAPI(t) // has only the permissions listed in docs/salt.md
	s.queueResponses("/login",
		respondWith(200,
			`{"return":[{"token":"token1","start":1795436627,"expire":1795479827,"perms":[{"*":["test.ping"]},`+
				`{"@runner":["cache.mine"]},{"@wheel":["key.list_all"]}]}]}`))
	if h, err := s.newClient(APIOptions{}).Health(t.Context()); err != nil || h.Version != "" || h.Minions != 3 ||
		s.callCount("config.get")+s.callCount("salt.cmd") != 0 {
		t.Errorf("Health = %+v, %v, want 3 minions, no version and no unpermitted calls", h, err)
	}
}

func TestAPIHealthKeepsDataCacheSettingWhenQueryFails(t *testing.T) {
	s := newFakeSaltAPI(t)
	a := s.newClient(APIOptions{})
	s.queueResponses("config.get", respondWith(200, `{"return":[false]}`))
	if _, err := a.Health(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.info.expires = time.Time{}
	s.queueResponses("config.get", errorPage(500, "An unexpected error occurred"))
	h, err := a.Health(t.Context())
	if err != nil || !strings.Contains(h.Warnings, "minion_data_cache unknown") {
		t.Fatalf("Health = %+v, %v, want a note on the failed query", h, err)
	}
	if ids := a.minionsWithoutGrains(t.Context(), []string{"a"}); ids != nil || s.callCount("cache.grains") != 0 {
		t.Errorf("minions without grains = %q after %d queries, want no query", ids, s.callCount("cache.grains"))
	}
}

func TestAPIPublishAfterDeadline(t *testing.T) {
	s := newFakeSaltAPI(t)
	p := pingPublication(listExpr("a"))
	p.Deadline = time.Now().Add(-time.Millisecond)
	if _, err := s.newClient(APIOptions{}).Publish(t.Context(), p); !errors.Is(err, ErrUnreachable) ||
		s.callCount("test.ping") != 0 {
		t.Error(err)
	}
}

// A Health call during the first fetch of the master's details must wait for it. Otherwise the master would appear to
// have no keys.
func TestAPIHealthWaitsForFirstInfoFetch(t *testing.T) {
	s := newFakeSaltAPI(t)
	a := s.newClient(APIOptions{})
	requested, release := make(chan struct{}), make(chan struct{})
	s.queueResponses("key.list_all", func(w http.ResponseWriter, r *http.Request) {
		close(requested)
		<-release
		s.defaultResponse(map[string]any{"fun": "key.list_all"})(w, r)
	})
	var wg sync.WaitGroup
	checkHealth := func() {
		wg.Go(func() {
			if h, err := a.Health(t.Context()); err != nil || h.Minions != 3 || h.Version == "" {
				t.Errorf("Health = %+v, %v, want 3 minions and a version", h, err)
			}
		})
	}
	checkHealth()
	<-requested
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if h := a.cachedMasterInfo(ctx); h.Warnings != masterInfoPendingNote {
		t.Errorf("info with a canceled context = %+v, want masterInfoPendingNote", h)
	}
	checkHealth()
	// The second Health call publishes before it waits.
	await.True(t, "the second ping", func() bool { return s.callCount("test.ping") >= 2 })
	close(release)
	wg.Wait()
}

func TestAPIKeyStatuses(t *testing.T) {
	s := newFakeSaltAPI(t)
	s.queueResponses("key.list_all",
		respondWith(200,
			`{"return":[{"tag":"t","data":{"success":true,"return":{"minions":["a","b","c"],"minions_pre":["d","e"],`+
				`"minions_denied":["a"],"minions_rejected":["f"]}}}]}`))
	s.queueResponses("cache.grains", respondWith(200, `{"return":[{"a":{"os":"Debian"},"b":{}}]}`))
	got, err := s.newClient(APIOptions{}).KeyStatuses(t.Context(), []string{"a", "b", "d", "f", "x"})
	want := map[string]KeyStatus{
		"a": {Denied: true}, "b": {NoCachedData: true}, "d": {Pending: true}, "f": {Rejected: true},
	}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("unexpected key statuses: %+v, %v", got, err)
	}
}
