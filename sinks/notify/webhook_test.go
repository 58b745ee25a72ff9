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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/sinks"
)

func webhookTo(address string) *Webhook {
	return &Webhook{
		Address: func() (string, error) { return address, nil }, Authorize: func(r *http.Request) error { r.Header.Set("Authorization", "Bearer hunter2"); return nil },
		Client: &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }},
	}
}

// What a command printed stays within its text, whatever it is, in the message as in a template.
func TestWebhooksGetJSON(t *testing.T) {
	var body []byte
	var header http.Header
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ = io.ReadAll(r.Body)
		header = r.Header
	}))
	defer s.Close()
	odd := `"}, {"text": "$link \` + "\u2028'"
	m := composer(odd).message([]sinks.Record{event(1, saltpeter.AlertFailed, false)})
	w := webhookTo(s.URL)
	if err := w.Send(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	var got Message
	if err := json.Unmarshal(body, &got); err != nil || got.Text != m.Text || !strings.Contains(got.Changes[0].Output, `"}, {"text": "$link`) {
		t.Errorf("%v: %s", err, body)
	}
	if header.Get("Idempotency-Key") != m.ID || header.Get("Authorization") != "Bearer hunter2" || header.Get("Content-Type") != "application/json" {
		t.Errorf("%v", header)
	}
	w.Body = json.RawMessage(`{"text": "$$ ${title}: $text", "of": ["$cluster", {"n": 1, "state": "$state"}]}`)
	if err := w.Send(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	var filled struct {
		Text string
		Of   []any
	}
	if err := json.Unmarshal(body, &filled); err != nil || filled.Text != "$ "+m.Title+": "+m.Text || filled.Of[0] != "prod" || filled.Of[1].(map[string]any)["state"] != "problem" {
		t.Errorf("%v: %s", err, body)
	}
}

// Secrets go nowhere but to the address, and stand in no error.
func TestAnswersOfWebhooks(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a redirect was followed") }))
	defer other.Close()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/moved":
			http.Redirect(w, r, other.URL, http.StatusTemporaryRedirect)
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
	defer s.Close()
	m := composer("x").message([]sinks.Record{event(1, saltpeter.AlertFailed, false)})
	for path, want := range map[string]string{
		"/moved": "redirects are not followed", "/busy": "answers 429: slow down", "/large": "answers 413: xxx", "/broken": "answers 500: sorry", "/drop": "does not answer: EOF", "/secret": "",
	} {
		err := webhookTo(s.URL+path+"?key=hunter2").Send(t.Context(), m)
		if (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") || len(err.Error()) > 400) {
			t.Errorf("%s: %v", path, err)
		}
		refusal, _ := errors.AsType[*Refusal](err)
		if refusal != nil && (refusal.Content != (path == "/large") || refusal.Wait != map[string]time.Duration{"/busy": 2 * time.Minute}[path]) {
			t.Errorf("%s: %+v", path, refusal)
		}
	}
	strange := httptest.NewTLSServer(nil)
	defer strange.Close()
	if err := webhookTo(strange.URL).Send(t.Context(), m); err == nil || !strings.Contains(err.Error(), "ca_file") {
		t.Errorf("an unknown certificate: %v", err)
	}
	gone := httptest.NewServer(nil)
	gone.Close()
	for _, address := range []string{gone.URL + "/hunter2", "hunter2", "http://\x00hunter2"} {
		if err := webhookTo(address).Send(t.Context(), m); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%v", err)
		}
	}
}

// silent is a receiver that takes a request and never answers.
type silent struct{}

func (silent) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

// One that hangs is given up after half a minute, and told again.
func TestAWebhookThatHangsIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := webhookTo("https://hook.example/hunter2")
		w.Client.Transport = silent{}
		var problems []string
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		err := (&Channel{Name: "ops", Sender: w, Composer: composer("x")}).Bring(ctx, []sinks.Record{event(1, saltpeter.AlertFailed, false)}, sinks.StatusReporter{Problem: func(text string) { problems = append(problems, text) }})
		if !errors.Is(err, context.DeadlineExceeded) || len(problems) < 8 || len(problems) > 20 || problems[0] != "hook.example does not answer: context deadline exceeded" {
			t.Errorf("%v, %d problems: %.3q", err, len(problems), problems)
		}
	})
}
