package server

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// The cookies that hold a browser's token.
const (
	// cookieName names the token cookie of a browser that uses plain HTTP.
	cookieName = "saltpeter"
	// secureCookieName names the token cookie of a browser that uses TLS. Browsers accept the __Host- prefix only over
	// TLS, so an insecure page can't set this cookie.
	secureCookieName = "__Host-saltpeter"
)

// defaultCookieLifetime is how long a browser keeps the cookie for a token that doesn't expire.
const defaultCookieLifetime = 90 * 24 * time.Hour

// expireNow makes the browser delete a cookie. It can be passed as a cookie's lifetime, or assigned to
// http.Cookie.MaxAge.
const expireNow = -1

// requestTokenHash returns the hash of the request's token. It tries the Authorization header first, then the cookies.
func (c *apiCall) requestTokenHash() (hash model.Digest, present bool, err error) {
	hash, present, err = parseBearerToken(c.r.Header)
	if present {
		return hash, present, err
	}

	for _, name := range []string{secureCookieName, cookieName} {
		cookie, err := c.r.Cookie(name)
		if err != nil || cookie.Value == "" {
			continue
		}
		if err := c.checkSameSite(); err != nil {
			return hash, false, err
		}
		c.fromCookie = true
		if err := c.checkBrowserChannel(); err != nil {
			setTokenCookie(c.w, c.r, "", expireNow) // it is from before the upgrade, or from trust_network
			return hash, true, err
		}
		if !api.IsSecret(cookie.Value) {
			return hash, true, credentialsError("the cookie does not contain a token")
		}
		return model.DigestOf([]byte(cookie.Value)), true, nil
	}
	return hash, false, nil
}

// checkSameSite returns an error if a page of another website sent the request, because such a page must not use the
// user's cookie. Following a link from another site is allowed.
func (c *apiCall) checkSameSite() error {
	h := c.r.Header
	isRead := c.r.Method == http.MethodGet || c.r.Method == http.MethodHead
	isNavigation := isRead && h.Get("Sec-Fetch-Mode") == "navigate" && h.Get("Sec-Fetch-Dest") == "document"
	switch h.Get("Sec-Fetch-Site") {
	case "same-origin", "none": // "none" means that the user typed the URL or used a bookmark
		return nil
	case "": // an old browser, or a connection without TLS
		if h.Get("Origin") == "" || isSameOrigin(c.r) {
			return nil
		}
	default: // another origin
		if isNavigation {
			return nil
		}
	}
	return model.Errorf(model.CodeForbidden, "a page of another site may not use your session").
		WithHint("programs send Authorization: Bearer sp_… and no cookie")
}

// isSameOrigin reports whether the request's Origin header names the host that the request was sent to.
func isSameOrigin(r *http.Request) bool {
	origin, err := url.Parse(r.Header.Get("Origin"))
	if err != nil || origin.Host == "" {
		return false
	}

	// A proxy may have rewritten Host, so accept X-Forwarded-Host too. This is safe, because another site's page can't
	// set that header.
	return strings.EqualFold(origin.Host, r.Host) || strings.EqualFold(origin.Host, requestedHost(r))
}

// requestedHost returns the host that the browser requested: X-Forwarded-Host if a proxy set it, otherwise Host.
func requestedHost(r *http.Request) string {
	return cmp.Or(firstHeaderValue(r.Header.Get("X-Forwarded-Host")), r.Host)
}

// firstHeaderValue returns the first element of a comma-separated header value. In a chain of proxies, that element
// comes from the first proxy.
func firstHeaderValue(list string) string {
	first, _, _ := strings.Cut(list, ",")
	return strings.TrimSpace(first)
}

// crossOriginError returns the error for a write that appears to come from a page of another origin.
func crossOriginError(r *http.Request) error {
	origin, err := url.Parse(r.Header.Get("Origin"))
	if r.Header.Get("Sec-Fetch-Site") != "" || err != nil || origin.Host == "" {
		return model.Errorf(model.CodeForbidden, "a page of another origin may not change anything here")
	}

	// Over plain HTTP, browsers don't send Sec-Fetch-Site. The write was then rejected only because Origin differs from
	// Host, so the real cause may be a proxy that rewrites Host.
	return model.Errorf(model.CodeForbidden,
		"the page is at %s, but the request that arrived is for %s: either the proxy changed the Host header, "+
			"or this is a page of another site", origin.Host, r.Host).
		WithHint("in nginx, use:\nproxy_set_header Host $http_host;")
}

// SignIn validates token and stores it in the browser's cookie.
func (s *Server) SignIn(w http.ResponseWriter, r *http.Request, token string) error {
	// Put the token into a copy of the request, and authorize that copy.
	withToken := r.Clone(r.Context())
	withToken.Header.Set("Authorization", "Bearer "+token)
	c := s.newCall(w, withToken, OriginNetwork)
	if err := c.authorize(NeedRead); err != nil {
		return err
	}

	// Look up the token to get its expiry. Also validate it: authorize skips that if authentication is off.
	view, err := s.cfg.Node.Read(r.Context(), staleRead)
	if err != nil {
		return err
	}
	stored, ok := findToken(view, model.DigestOf([]byte(token)))
	if !ok {
		return model.Errorf(model.CodeUnauthenticated, "the token does not belong to this cluster").
			WithHint("%s", c.tokenHint())
	}
	if err := c.checkTokenValid(&stored); err != nil {
		return err
	}

	lifetime := defaultCookieLifetime
	if stored.ExpiresMillis != 0 {
		lifetime = time.UnixMilli(stored.ExpiresMillis).Sub(s.cfg.Now())
	}

	// The previous session is in the original request's cookie.
	s.newCall(w, r, OriginNetwork).revokePreviousSession(stored.Hash)
	setTokenCookie(w, r, token, lifetime)
	return nil
}

// setTokenCookie stores a token in the browser's cookie. A negative lifetime deletes the cookie.
func setTokenCookie(w http.ResponseWriter, r *http.Request, value string, lifetime time.Duration) {
	cookie := &http.Cookie{
		Name:     cookieName,
		Value:    value,
		Path:     "/",
		HttpOnly: true,
		SameSite: http.SameSiteLaxMode,
		MaxAge:   int(lifetime / time.Second),
	}
	if lifetime < 0 {
		cookie.MaxAge = expireNow
	}
	if browserUsesTLS(r) {
		cookie.Name = secureCookieName
		cookie.Secure = true
		if _, err := r.Cookie(cookieName); err == nil { // from an earlier visit without TLS
			defer http.SetCookie(w, &http.Cookie{Name: cookieName, Path: "/", MaxAge: expireNow})
		}
	}
	http.SetCookie(w, cookie)
}
