package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/bounded"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// Single sign-on uses the OpenID authorization code flow with PKCE (RFC 7636, and OpenID Connect Core 1.0, section
// 3.1). beginSignOn redirects the browser to the OpenID provider, where the user signs in. The provider sends the
// browser back with a code, and finishSignOn exchanges that code for claims: the user's name and groups. The groups
// determine the role, and the user gets an ordinary API token with that role.
//
// Another node may handle the second step, so all state between the two steps is stored in a cookie.

// The paths at which single sign-on starts and ends, and the cookie that holds its state in between.
const (
	signOnPath         = "/ui/oidc"
	signOnCallbackPath = "/ui/oidc/callback"
	signOnCookie       = "saltpeter-signing-in"
)

const (
	// sessionLifetime is how long a token from single sign-on stays valid.
	sessionLifetime = 12 * time.Hour
	// signOnTimeout is how long a user may take to sign in at the OpenID provider.
	signOnTimeout = 10 * time.Minute
	// maxShownText limits how many bytes of text from the OpenID provider an error message quotes.
	maxShownText = 300
)

// signInState is the state that the browser stores in a cookie during single sign-on.
type signInState struct {
	State       string `json:"s"`  // random value that ties the provider's redirect to this attempt
	Nonce       string `json:"n"`  // random value that ties the ID token to this attempt
	Verifier    string `json:"v"`  // PKCE secret, needed to exchange the code
	Next        string `json:"to"` // path of the page to show after signing in
	CallbackURL string `json:"b"`  // URL to which the provider sends the browser back
}

// SignInURL returns the path at which single sign-on starts, or "" if no provider is configured.
func (s *Server) SignInURL(ctx context.Context) string {
	if s.oidcSettings(ctx) == nil {
		return ""
	}
	return signOnPath
}

func (s *Server) oidcSettings(ctx context.Context) *model.OIDC {
	view, err := s.cfg.Node.Read(ctx, staleRead)
	if err != nil {
		return nil
	}
	return view.Settings().OIDC
}

// signOnHandler serves both steps of single sign-on: the redirect to the provider, and the callback.
func (s *Server) signOnHandler(origin Origin) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := s.newCall(w, r, origin)
		step := c.beginSignOn
		if r.URL.Path == signOnCallbackPath {
			step = c.finishSignOn
		}

		settings := s.oidcSettings(r.Context())
		knownPath := r.URL.Path == signOnPath || r.URL.Path == signOnCallbackPath
		if settings == nil || r.Method != http.MethodGet || !knownPath {
			c.respondError(model.Errorf(model.CodeNotFound, "single sign-on is not configured").
				WithHint("see oidc in saltpeter_config"))
			return
		}

		if err := step(settings); err != nil {
			s.rejections.record(r.Context(), c, err)
			c.respondError(err)
		}
	})
}

// signOnLimitKey counts failed sign-ins apart from wrong tokens, which may come from a script behind the same balancer.
func (c *apiCall) signOnLimitKey() string { return "sign-on " + c.addrLimitKey() }

// beginSignOn stores a new signInState in the browser's cookie, and redirects the browser to the OpenID provider.
func (c *apiCall) beginSignOn(settings *model.OIDC) error {
	if wait := c.srv.authFailures.Delay(c.signOnLimitKey()); wait > 0 {
		return rateLimitError(wait, "too many failed sign-ins from this address")
	}
	next := safeRedirectPath(c.r.URL.Query().Get("next"))

	// The provider will send the browser back to the cluster's configured URL. Cookies belong to a host name, so move
	// the browser to that host before setting the cookie.
	//
	// A proxy may hide the host name that the browser requested, which would cause a redirect loop. So redirect only
	// once, and never on the unix socket, where a proxy always hides the name.
	base := c.clusterBaseURL(settings)
	alreadyRedirected := c.r.URL.Query().Has("moved")
	if c.origin == OriginNetwork && !c.sharesCookiesWith(base) && !alreadyRedirected {
		query := url.Values{"moved": {"1"}, "next": {next}}
		http.Redirect(c.w, c.r, base+signOnPath+"?"+query.Encode(), http.StatusSeeOther)
		return nil
	}

	// The session's token goes to the address to which the provider sends the browser back.
	if !strings.HasPrefix(base, "https://") && c.checkBrowserChannel() != nil {
		return model.Errorf(model.CodeForbidden,
			"single sign-on would end at %s, which is not encrypted", base).
			WithHint("use https, also in public_url and oidc.url, or set trust_network: true")
	}

	provider, _, err := c.srv.oidcProvider.get(c.ctx(), settings)
	if err != nil {
		return err
	}
	state := signInState{
		State:       rand.Text(),
		Nonce:       rand.Text(),
		Verifier:    oauth2.GenerateVerifier(),
		Next:        next,
		CallbackURL: base + signOnCallbackPath,
	}
	cfg, err := newOAuthConfig(settings, provider, state.CallbackURL)
	if err != nil {
		return err
	}

	encoded, err := json.Marshal(state)
	if err != nil {
		return fmt.Errorf("encode attempt: %w", err)
	}
	c.setSignInCookie(base64.RawURLEncoding.EncodeToString(encoded), int(signOnTimeout/time.Second))
	authURL := cfg.AuthCodeURL(state.State, oidc.Nonce(state.Nonce), oauth2.S256ChallengeOption(state.Verifier))
	http.Redirect(c.w, c.r, authURL, http.StatusSeeOther)
	return nil
}

