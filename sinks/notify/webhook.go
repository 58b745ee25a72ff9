package notify

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"regexp"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

// Webhook is a Sender that posts messages as JSON. All fields except Body are required.
type Webhook struct {
	// Address and Authorize are called for each message, so that a changed secret file takes effect immediately.
	Address   func() (string, error)
	Authorize func(*http.Request) error
	Client    *http.Client    // must not follow redirects
	Body      json.RawMessage // template for the body; nil sends the Message itself
}

// Send implements Sender.
func (w *Webhook) Send(ctx context.Context, m *Message) error {
	body, err := w.encodeBody(m)
	if err != nil {
		return fmt.Errorf("build the request body: %w", err)
	}
	address, err := w.Address()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, webhookTimeout)
	defer cancel()
	return postJSON(ctx, w.Client, address, body, func(r *http.Request) error {
		r.Header.Set("Idempotency-Key", m.ID)
		return w.Authorize(r)
	})
}

// chatMarkupPattern matches what chat services act on: mentions such as <!channel>, <@U123> and @everyone, and links
// that hide their address.
var chatMarkupPattern = regexp.MustCompile(`(?i)<[!@#]|<[a-z]+:[^\s<>|]*\||\B@(channel|here|all|everyone)\b`)

// disarmChatMarkup puts a zero-width space into such markup, so that a chat shows it as text.
func disarmChatMarkup(text string) string {
	return chatMarkupPattern.ReplaceAllStringFunc(text, func(markup string) string {
		return markup[:1] + "\u200b" + markup[1:]
	})
}

func (w *Webhook) encodeBody(original *Message) ([]byte, error) {
	m := *original
	m.Title = disarmChatMarkup(m.Title)
	m.Text = disarmChatMarkup(m.Text)
	if w.Body == nil {
		return plain.JSONLine(m)
	}

	// The template is JSON whose strings may contain variables, such as {"content": "$title: $text"}. "$$" gives "$".
	var template any
	if err := json.Unmarshal(w.Body, &template); err != nil {
		return nil, err
	}
	variables := map[string]string{
		"title": m.Title, "text": m.Text, "link": m.Link, "state": m.State, "cluster": m.Cluster, "id": m.ID, "$": "$",
	}
	return plain.JSONLine(expandTemplate(template, func(name string) string { return variables[name] }))
}

// expandTemplate replaces the $variables in all strings of a decoded JSON template. Because the caller encodes the
// result as JSON afterwards, quotes in a variable's value can't change the structure of the JSON.
func expandTemplate(template any, lookup func(string) string) any {
	switch t := template.(type) {
	case string:
		return os.Expand(t, lookup)
	case []any:
		for i := range t {
			t[i] = expandTemplate(t[i], lookup)
		}
	case map[string]any:
		for key := range t {
			t[key] = expandTemplate(t[key], lookup)
		}
	}
	return template
}
