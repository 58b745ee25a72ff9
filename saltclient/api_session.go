package saltclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"time"
)

const (
	// maxSessionAge is the longest time that a session is used. salt-api ends its sessions after 10 hours, regardless
	// of the token's expiry.
	maxSessionAge = 8 * time.Hour
	// tokenRenewFraction is the fraction of a token's lifetime after which the token is renewed.
	tokenRenewFraction = 0.8
	// deniedRetryDelay is the delay before a denied login or key request is retried. Many directory services lock an
	// account after repeated failed logins.
	deniedRetryDelay = 30 * time.Second
)

// loginSession holds the login token for an endpoint. Only one login runs at a time, and other callers wait for it.
type loginSession struct {
	lock chan struct{} // semaphore of size 1 that guards the fields below

	token     string
	renewAt   time.Time // when to replace token with a new one
	deniedErr error     // error of the last login, if Salt denied it
	retryAt   time.Time // earliest time of the next login after a denied one
}

// getToken returns the cached salt-api token, or calls login to get a new one. If salt-api has just rejected a token,
// pass it as expiredToken so that it is not reused. Otherwise pass "".
func (s *loginSession) getToken(
	ctx context.Context, expiredToken string, login func(context.Context) (string, time.Duration, error),
) (string, error) {
	if err := acquireSemaphore(ctx, s.lock); err != nil {
		return "", fmt.Errorf("%w: wait for login: %w", ErrUnreachable, err)
	}
	defer func() { <-s.lock }()

	now := time.Now()
	hasValidToken := s.token != "" && s.token != expiredToken && now.Before(s.renewAt)
	if hasValidToken {
		return s.token, nil
	}
	if s.deniedErr != nil && now.Before(s.retryAt) {
		return "", s.deniedErr
	}

	s.token, s.deniedErr = "", nil
	token, lifetime, err := login(ctx)
	if errors.Is(err, ErrDenied) {
		s.deniedErr = err
		s.retryAt = time.Now().Add(deniedRetryDelay)
	}
	if err != nil {
		return "", err
	}
	s.token = token
	s.renewAt = now.Add(lifetime)
	return token, nil
}

// login logs in to salt-api, and returns the token and how long to use it.
func (a *API) login(ctx context.Context) (token string, lifetime time.Duration, err error) {
	password, err := a.opts.Password()
	if err != nil {
		return "", 0, fmt.Errorf("%w: password of %s: %w", ErrDenied, a.opts.User, err)
	}

	body := map[string]string{"username": a.opts.User, "password": password, "eauth": a.opts.EAuth}
	var resp struct {
		Token         string
		Start, Expire float64
		Perms         json.RawMessage
	}
	unknownOutcomeErr := ErrUnreachable // it doesn't matter whether Salt handled a login whose answer was lost
	err = a.post(ctx, "/login", noToken, body, &resp, unknownOutcomeErr)
	switch {
	case hasHTTPStatus(err, http.StatusUnauthorized):
		return "", 0, fmt.Errorf("%w: login of %q with eauth %q: %w", ErrDenied, a.opts.User, a.opts.EAuth, err)
	case err != nil:
		return "", 0, fmt.Errorf("login: %w", err)
	case resp.Token == "":
		return "", 0, fmt.Errorf("%w: login: the answer contains no token", ErrUnreachable)
	}

	a.mu.Lock()
	a.info.perms = parseStringPermissions(resp.Perms)
	a.mu.Unlock()
	return resp.Token, tokenLifetime(resp.Start, resp.Expire), nil
}

// tokenLifetime returns how long to use a token before renewing it. start and expire are the ends of the token's
// validity, in seconds on the master's clock.
func tokenLifetime(start, expire float64) time.Duration {
	seconds := (expire - start) * tokenRenewFraction
	if math.IsNaN(seconds) || seconds < 0 || seconds > maxSessionAge.Seconds() {
		return maxSessionAge
	}
	return time.Duration(seconds * float64(time.Second))
}

// parseStringPermissions extracts the permissions from a salt-api login response, and skips those that are not plain
// strings. Each string grants a Salt function, or a whole class of functions such as "@runner".
func parseStringPermissions(raw json.RawMessage) []string {
	var all []any
	if json.Unmarshal(raw, &all) != nil {
		return nil // Salt sends an empty object if there are no permissions
	}
	var out []string
	for _, p := range all {
		if text, ok := p.(string); ok {
			out = append(out, text)
		}
	}
	return out
}
