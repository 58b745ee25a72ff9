package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/bounded"
	"github.com/syscollective/saltpeter/internal/plain"
)

// People sign in by an OpenID provider with the authorization code flow and PKCE (RFC 7636, OpenID Connect Core 1.0, section 3.1). What
// comes of it is an ordinary token. Between the two steps all is kept in a cookie, since another node may take the second one.

// Where signing in by a provider begins and ends.
const (
	signOnPath   = "/ui/oidc"
	callbackPath = "/ui/oidc/callback"
	signOnCookie = "saltpeter-signing-in"
)

// Bounds of signing in.
const (
	signOnLife    = 12 * time.Hour   // of the token
	signOnTime    = 10 * time.Minute // that people may take at the provider
	providerWait  = 10 * time.Second
	signOnOrigin  = "sign-on"
	maxNameOfUser = saltpeter.MaxTokenName - 8

	maxProviderAnswer = 1 << 20 // bytes
	maxProviderURL    = 4 << 10

	maxShownGroups = 20
	maxShownText   = 300 // bytes of what the provider says
)

// signOn knows the provider that is set up.
type signOn struct {
	mu       sync.Mutex // guards what follows
	of       *saltpeter.OIDC
	provider *oidc.Provider
	client   *http.Client
}

// signInState is what a browser keeps while somebody signs in.
type signInState struct {
	State    string `json:"s"`
	Nonce    string `json:"n"`
	Verifier string `json:"v"`
	Next     string `json:"to"`
	Back     string `json:"b"`
}

// SignInURL gives where signing in by a provider begins, empty if none is set up.
func (s *Server) SignInURL(ctx context.Context) string {
	if s.oidc(ctx) == nil {
		return ""
	}
	return signOnPath
}

func (s *Server) oidc(ctx context.Context) *saltpeter.OIDC {
	v, err := s.cfg.Node.Read(ctx, true)
	if err != nil {
		return nil
	}
	return v.Settings().OIDC
}

// find gives the provider, and asks it how it works if that is not known yet.
func (o *signOn) find(ctx context.Context, set *saltpeter.OIDC) (*oidc.Provider, *http.Client, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.provider != nil && o.of == set {
		return o.provider, o.client, nil
	}
	client, err := clientOf(set)
	if err != nil {
		return nil, nil, err
	}
	// The provider keeps the context for the keys that it fetches later.
	provider, err := oidc.NewProvider(oidc.ClientContext(context.WithoutCancel(ctx), client), set.Issuer)
	if err != nil {
		err = bounded.Error(err)
		return nil, nil, saltpeter.Errorf(saltpeter.CodeUnavailable, "single sign-on at %s failed: %w", set.Issuer, err).
			WithHint("sign in with a token, and see oidc in saltpeter_config")
	}
	if size := len(provider.Endpoint().AuthURL); size > maxProviderURL { // it is copied into every redirect
		return nil, nil, saltpeter.Errorf(saltpeter.CodeUnavailable,
			"single sign-on at %s failed: authorization_endpoint has %d bytes (limit %d)",
			set.Issuer, size, maxProviderURL)
	}
	o.of, o.provider, o.client = set, provider, client
	return provider, client, nil
}

func clientOf(set *saltpeter.OIDC) (*http.Client, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxResponseHeaderBytes = bounded.MaxHeader
	client := &http.Client{Timeout: providerWait, Transport: bounded.Transport(transport, maxProviderAnswer)}
	if set.CAFile == "" {
		return client, nil
	}
	text, err := os.ReadFile(set.CAFile)
	if err != nil {
		return nil, fmt.Errorf("read ca_file of oidc: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("oidc: ca_file %s contains no certificate", set.CAFile)
	}
	transport.TLSClientConfig = &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}
	return client, nil
}

// config is what the provider knows of this client. The address to come back to is the one under which the browser came here.
func (o *signOn) config(set *saltpeter.OIDC, p *oidc.Provider, back string) (*oauth2.Config, error) {
	secret := os.Getenv(set.SecretEnv)
	if set.SecretFile != "" {
		text, err := os.ReadFile(set.SecretFile)
		if err != nil {
			return nil, fmt.Errorf("read client_secret_file of oidc: %w", err)
		}
		secret = strings.TrimSpace(string(text))
	}
	scopes := append([]string{oidc.ScopeOpenID, "profile", "email"}, set.Scopes...)
	return &oauth2.Config{ClientID: set.ClientID, ClientSecret: secret, Endpoint: p.Endpoint(), RedirectURL: back, Scopes: scopes}, nil
}

