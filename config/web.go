package config

import (
	"errors"
	"net/url"
	"regexp"
	"strings"

	"github.com/syscollective/saltpeter"
)

// oidcKeys are what oidc may hold.
var oidcKeys = []string{"issuer", "client_id", "client_secret_file", "client_secret_env", "ca_file", "url", "scopes", "name_claim", "groups_claim", "roles"}

const oidcHint = "write oidc: {issuer: 'https://sso.example', client_id: saltpeter, client_secret_file: /etc/saltpeter-oidc, roles: {ops: operator}}"

var clientForm = regexp.MustCompile(`^[^\x00-\x20\x7f]{1,256}$`)

// web reads what the web UI and its port are set to.
func (r settingsReader) web() {
	s := r.s
	s.ClusterName = r.text("cluster_name", "")
	if f, ok := r.get("cluster_name"); ok && len(s.ClusterName) > 64 {
		r.fail(f, "at most 64 bytes", "is too long")
	}
	s.APITLSCert, s.APITLSKey = r.absolute("api_tls_cert"), r.absolute("api_tls_key")
	if (s.APITLSCert == "") != (s.APITLSKey == "") {
		given, missing := "api_tls_cert", "api_tls_key"
		if s.APITLSCert == "" {
			given, missing = missing, given
		}
		if f, ok := r.get(given); ok {
			r.fail(f, "write both or neither", "%s is missing", missing)
		}
	}
	r.oidc()
}

// oidc reads how people sign in with the accounts of their company.
func (r settingsReader) oidc() {
	f, ok := r.get("oidc")
	if !ok {
		return
	}
	if f.val.kind != kindMap {
		r.fail(f, oidcHint, "is %s, expected a mapping with issuer, client_id and roles", f.val.kind)
		return
	}
	in := r.within(f, oidcKeys)
	in.secret = true
	out := &saltpeter.OIDC{
		Issuer: in.webURL("issuer", true), URL: in.webURL("url", false), ClientID: in.matching("client_id", clientForm, "write the id that the provider gave this client"),
		SecretFile: in.absolute("client_secret_file"), CAFile: in.absolute("ca_file"), Scopes: in.texts("scopes", true),
		NameClaim: in.text("name_claim", "email"), GroupsClaim: in.text("groups_claim", "groups"), Roles: in.roles(),
	}
	if _, ok := in.get("client_secret_env"); ok {
		out.SecretEnv = in.matching("client_secret_env", variableName, "write the name of an environment variable on the nodes")
	}
	if out.SecretFile != "" && out.SecretEnv != "" {
		in.errorf(f.at(), in.path, "leave one out", "client_secret_file and client_secret_env are both set")
	}
	in.everybody(out.Issuer)
	if at, err := url.Parse(out.URL); err == nil && strings.Trim(at.Path, "/") != "" {
		f, _ := in.get("url")
		in.warn(f, "write "+at.Scheme+"://"+at.Host+", and give Saltpeter a host name of its own", "the web pages don't work under a path, such as %s", at.Path)
	}
	in.unknownOf("oidc", oidcKeys)
	r.s.OIDC = out
}

// roles reads which groups of the provider get which role.
func (r *reader) roles() map[string]string {
	const hint = "write roles: {GROUP: viewer, operator, operator:GROUP-OF-JOBS or admin}; '*' is everybody"
	f, ok := r.get("roles")
	if !ok || f.val.kind != kindMap || len(f.val.fields) == 0 {
		r.errorf(r.m.at(), r.inner("roles"), hint, "roles is missing or not a mapping: nobody could sign in")
		return nil
	}
	out := make(map[string]string, len(f.val.fields))
	for _, role := range f.val.fields {
		text, ok := role.val.asText()
		if _, _, err := saltpeter.ParseGrant(text); !ok || err != nil {
			r.errorf(role.at(), r.inner("roles")+"."+role.name, hint, "this is not a role")
			continue
		}
		out[role.name] = text
	}
	return out
}

// openProviders are providers at which anybody can get an account, by their hosts. Where a path is named, that is so only below it.
var openProviders = []struct{ host, path, hint string }{
	{"accounts.google.com", "", "to allow only your company's accounts, write groups_claim: hd and roles: {YOUR-DOMAIN: viewer}"},
	{"login.microsoftonline.com", "/common", microsoftHint},
	{"login.microsoftonline.com", "/consumers", microsoftHint},
	{"login.microsoftonline.com", "/organizations", microsoftHint},
	{"login.microsoftonline.com", "/9188040d-6c67-4c5b-b112-36a304b66dad", microsoftHint}, // personal accounts
	{"login.live.com", "", microsoftHint},
	{"gitlab.com", "", groupsHint}, {"github.com", "", groupsHint}, {"codeberg.org", "", groupsHint}, {"gitea.com", "", groupsHint},
	{"appleid.apple.com", "", groupsHint}, {"facebook.com", "", groupsHint}, {"linkedin.com", "", groupsHint}, {"login.yahoo.com", "", groupsHint},
	{"slack.com", "", groupsHint}, {"login.salesforce.com", "", groupsHint}, {"id.twitch.tv", "", groupsHint}, {"discord.com", "", groupsHint},
	// Each company has its own of these, but people may sign up by themselves unless that was turned off.
	{"auth0.com", "", signUpHint}, {"amazonaws.com", "", signUpHint}, {"securetoken.google.com", "", signUpHint},
	{"zitadel.cloud", "", signUpHint}, {"clerk.accounts.dev", "", signUpHint},
}

const (
	microsoftHint = "name your company's own tenant: issuer: https://login.microsoftonline.com/TENANT-ID/v2.0"
	groupsHint    = "give roles to groups of the provider, not to '*'"
	signUpHint    = "give roles to groups, or make sure that sign-up is turned off at the provider"
)

// everybody warns of '*' where that is anybody on the internet, and of wildcards that aren't any.
func (r *reader) everybody(issuer string) {
	f, ok := r.get("roles")
	if !ok || f.val.kind != kindMap {
		return
	}
	u, err := url.Parse(strings.ToLower(issuer))
	if err != nil {
		return
	}
	for _, role := range f.val.fields {
		path, text := r.inner("roles")+"."+role.name, role.val.text
		if role.name != "*" {
			if strings.Contains(role.name, "*") {
				r.warnf(role.key.at(), path, "name each group; only '*' by itself means everybody", "this is not a pattern: it means a group called %s", role.name)
			}
			continue
		}
		for _, p := range openProviders {
			if (u.Hostname() == p.host || strings.HasSuffix(u.Hostname(), "."+p.host)) && strings.HasPrefix(u.Path+"/", p.path+"/") {
				r.warnf(role.key.at(), path, p.hint, "anybody can get an account at %s, and '*' makes each of them %s here", u.Hostname(), text)
				break
			}
		}
	}
}

// webURL reads an address without anything secret in it.
func (r *reader) webURL(key string, needed bool) string {
	const hint = "for example, https://sso.example"
	f, ok := r.get(key)
	if !ok {
		if needed {
			r.errorf(r.m.at(), r.inner(key), hint, "%s is missing", key)
		}
		return ""
	}
	text := r.text(key, "")
	if err := checkWebURL(text); err != nil {
		r.fail(f, hint, "%v", err)
		return ""
	}
	return text
}

func checkWebURL(text string) error {
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
		return errors.New("not an address")
	case u.User != nil || u.RawQuery != "" || u.Fragment != "":
		return errors.New("the address can't contain a user, password, ? or #")
	}
	return nil
}
