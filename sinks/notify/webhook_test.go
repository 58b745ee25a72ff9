package notify

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
)

func newTestWebhook(address string) *Webhook {
	return &Webhook{
		Address:   func() (string, error) { return address, nil },
		Authorize: func(r *http.Request) error { r.Header.Set("Authorization", "Bearer hunter2"); return nil },
		Client: &http.Client{
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}
}

// Command output must stay inside its JSON string, both in the default body and in a template.
func TestWebhookEscapesOutputInJSON(t *testing.T) {
	var body []byte
	var header http.Header
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ = io.ReadAll(r.Body)
		header = r.Header
	}))
	defer server.Close()
	injection := `"}, {"text": "$link \` + "\u2028'"
	m := newTestComposer(injection).compose([]sinks.Record{alertEvent(1, model.AlertFailed, false)})
	w := newTestWebhook(server.URL)
	if err := w.Send(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	var got Message
	if err := json.Unmarshal(body, &got); err != nil || got.Text != m.Text ||
		!strings.Contains(got.Changes[0].Output, `"}, {"text": "$link`) {
		t.Errorf("err = %v, body = %s, want valid JSON with the text and output intact", err, body)
	}
	if header.Get("Idempotency-Key") != m.ID || header.Get("Authorization") != "Bearer hunter2" ||
		header.Get("Content-Type") != "application/json" {
		t.Errorf("headers = %v, want the idempotency key, bearer token and JSON content type", header)
	}
	w.Body = json.RawMessage(`{"text": "$$ ${title}: $text", "of": ["$cluster", {"n": 1, "state": "$state"}]}`)
	if err := w.Send(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	var filled struct {
		Text string
		Of   []any
	}
	if err := json.Unmarshal(body, &filled); err != nil || filled.Text != "$ "+m.Title+": "+m.Text ||
		filled.Of[0] != "prod" || filled.Of[1].(map[string]any)["state"] != "problem" {
		t.Errorf("err = %v, body = %s, want the template filled in", err, body)
	}
}

// Secrets are sent only to the configured URL, and never appear in an error.
func TestWebhookErrorResponses(t *testing.T) {
	redirectTarget := httptest.NewServer(
		http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a redirect was followed") }))
	defer redirectTarget.Close()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/moved":
			http.Redirect(w, r, redirectTarget.URL, http.StatusTemporaryRedirect)
		case "/busy":
			w.Header().Set("Retry-After", "120")
			http.Error(w, "slow\ndown", http.StatusTooManyRequests)
		case "/large":
			w.WriteHeader(http.StatusRequestEntityTooLarge)
			_, _ = io.Copy(w, io.LimitReader(strings.NewReader(strings.Repeat("x", 1<<20)), 1<<20))
		case "/broken":
			http.Error(w, "sorry", http.StatusInternalServerError)
		case "/drop":
			panic(http.ErrAbortHandler)
		}
	}))
	defer server.Close()
	m := newTestComposer("x").compose([]sinks.Record{alertEvent(1, model.AlertFailed, false)})
	for path, want := range map[string]string{
		"/moved":  "redirects are not followed",
		"/busy":   "returned HTTP 429: slow down",
		"/large":  "returned HTTP 413: xxx",
		"/broken": "returned HTTP 500: sorry",
		"/drop":   "does not answer: EOF",
		"/secret": "",
	} {
		err := newTestWebhook(server.URL+path+"?key=hunter2").Send(t.Context(), m)
		if (err == nil) != (want == "") ||
			(err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") ||
				len(err.Error()) > 400)) {
			t.Errorf("%s: err = %v, want the case's result, short and without the secret", path, err)
		}
		rejection, _ := errors.AsType[*RejectionError](err)
		if rejection != nil && (rejection.IsAboutContent != (path == "/large") ||
			rejection.RetryAfter != map[string]time.Duration{"/busy": 2 * time.Minute}[path]) {
			t.Errorf("%s: rejection = %+v, want Content only for /large and a 2m Wait only for /busy", path, rejection)
		}
	}
	untrustedServer := httptest.NewTLSServer(nil)
	defer untrustedServer.Close()
	if err := newTestWebhook(untrustedServer.URL).Send(t.Context(), m); err == nil ||
		!strings.Contains(err.Error(), "ca_file") {
		t.Errorf("unknown certificate: err = %v, want it to mention ca_file", err)
	}
	closedServer := httptest.NewServer(nil)
	closedServer.Close()
	for _, address := range []string{closedServer.URL + "/hunter2", "hunter2", "http://\x00hunter2"} {
		if err := newTestWebhook(address).Send(t.Context(), m); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("err = %v, want an error without the secret", err)
		}
	}
}

// hangingTransport accepts a request and never responds.
type hangingTransport struct{}

func (hangingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

// A request that hangs is canceled after webhookTimeout and retried.
func TestWebhookRetriesAfterTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestWebhook("https://hook.example/hunter2")
		w.Client.Transport = hangingTransport{}
		var problems []string
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
		defer cancel()
		channel := &Channel{Name: "ops", Sender: w, Composer: newTestComposer("x")}
		reporter := sinks.StatusReporter{OnBlocked: func(text string) { problems = append(problems, text) }}
		err := channel.Deliver(ctx, []sinks.Record{alertEvent(1, model.AlertFailed, false)}, reporter)
		if !errors.Is(err, context.DeadlineExceeded) || len(problems) < 8 || len(problems) > 20 ||
			problems[0] != "hook.example does not answer: context deadline exceeded" {
			t.Errorf("err = %v, %d problems: %.3q, want DeadlineExceeded and 8 to 20 timeouts",
				err, len(problems), problems)
		}
	})
}

func TestChatShowsMentionsAsText(t *testing.T) {
	const harmless = "a < b, <ops@here.example>, <https://example.org>"
	for _, markup := range []string{"<!channel>", "<@U1>", "<!subteam^S1>", "<https://a.example|b>", "@everyone"} {
		for _, template := range []json.RawMessage{nil, []byte(`{"text": "$title $text"}`)} {
			text := harmless + " (" + markup + ")"

			body, err := (&Webhook{Body: template}).encodeBody(&Message{Title: text, Text: text})

			visible := strings.ReplaceAll(string(body), "\u200b", "")
			if err != nil || strings.Contains(string(body), markup) || strings.Count(visible, text) != 2 ||
				!strings.Contains(string(body), harmless) {
				t.Errorf("body = %q, %v, want %q to look the same and have no effect", body, err, markup)
			}
		}
	}
}
