package server

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// The cookies that hold a browser's token. The name with the prefix is kept by browsers for TLS alone, so that nothing else can set it.
const (
	cookieName   = "saltpeter"
	cookieSecure = "__Host-saltpeter"
	cookieLife   = 90 * 24 * time.Hour // of a token that does not expire
)

// credentials finds the token that a request brings: in the Authorization header, or else in a cookie.
func (c *call) credentials() (hash saltpeter.Digest, given bool, err error) {
	hash, given, err = bearer(c.r.Header)
	if given {
		return hash, given, err
	}
	for _, name := range []string{cookieSecure, cookieName} {
		held, err := c.r.Cookie(name)
		if err != nil || held.Value == "" {
			continue
		}
		if err := c.sameSite(); err != nil {
			return hash, false, err
		}
		c.cookie = true
		if !api.IsSecret(held.Value) {
			return hash, true, badCredentials("the cookie does not contain a token")
		}
		return saltpeter.DigestOf([]byte(held.Value)), true, nil
	}
	return hash, false, nil
}

// sameSite refuses what a page of another site has a browser send, cookie and all. Links lead here from everywhere.
func (c *call) sameSite() error {
	h := c.r.Header
	link := (c.r.Method == http.MethodGet || c.r.Method == http.MethodHead) && h.Get("Sec-Fetch-Mode") == "navigate" && h.Get("Sec-Fetch-Dest") == "document"
	switch h.Get("Sec-Fetch-Site") {
	case "same-origin", "none":
		return nil
	case "": // an older browser, or one that does without TLS
		if h.Get("Origin") == "" || fromHere(c.r) {
			return nil
		}
	default:
		if link {
			return nil
		}
	}
	return saltpeter.Errorf(saltpeter.CodeForbidden, "a page of another site may not use your session").
		WithHint("programs send Authorization: Bearer sp_… and no cookie")
}

// fromHere reports whether the page that sent a request is one of this node's, as the browser and the request name it. A proxy may have
// put another name into Host; then X-Forwarded-Host has the browser's, which no page of another site can set.
func fromHere(r *http.Request) bool {
	from, err := url.Parse(r.Header.Get("Origin"))
	return err == nil && from.Host != "" && (strings.EqualFold(from.Host, r.Host) || strings.EqualFold(from.Host, hostOf(r)))
}

// hostOf gives the host that the browser asked, as far as a proxy in front tells.
func hostOf(r *http.Request) string {
	return cmp.Or(firstOf(r.Header.Get("X-Forwarded-Host")), r.Host)
}

// firstOf gives what the first of several proxies has written into a header.
func firstOf(list string) string {
	first, _, _ := strings.Cut(list, ",")
	return strings.TrimSpace(first)
}

// foreign says why a change that a page has sent is refused. Over plain HTTP the page's address is all that browsers tell of it.
func foreign(r *http.Request) error {
	from, err := url.Parse(r.Header.Get("Origin"))
	if r.Header.Get("Sec-Fetch-Site") != "" || err != nil || from.Host == "" {
		return saltpeter.Errorf(saltpeter.CodeForbidden, "a page of another origin may not change anything here")
	}
	return saltpeter.Errorf(saltpeter.CodeForbidden, "the page is at %s, but the request that arrived is for %s: either the proxy changed the Host header, or this is a page of another site", from.Host, r.Host).
		WithHint("in nginx, use:\nproxy_set_header Host $http_host;")
}

// SignIn puts a token that is good into a cookie of the browser.
func (s *Server) SignIn(w http.ResponseWriter, r *http.Request, token string) error {
	with := r.Clone(r.Context())
	with.Header.Set("Authorization", "Bearer "+token)
	c := s.call(w, with, OriginNetwork)
	if err := c.admit(NeedRead); err != nil {
		return err
	}
	v, err := s.cfg.Node.Read(r.Context(), true)
	if err != nil {
		return err
	}
	t, ok := tokenOf(v, saltpeter.DigestOf([]byte(token)))
	if !ok { // where no token is asked for, nobody has looked at it
		return saltpeter.Errorf(saltpeter.CodeUnauthenticated, "the token does not belong to this cluster").WithHint("%s", c.howToken())
	}
	if err := c.spent(&t); err != nil {
		return err
	}
	life := cookieLife
	if t.ExpiresMillis != 0 {
		life = time.UnixMilli(t.ExpiresMillis).Sub(s.cfg.Now())
	}
	s.call(w, r, OriginNetwork).replaceSession(t.Hash)
	setCookie(w, r, token, life)
	return nil
}

func setCookie(w http.ResponseWriter, r *http.Request, value string, life time.Duration) {
	c := &http.Cookie{Name: cookieName, Value: value, Path: "/", HttpOnly: true, SameSite: http.SameSiteLaxMode, MaxAge: int(life / time.Second)}
	if life < 0 {
		c.MaxAge = -1
	}
	if overTLS(r) {
		c.Name, c.Secure = cookieSecure, true
	}
	http.SetCookie(w, c)
}

// overTLS reports whether the browser speaks TLS, be it with a proxy in front. Who lies about that only harms the own cookie.
func overTLS(r *http.Request) bool {
	return r.TLS != nil || strings.EqualFold(firstOf(r.Header.Get("X-Forwarded-Proto")), "https")
}