// signOnHandler serves both steps.
func (s *Server) signOnHandler(origin Origin) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := s.call(w, r, origin)
		step := c.beginSignOn
		if r.URL.Path == callbackPath {
			step = c.endSignOn
		}
		set := s.oidc(r.Context())
		if set == nil || r.Method != http.MethodGet || r.URL.Path != signOnPath && r.URL.Path != callbackPath {
			c.fail(saltpeter.Errorf(saltpeter.CodeNotFound, "single sign-on is not configured").WithHint("see oidc in saltpeter_config"))
			return
		}
		if err := step(set); err != nil {
			s.refused.note(r.Context(), c, err)
			c.fail(err)
		}
	})
}

func (c *call) beginSignOn(set *saltpeter.OIDC) error {
	if wait := c.s.failures.Wait("addr " + neighbourhood(c.r.RemoteAddr)); wait > 0 {
		return tooFast(wait, "too many failed sign-ins from this address")
	}
	next := localPath(c.r.URL.Query().Get("next"))
	// The provider sends the browser back to url, which has to be where it began: cookies belong to a name. Once is enough, as a proxy may
	// hide the name that the browser has asked for. One that comes by the unix socket does.
	if at := c.baseURL(set); c.origin == OriginNetwork && !c.sharesCookies(at) && !c.r.URL.Query().Has("moved") {
		http.Redirect(c.w, c.r, at+signOnPath+"?"+url.Values{"moved": {"1"}, "next": {next}}.Encode(), http.StatusSeeOther)
		return nil
	}
	p, _, err := c.s.signOn.find(c.r.Context(), set)
	if err != nil {
		return err
	}
	a := signInState{State: rand.Text(), Nonce: rand.Text(), Verifier: oauth2.GenerateVerifier(), Next: next, Back: c.baseURL(set) + callbackPath}
	cfg, err := c.s.signOn.config(set, p, a.Back)
	if err != nil {
		return err
	}
	kept, err := json.Marshal(a)
	if err != nil {
		return fmt.Errorf("encode attempt: %w", err)
	}
	c.keepSignIn(base64.RawURLEncoding.EncodeToString(kept), int(signOnTime/time.Second))
	http.Redirect(c.w, c.r, cfg.AuthCodeURL(a.State, oidc.Nonce(a.Nonce), oauth2.S256ChallengeOption(a.Verifier)), http.StatusSeeOther)
	return nil
}

// baseURL is where browsers reach this cluster, and askedURL where this one has.
func (c *call) baseURL(set *saltpeter.OIDC) string {
	return cmp.Or(strings.TrimSuffix(set.URL, "/"), c.askedURL())
}

func (c *call) askedURL() string {
	if overTLS(c.r) {
		return "https://" + hostOf(c.r)
	}
	return "http://" + hostOf(c.r)
}

// sharesCookies reports whether a browser will send its cookies of this request to an address too. Ports don't matter to it.
func (c *call) sharesCookies(at string) bool {
	there, err := url.Parse(at)
	here, bad := url.Parse(c.askedURL())
	return err == nil && bad == nil && strings.EqualFold(there.Hostname(), here.Hostname()) && (there.Scheme == "https" || !overTLS(c.r))
}

func (c *call) keepSignIn(value string, life int) {
	http.SetCookie(c.w, &http.Cookie{Name: signOnCookie, Value: value, Path: signOnPath, MaxAge: life, HttpOnly: true, SameSite: http.SameSiteLaxMode, Secure: overTLS(c.r)})
}

