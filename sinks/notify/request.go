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
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/bounded"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// This file sends the HTTP requests of webhooks, Alertmanager and heartbeats, and turns the responses into errors.
// Users can read these errors, but the URL and credentials may be secret. So an error names only the host, and secrets
// are removed from any text that it quotes.

const (
	// sendTimeout limits connecting to a mail server, and a request to Alertmanager, which is harmless to repeat.
	sendTimeout = 30 * time.Second
	// webhookTimeout is longer, because a slow receiver may act on a request that has timed out, and on each repeat.
	webhookTimeout   = 2 * time.Minute
	maxResponseBytes = 4 << 10
)

// errInvalidAddress means that a receiver's URL is malformed. It does not quote the URL, which may be a secret.
var errInvalidAddress = errors.New("invalid URL")

// postJSON posts body to address. Its errors mention only the host, because the rest of the URL may be a secret.
func postJSON(
	ctx context.Context, client *http.Client, address string, body []byte, prepareRequest func(*http.Request) error,
) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil || req.URL.Host == "" {
		return errInvalidAddress
	}
	req.Header.Set("Content-Type", "application/json")
	if err := prepareRequest(req); err != nil {
		return err
	}
	return doRequest(client, req)
}

// doRequest sends req, and returns an error unless the receiver accepted it.
func doRequest(client *http.Client, req *http.Request) error {
	req.Header.Set("User-Agent", "saltpeter")
	resp, err := client.Do(req)
	if opErr, ok := errors.AsType[*net.OpError](err); ok && opErr.Op == "dial" { // any message would fail
		return &RejectionError{Err: redactTransportError(req, err), RetryAfter: minRetryDelay}
	}
	if err != nil {
		return redactTransportError(req, err)
	}
	defer resp.Body.Close()
	// A read error is harmless, because the body only adds details.
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	return checkResponse(req, resp, body)
}

// redactTransportError converts the error of an HTTP client into a short error that contains no secrets.
func redactTransportError(r *http.Request, err error) error {
	// Strip the wrappers that repeat the URL and the network address.
	if urlErr, ok := errors.AsType[*url.Error](err); ok {
		err = urlErr.Err
	}
	if opErr, ok := errors.AsType[*net.OpError](err); ok {
		err = opErr.Err
		if opErr.Op == "proxyconnect" {
			err = fmt.Errorf("the proxy can't be reached: %w", err)
		}
	}

	// The error may quote a malformed response, which may in turn quote the request.
	if redacted := redactRequestSecrets(r, err.Error()); redacted != err.Error() {
		err = errors.New(redacted)
	}
	return fmt.Errorf("%s does not answer: %w%s", r.URL.Host, bounded.ShortenError(err), certificateHint(err))
}

// certificateHint returns advice for an error about an untrusted certificate, and "" for other errors.
func certificateHint(err error) string {
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
		return " (set ca_file to the CA to trust)"
	}
	return ""
}

// teamsFailurePattern matches the text with which a Teams connector reports a failure, under status 200. Its group is
// the real status, if the text has one.
var teamsFailurePattern = regexp.MustCompile(
	`^"?(?:Webhook message delivery failed|Microsoft Teams endpoint returned)(?:.*?HTTP error ([45]\d\d))?`)

// checkResponse returns nil if the response means that the receiver accepted the request, and a descriptive error
// otherwise.
func checkResponse(req *http.Request, resp *http.Response, body []byte) error {
	host := req.URL.Host
	excerpt := plain.SingleLine(redactRequestSecrets(req, string(body)), maxLineBytes)
	if match := teamsFailurePattern.FindStringSubmatch(excerpt); match != nil {
		status, err := strconv.Atoi(match[1])
		if err != nil {
			return &RejectionError{Err: fmt.Errorf("%s responded: %s", host, excerpt)}
		}
		resp.StatusCode = status
	}

	switch resp.StatusCode / 100 {
	case 2:
		if reason := rejectionReasonInBody(body, excerpt); reason != "" {
			// Content means that the receiver objects to this message, and may accept a different one.
			return &RejectionError{Err: fmt.Errorf("%s responded: %s", host, reason), IsAboutContent: true}
		}
		return nil
	case 3:
		to := "elsewhere"
		if location, err := resp.Location(); err == nil {
			to = "to " + plain.SingleLine(location.Host, maxLineBytes)
		}
		return fmt.Errorf("%s returned HTTP %d and redirects %s: redirects are not followed; use the final address",
			host, resp.StatusCode, to)
	}

	rejection := &RejectionError{
		Err:        fmt.Errorf("%s returned HTTP %d: %s", host, resp.StatusCode, excerpt),
		RetryAfter: retryDelayInResponse(resp),
	}
	switch resp.StatusCode {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		rejection.IsAboutContent = true
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		rejection.unavailable = true
	}
	return rejection
}

// retryDelayInResponse returns how long resp asks the sender to wait, up to maxRequestedDelay. It returns 0 if resp
// asks for no delay.
func retryDelayInResponse(resp *http.Response) time.Duration {
	const maxSeconds = int(maxRequestedDelay / time.Second)
	seconds, err := strconv.Atoi(resp.Header.Get("Retry-After"))
	switch {
	case err == nil && seconds > 0:
		return time.Duration(min(seconds, maxSeconds)) * time.Second
	case resp.StatusCode == http.StatusTooManyRequests:
		return minRetryDelay
	default:
		return 0
	}
}

// rejectionReasonInBody returns the error text in the body of a 2xx response, or "" if there is none. excerpt is the
// body as one line, with secrets removed. Some services report errors in this way:
//   - Healthchecks: "OK (not found)"
//   - Slack and Uptime Kuma: {"ok": false, …}
//   - DingTalk and WeCom: {"errcode": 310000, …}
//   - Lark: {"code": 19024, …}
func rejectionReasonInBody(body []byte, excerpt string) string {
	if reason, found := strings.CutPrefix(excerpt, "OK ("); found {
		return strings.TrimSuffix(reason, ")")
	}

	var status struct {
		OK       *bool `json:"ok"`
		Code     int   `json:"errcode"`
		LarkCode any   `json:"code"`
	}
	if json.Unmarshal(body, &status) != nil {
		return ""
	}
	isNotOK := status.OK != nil && !*status.OK
	// Other services report success under the same key, with codes such as 1, 200, 10000 and 20000.
	code, _ := status.LarkCode.(float64)
	isLarkError := code == 9499 || (code > 10000 && code < 20000)
	if isNotOK || status.Code != 0 || isLarkError {
		return excerpt
	}
	return ""
}
