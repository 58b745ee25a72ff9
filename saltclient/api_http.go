package saltclient

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"os"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/bounded"
	"github.com/syscollective/saltpeter/internal/sys/cache"
)

const (
	// maxResponseBytes limits the size of a salt-api response. The grains of 10,000 minions fit within it.
	maxResponseBytes = 64 << 20
	// idleConnTimeout is how long an idle HTTP connection stays open.
	idleConnTimeout = time.Minute
	// noToken is the token to pass to API.post for a login request, which needs no session.
	noToken = ""
)

// post sends one request and decodes salt-api's response into result. If a failure leaves it unknown whether Salt
// handled the request, the returned error wraps unknownOutcomeErr.
func (a *API) post(ctx context.Context, path, token string, body, result any, unknownOutcomeErr error) error {
	client, err := a.httpClient()
	if err != nil {
		return err
	}
	payload, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("%w: encode request: %w", ErrUnreachable, err)
	}

	// Track whether a connection is established, because that decides what a failure means.
	var connected atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}
	ctx = httptrace.WithClientTrace(ctx, trace)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, a.opts.URL+path, bytes.NewReader(payload))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Accept", "application/json")
	req.Header.Set("X-Requested-With", "XMLHttpRequest")
	if token != noToken {
		req.Header.Set("X-Auth-Token", token)
	}

	resp, err := client.Do(req)
	if err != nil {
		if !connected.Load() { // without a connection, the request can't have arrived
			return fmt.Errorf("%w: %w", ErrUnreachable, bounded.ShortenError(err))
		}
		return fmt.Errorf("%w: %w", unknownOutcomeErr, bounded.ShortenError(err))
	}
	defer func() { _ = resp.Body.Close() }()

	respBody, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes+1))
	switch {
	case resp.StatusCode != http.StatusOK:
		return newStatusError(resp, respBody, unknownOutcomeErr)
	case err != nil:
		return fmt.Errorf("%w: read answer: %w", unknownOutcomeErr, bounded.ShortenError(err))
	case len(respBody) > maxResponseBytes:
		return fmt.Errorf("%w: the answer is longer than %d bytes", unknownOutcomeErr, maxResponseBytes)
	}
	return decodeResponseBody(respBody, result, unknownOutcomeErr)
}

// decodeResponseBody decodes the single element of a {"return":[...]} body into result.
func decodeResponseBody(body []byte, result any, unknownOutcomeErr error) error {
	var envelope struct{ Return []json.RawMessage }
	if err := json.Unmarshal(body, &envelope); err != nil || len(envelope.Return) != 1 {
		return fmt.Errorf("%w: the response is not from salt-api", unknownOutcomeErr)
	}
	return decodeSaltResult(envelope.Return[0], result, unknownOutcomeErr)
}

// decodeSaltResult decodes the JSON that a Salt function returned, and stores it in the result argument. The caller
// supplies unknownOutcomeErr, which is wrapped and returned if the Salt function failed.
func decodeSaltResult(raw json.RawMessage, result any, unknownOutcomeErr error) error {
	// If a function fails, Salt returns a string or a boolean instead of the expected value.
	text, isString := decodeJSONString(raw)
	_, wantsString := result.(*string)
	if isString && !wantsString {
		return fmt.Errorf("%w: salt says: %s", unknownOutcomeErr, summarizeError(text))
	}
	err := json.Unmarshal(raw, result)
	var typeErr *json.UnmarshalTypeError
	switch {
	case errors.As(err, &typeErr):
		return fmt.Errorf("%w: salt answers with %.100s instead of %s", unknownOutcomeErr, typeErr.Value, typeErr.Type)
	case err != nil:
		return fmt.Errorf("%w: the answer is empty", unknownOutcomeErr)
	}
	return nil
}

// decodeJSONString decodes raw if it is a JSON string. isString is false for any other JSON value, including null.
func decodeJSONString(raw json.RawMessage) (text string, isString bool) {
	err := json.Unmarshal(raw, &text)
	return text, err == nil && len(raw) > 0 && raw[0] == '"'
}

// httpClient returns the HTTP client, which it creates on first use, and when the CA file changes.
func (a *API) httpClient() (*http.Client, error) {
	caVersion := cache.VersionOfFile(a.opts.CAFile)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.client != nil && a.caVersion == caVersion {
		return a.client, nil
	}

	pool, err := loadCertPool(a.opts.CAFile)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	a.caVersion = caVersion
	a.client = &http.Client{
		// Following a redirect would send the password or token to another server.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DialContext:            a.opts.Dial,
			IdleConnTimeout:        idleConnTimeout,
			MaxIdleConnsPerHost:    8,
			TLSHandshakeTimeout:    a.opts.Timeout, // the timeout of one request
			MaxResponseHeaderBytes: bounded.MaxHeaderBytes,
			TLSClientConfig: &tls.Config{
				RootCAs:            pool,
				InsecureSkipVerify: a.opts.Insecure, //nolint:gosec // only if the operator has configured it
				MinVersion:         tls.VersionTLS12,
			},
		},
	}
	return a.client, nil
}

// loadCertPool reads the PEM certificates in the named file. If the name is "", it returns nil, which selects the
// system's CAs.
func loadCertPool(file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	pemData, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read ca_file: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pemData) {
		return nil, fmt.Errorf("ca_file %s holds no certificate", file)
	}
	return pool, nil
}