// finishSignOn handles the browser's return from the OpenID provider. It checks the provider's response, and signs the
// user in.
func (c *apiCall) finishSignOn(settings *model.OIDC) error {
	if err := c.checkBrowserChannel(); err != nil {
		return err
	}
	state, ok := c.readSignInState()
	if !ok {
		return model.Errorf(model.CodeForbidden,
			"no sign-in was started in this browser, or it took longer than %s", signOnTimeout).
			WithHint("sign in again: %s", signOnPath)
	}
	c.setSignInCookie("", expireNow)

	query := c.r.URL.Query()
	if query.Get("state") != state.State || state.State == "" {
		return model.Errorf(model.CodeForbidden, "the provider's answer belongs to another sign-in attempt").
			WithHint("sign in again: %s", signOnPath)
	}
	if errorCode := query.Get("error"); errorCode != "" {
		return model.Errorf(model.CodeForbidden, "the provider refused the sign-in: %s",
			plain.SingleLine(cmp.Or(query.Get("error_description"), errorCode), maxShownText))
	}

	claims, err := c.exchangeCodeForClaims(settings, &state, query.Get("code"))
	if err != nil {
		c.srv.authFailures.Take(c.signOnLimitKey()) // count the failure toward the limit that beginSignOn checks
		return err
	}
	return c.startSession(settings, claims, state.Next)
}

// exchangeCodeForClaims sends the authorization code to the OpenID provider, and returns the verified claims about the
// user, such as the name and groups.
func (c *apiCall) exchangeCodeForClaims(
	settings *model.OIDC, state *signInState, code string,
) (map[string]any, error) {
	provider, client, err := c.srv.oidcProvider.get(c.ctx(), settings)
	if err != nil {
		return nil, err
	}
	cfg, err := newOAuthConfig(settings, provider, state.CallbackURL)
	if err != nil {
		return nil, err
	}

	ctx := oidc.ClientContext(c.ctx(), client)
	token, err := cfg.Exchange(ctx, code, oauth2.VerifierOption(state.Verifier))
	if err != nil {
		err = bounded.ShortenError(err)
		return nil, model.Errorf(model.CodeForbidden, "the provider rejected the code: %w", err).
			WithHint("sign in again: %s", signOnPath)
	}

	// Verify the ID token and read its claims.
	rawIDToken, _ := token.Extra("id_token").(string)
	idVerifier := provider.Verifier(&oidc.Config{ClientID: settings.ClientID, Now: c.now})
	idToken, err := idVerifier.Verify(ctx, rawIDToken)
	if err != nil {
		err = bounded.ShortenError(err)
		return nil, model.Errorf(model.CodeForbidden, "the provider's answer can't be verified: %w", err)
	}
	if idToken.Nonce != state.Nonce {
		return nil, model.Errorf(model.CodeForbidden,
			"the provider's answer belongs to another sign-in attempt")
	}
	claims := map[string]any{}
	if err := idToken.Claims(&claims); err != nil {
		return nil, fmt.Errorf("read claims: %w", bounded.ShortenError(err))
	}

	// If the ID token lacks the groups or the name, look in two other places.
	if findClaim(claims, settings.GroupsClaim) == nil || findClaim(claims, settings.NameClaim) == nil {
		// Some providers return them only from the UserInfo endpoint.
		info, err := provider.UserInfo(ctx, cfg.TokenSource(ctx, token))
		if err == nil && info.Subject == idToken.Subject {
			mergeClaims(claims, settings, info.Claims)
		}

		// By default, Keycloak puts the roles only in the access token.
		accessVerifier := provider.Verifier(&oidc.Config{SkipClientIDCheck: true, Now: c.now})
		accessToken, err := accessVerifier.Verify(ctx, token.AccessToken)
		if err == nil && accessToken.Subject == idToken.Subject {
			mergeClaims(claims, settings, accessToken.Claims)
		}
	}
	return claims, nil
}

