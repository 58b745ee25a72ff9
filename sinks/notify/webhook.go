package notify

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/bounded"
	"github.com/syscollective/saltpeter/internal/plain"
)

const (
	sendTimeout = 30 * time.Second
	maxAnswer   = 4 << 10
)

// Webhook sends messages as JSON. All fields but Body are required.
type Webhook struct {
	// Address and Authorize are asked for each message, so that a changed file with a secret counts at once.
	Address   func() (string, error)
	Authorize func(*http.Request) error
	Client    *http.Client    // that follows no redirects
	Body      json.RawMessage // template; nil = the message itself
}

// Send implements Sender.
func (w *Webhook) Send(ctx context.Context, m *Message) error {
	body, err := w.body(m)
	if err != nil {
		return fmt.Errorf("make the body: %w", err)
	}
	address, err := w.Address()
	if err != nil {
		return err
	}
	return post(ctx, w.Client, address, body, func(r *http.Request) error {
		r.Header.Set("Idempotency-Key", m.ID)
		return w.Authorize(r)
	})
}

func (w *Webhook) body(m *Message) ([]byte, error) {
	if w.Body == nil {
		return encode(m)
	}
	var template any
	if err := json.Unmarshal(w.Body, &template); err != nil {
		return nil, err
	}
	words := map[string]string{"title": m.Title, "text": m.Text, "link": m.Link, "state": m.State, "cluster": m.Cluster, "id": m.ID, "$": "$"}
	return encode(fill(template, func(word string) string { return words[word] }))
}

// encode writes JSON as people would: without the escapes for web pages.
func encode(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return b.Bytes(), err
}

// fill puts words into the texts of a template. They are encoded with it: whatever somebody wrote stays within its text.
func fill(template any, word func(string) string) any {
	switch t := template.(type) {
	case string:
		return os.Expand(t, word)
	case []any:
		for i := range t {
			t[i] = fill(t[i], word)
		}
	case map[string]any:
		for key := range t {
			t[key] = fill(t[key], word)
		}
	}
	return template
}

// post sends JSON to an address. Errors name its host alone: the rest may be a secret.
func post(ctx context.Context, client *http.Client, address string, body []byte, prepare func(*http.Request) error) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil || req.URL.Host == "" {
		return errAddress
	}
	req.Header.Set("Content-Type", "application/json")
	if err := prepare(req); err != nil {
		return err
	}
	return exchange(client, req)
}

// exchange sends a request and judges the answer.
func exchange(client *http.Client, req *http.Request) error {
	req.Header.Set("User-Agent", "saltpeter")
	resp, err := client.Do(req)
	if err != nil {
		return unanswered(req, err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxAnswer)) // what it says is only shown
	return judge(req, resp, text)
}

var errAddress = errors.New("the address can't be used") // without it: it may be a secret

// unanswered says why a request has no answer.
func unanswered(r *http.Request, err error) error {
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err
	}
	if dialled, ok := errors.AsType[*net.OpError](err); ok {
		if err = dialled.Err; dialled.Op == "proxyconnect" {
			err = fmt.Errorf("the proxy can't be reached: %w", err)
		}
	}
	if redacted := redactEcho(r, err.Error()); redacted != err.Error() { // it quotes a malformed response
		err = errors.New(redacted)
	}
	return fmt.Errorf("%s does not answer: %w%s", r.URL.Host, bounded.Error(err), certificateHint(err))
}

// certificateHint says what to do about a receiver whose certificate is not trusted; empty for other errors.
func certificateHint(err error) string {
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
		return " (set ca_file to the CA to trust)"
	}
	return ""
}

// judge says what an answer means.
func judge(req *http.Request, resp *http.Response, text []byte) error {
	host := req.URL.Host
	shown := plain.Line(redactEcho(req, string(text)), maxLine)
	switch resp.StatusCode / 100 {
	case 2:
		if why := refusedIn(text, shown); why != "" {
			return &Refusal{Err: fmt.Errorf("%s answers: %s", host, why), Content: true}
		}
		return nil
	case 3:
		to := "elsewhere"
		if at, err := resp.Location(); err == nil {
			to = "to " + plain.Line(at.Host, maxLine)
		}
		return fmt.Errorf("%s answers %d and redirects %s: redirects are not followed; use the final address", host, resp.StatusCode, to)
	}
	r := &Refusal{Err: fmt.Errorf("%s answers %d: %s", host, resp.StatusCode, shown)}
	r.Content = slices.Contains([]int{http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity}, resp.StatusCode)
	if seconds, err := strconv.Atoi(resp.Header.Get("Retry-After")); err == nil && seconds > 0 {
		r.Wait = time.Duration(min(seconds, int(waitMost/time.Second))) * time.Second
	} else if resp.StatusCode == http.StatusTooManyRequests {
		r.Wait = retryFirst
	}
	return r
}

// refusedIn finds the refusal in an answer whose status says that all is well; empty if there is none. Healthchecks answers "OK (not found)", Slack's
// and Uptime Kuma's API {"ok": false, …}, DingTalk and WeCom {"errcode": 310000, …}.
func refusedIn(text []byte, line string) string {
	if why, found := strings.CutPrefix(line, "OK ("); found {
		return strings.TrimSuffix(why, ")")
	}
	var said struct {
		OK   *bool `json:"ok"`
		Code int   `json:"errcode"`
	}
	if json.Unmarshal(text, &said) == nil && (said.OK != nil && !*said.OK || said.Code != 0) {
		return line
	}
	return ""
}