// localPath gives a path of this server to go to afterwards, and no other address.
func localPath(text string) string {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "" || u.Host != "" || !strings.HasPrefix(u.Path, "/ui/") || strings.Contains(text, `\`) {
		return "/ui/"
	}
	return u.String()
}

func (c *call) endSignOn(set *saltpeter.OIDC) error {
	a, err := c.signInState()
	if err != nil {
		return err
	}
	c.keepSignIn("", -1)
	query := c.r.URL.Query()
	if query.Get("state") != a.State || a.State == "" {
		return saltpeter.Errorf(saltpeter.CodeForbidden, "the provider's answer belongs to another sign-in attempt").WithHint("sign in again: %s", signOnPath)
	}
	if why := query.Get("error"); why != "" {
		return saltpeter.Errorf(saltpeter.CodeForbidden, "the provider refused the sign-in: %s", plain.Line(cmp.Or(query.Get("error_description"), why), maxShownText))
	}
	claims, err := c.redeem(set, &a, query.Get("code"))
	if err != nil {
		c.s.failures.Take("addr " + neighbourhood(c.r.RemoteAddr))
		return err
	}
	return c.signOnAs(set, claims, a.Next)
}

func (c *call) signInState() (a signInState, err error) {
	held, err := c.r.Cookie(signOnCookie)
	if err == nil {
		var text []byte
		if text, err = base64.RawURLEncoding.DecodeString(held.Value); err == nil {
			err = json.Unmarshal(text, &a)
		}
	}
	if err != nil {
		return a, saltpeter.Errorf(saltpeter.CodeForbidden, "no sign-in was started in this browser, or it took longer than %s", signOnTime).WithHint("sign in again: %s", signOnPath)
	}
	return a, nil
}

// redeem exchanges the code for what the provider says of the person.
func (c *call) redeem(set *saltpeter.OIDC, a *signInState, code string) (map[string]any, error) {
	p, client, err := c.s.signOn.find(c.r.Context(), set)
	if err != nil {
		return nil, err
	}
	cfg, err := c.s.signOn.config(set, p, a.Back)
	if err != nil {
		return nil, err
	}
	ctx := oidc.ClientContext(c.r.Context(), client)
	token, err := cfg.Exchange(ctx, code, oauth2.VerifierOption(a.Verifier))
	if err != nil {
		err = bounded.Error(err)
		return nil, saltpeter.Errorf(saltpeter.CodeForbidden, "the provider rejected the code: %w", err).WithHint("sign in again: %s", signOnPath)
	}
	raw, _ := token.Extra("id_token").(string)
	id, err := p.Verifier(&oidc.Config{ClientID: set.ClientID, Now: c.s.cfg.Now}).Verify(ctx, raw)
	if err != nil {
		err = bounded.Error(err)
		return nil, saltpeter.Errorf(saltpeter.CodeForbidden, "the provider's answer can't be verified: %w", err)
	}
	if id.Nonce != a.Nonce {
		return nil, saltpeter.Errorf(saltpeter.CodeForbidden, "the provider's answer belongs to another sign-in attempt")
	}
	claims := map[string]any{}
	if err := id.Claims(&claims); err != nil {
		return nil, fmt.Errorf("read claims: %w", bounded.Error(err))
	}
	if claimAt(claims, set.GroupsClaim) == nil || claimAt(claims, set.NameClaim) == nil { // some providers tell them only when asked
		if info, err := p.UserInfo(ctx, cfg.TokenSource(ctx, token)); err == nil && info.Subject == id.Subject {
			complete(claims, set, info.Claims)
		}
		// Keycloak has the roles in the access token alone, unless it is told otherwise.
		access, err := p.Verifier(&oidc.Config{SkipClientIDCheck: true, Now: c.s.cfg.Now}).Verify(ctx, token.AccessToken)
		if err == nil && access.Subject == id.Subject {
			complete(claims, set, access.Claims)
		}
	}
	return claims, nil
}

// complete adds what claims lack, as another answer of the provider has it.
func complete(claims map[string]any, set *saltpeter.OIDC, read func(any) error) {
	more := map[string]any{}
	if read(&more) != nil {
		return
	}
	for _, wanted := range []string{set.GroupsClaim, set.NameClaim} { // which may be a part of one that is there
		if found := claimAt(more, wanted); found != nil && claimAt(claims, wanted) == nil {
			claims[wanted] = found
		}
	}
	for key, value := range more {
		if claims[key] == nil {
			claims[key] = value
		}
	}
}

// claimAt finds a claim by its name, or by a path such as realm_access.roles. Names may hold dots too.
func claimAt(claims map[string]any, name string) any {
	if found := claims[name]; found != nil {
		return found
	}
	for i := range len(name) {
		if name[i] != '.' {
			continue
		}
		if inner, ok := claims[name[:i]].(map[string]any); ok {
			if found := claimAt(inner, name[i+1:]); found != nil {
				return found
			}
		}
	}
	return nil
}

// signOnAs makes a token for a person, and leads the browser on.
func (c *call) signOnAs(set *saltpeter.OIDC, claims map[string]any, next string) error {
	name := userName(claims, set.NameClaim)
	groups := listed(claimAt(claims, set.GroupsClaim))
	role, jobs := grantOf(set.Roles, groups)
	withheld := groupsWithheld(set, claims, name)
	if role == 0 {
		return cmp.Or(withheld, noGroup(set, groups, name))
	}
	secret, now := api.NewSecret(), c.s.cfg.Now()
	c.by.Name, c.by.Origin = name, signOnOrigin+" "+c.r.RemoteAddr
	if err := c.makeRoom(name); err != nil {
		return err
	}
	t := saltpeter.Token{Name: sessionName(name, rand.Text()), Role: role, Groups: jobs, Hash: saltpeter.DigestOf([]byte(secret)), ExpiresMillis: now.Add(signOnLife).UnixMilli()}
	if _, err := c.s.cfg.Node.PutToken(c.r.Context(), c.by, t); err != nil {
		return err
	}
	c.replaceSession(t.Hash)
	setCookie(c.w, c.r, secret, signOnLife)
	most, ofMost := grantOf(set.Roles, slices.Collect(maps.Keys(set.Roles)))
	if withheld != nil && c.s.cfg.ProblemPage != nil && saltpeter.GrantText(most, ofMost) != t.Grant() {
		p := api.NewProblem(withheld)
		p.Status, p.Title = http.StatusOK, "You are signed in, but only with the role "+t.Grant()
		c.s.cfg.ProblemPage(c.w, c.r, p)
		return nil
	}
	http.Redirect(c.w, c.r, next, http.StatusSeeOther)
	return nil
}

// groupsWithheld says that the provider left the groups out because there are too many, as Entra ID does; nil if it didn't.
func groupsWithheld(set *saltpeter.OIDC, claims map[string]any, name string) error {
	elsewhere, _ := claims["_claim_names"].(map[string]any)
	has := set.GroupsClaim == "groups" && fmt.Sprint(claims["hasgroups"]) == "true"
	if claimAt(claims, set.GroupsClaim) != nil || elsewhere[set.GroupsClaim] == nil && !has {
		return nil
	}
	return saltpeter.Errorf(saltpeter.CodeForbidden, "the provider sent no groups of %s: there are too many to list", name).
		WithHint("in Entra ID, either let the token hold only the groups assigned to the application,\nor use app roles, with groups_claim: roles in saltpeter_config")
}

// noGroup says what the provider has told of a person's groups: often they only arrive under other names.
func noGroup(set *saltpeter.OIDC, groups []string, name string) error {
	if len(groups) == 0 {
		return saltpeter.Errorf(saltpeter.CodeForbidden, "no group of %s may use this cluster: the provider sent nothing in the claim %s", name, set.GroupsClaim).
			WithHint("let the provider add the groups to its ID tokens, or name the claim that has them: oidc: {groups_claim: …} in saltpeter_config")
	}
	shown := strings.Join(groups[:min(len(groups), maxShownGroups)], ", ")
	if more := len(groups) - maxShownGroups; more > 0 {
		shown += fmt.Sprintf(" and %d more", more)
	}
	return saltpeter.Errorf(saltpeter.CodeForbidden, "no group of %s may use this cluster; the provider sent these: %s", name, plain.Line(shown, maxShownText)).
		WithHint("an admin maps groups to roles with oidc: {roles: …} in saltpeter_config")
}

// userName makes a name for tokens of what the provider says.
func userName(claims map[string]any, claim string) string {
	for _, key := range []string{claim, "preferred_username", "email", "sub"} {
		text, _ := claimAt(claims, key).(string)
		name := strings.Map(func(r rune) rune {
			if saltpeter.CheckTokenName(string(r)) != nil {
				return '_'
			}
			return r
		}, text)
		if strings.Trim(name, "_") != "" {
			return name[:min(len(name), maxNameOfUser)]
		}
	}
	return "somebody"
}

// listed reads a claim that is a list of texts, or one text.
func listed(claim any) (list []string) {
	switch claim := claim.(type) {
	case string:
		return []string{claim}
	case []any:
		for _, item := range claim {
			if text, ok := item.(string); ok {
				list = append(list, text)
			}
		}
	}
	return list
}

// grantOf gives the highest role of a person's groups, 0 for none. An operator may act on the jobs of all groups that one of them opens.
func grantOf(roles map[string]string, groups []string) (role saltpeter.Role, jobs []string) {
	all := false
	for _, group := range slices.Sorted(maps.Keys(roles)) {
		if group != "*" && !slices.Contains(groups, group) && !slices.Contains(groups, "/"+group) { // as Keycloak writes them
			continue
		}
		r, of, err := saltpeter.ParseGrant(roles[group])
		switch {
		case err != nil || r < role:
			continue
		case r > role:
			role, jobs, all = r, nil, false
		}
		if all = all || len(of) == 0; all {
			jobs = nil
			continue
		}
		jobs = append(jobs, of...)
	}
	slices.Sort(jobs)
	return role, slices.Compact(jobs)
}