// startSession creates a session token for the user identified by the OpenID claims, and sends the browser to
// redirectPath.
func (c *apiCall) startSession(settings *model.OIDC, claims map[string]any, redirectPath string) error {
	name := userNameFromClaims(claims, settings.NameClaim)
	groups := claimStrings(findClaim(claims, settings.GroupsClaim))
	role, allowedGroups := roleForGroups(settings.Roles, groups)
	// A provider may omit the groups of a user who has too many. That is fatal only if it leaves the user no role.
	omittedErr := checkGroupsNotOmitted(settings, claims, name)
	if role == noRole {
		return cmp.Or(omittedErr, groupsHaveNoRoleError(settings, groups, name))
	}

	// Create the token, and store it in the browser in place of any previous one.
	secret := api.NewSecret()
	now := c.now()
	c.actor.Name = name
	c.actor.Origin = model.SignOnOrigin + " " + c.r.RemoteAddr
	if err := c.evictTokens(name); err != nil { // makes room by revoking old tokens
		return err
	}
	token := model.Token{
		Name:          sessionTokenName(name, rand.Text()),
		Role:          role,
		Groups:        allowedGroups,
		Hash:          model.DigestOf([]byte(secret)),
		ExpiresMillis: now.Add(sessionLifetime).UnixMilli(),
	}
	if _, err := c.node.PutToken(c.ctx(), c.actor, token); err != nil {
		return err
	}
	c.revokePreviousSession(token.Hash)
	setTokenCookie(c.w, c.r, secret, sessionLifetime)

	// If the provider left out the user's groups, the user may be entitled to a higher role. Show a warning then.
	allGroups := slices.Collect(maps.Keys(settings.Roles))
	highestRole := model.FormatRoleSpec(roleForGroups(settings.Roles, allGroups))
	roleMayBeTooLow := omittedErr != nil && token.RoleSpec() != highestRole
	if roleMayBeTooLow && c.srv.cfg.ErrorPage != nil {
		problem := api.NewErrorBody(omittedErr)
		problem.Status = http.StatusOK
		problem.Title = "You are signed in, but only with the role " + token.RoleSpec()
		c.srv.cfg.ErrorPage(c.w, c.r, problem)
		return nil
	}

	http.Redirect(c.w, c.r, redirectPath, http.StatusSeeOther)
	return nil
}

func (c *apiCall) setSignInCookie(value string, maxAge int) {
	http.SetCookie(c.w, &http.Cookie{
		Name:     signOnCookie,
		Value:    value,
		Path:     signOnPath,
		MaxAge:   maxAge,
		HttpOnly: true,
		SameSite: http.SameSiteLaxMode,
		Secure:   browserUsesTLS(c.r),
	})
}

// readSignInState returns the state that beginSignOn stored in the browser's cookie.
func (c *apiCall) readSignInState() (state signInState, ok bool) {
	cookie, err := c.r.Cookie(signOnCookie)
	if err != nil {
		return state, false
	}
	text, err := base64.RawURLEncoding.DecodeString(cookie.Value)
	if err != nil {
		return state, false
	}
	err = json.Unmarshal(text, &state)
	return state, err == nil
}

// clusterBaseURL returns the URL at which browsers reach this cluster. If none is configured, it returns the URL that
// this request used.
func (c *apiCall) clusterBaseURL(settings *model.OIDC) string {
	publicURL := ""
	if view, err := c.localView(); err == nil {
		publicURL = view.Settings().PublicURL
	}
	return cmp.Or(strings.TrimSuffix(settings.URL, "/"), publicURL, c.requestBaseURL())
}

func (c *apiCall) requestBaseURL() string {
	if browserUsesTLS(c.r) {
		return "https://" + requestedHost(c.r)
	}
	return "http://" + requestedHost(c.r)
}

// sharesCookiesWith reports whether the browser will also send this request's cookies to otherURL. Browsers ignore the
// port for cookies.
func (c *apiCall) sharesCookiesWith(otherURL string) bool {
	other, otherErr := url.Parse(otherURL)
	current, currentErr := url.Parse(c.requestBaseURL())
	if otherErr != nil || currentErr != nil || !strings.EqualFold(other.Hostname(), current.Hostname()) {
		return false
	}
	// A cookie that was set over TLS is sent only over TLS.
	return other.Scheme == "https" || !browserUsesTLS(c.r)
}

// safeRedirectPath returns text if it is a path under /ui/ on this server, and "/ui/" otherwise. This prevents open
// redirects after sign-in.
func safeRedirectPath(text string) string {
	u, err := url.Parse(text)
	if err != nil {
		return "/ui/"
	}
	// Browsers treat a backslash like a slash.
	mayLeaveServer := u.Scheme != "" || u.Host != "" || strings.Contains(text, `\`)
	if mayLeaveServer || !strings.HasPrefix(u.Path, "/ui/") {
		return "/ui/"
	}
	return u.String()
}
