package config

import (
	"errors"
	"net/url"
	"regexp"
	"strings"

	"github.com/syscollective/saltpeter"
)

// oidcKeys lists the valid keys of the oidc setting.
var oidcKeys = []string{
	"issuer", "client_id", "client_secret_file", "client_secret_env", "ca_file", "url", "scopes", "name_claim",
	"groups_claim", "roles",
}

const oidcHint = "write oidc: {issuer: 'https://sso.example', client_id: saltpeter, " +
	"client_secret_file: /etc/saltpeter-oidc, roles: {ops: operator}}"

var clientIDPattern = regexp.MustCompile(`^[^\x00-\x20\x7f]{1,256}$`)

// readWebSettings reads the settings for the web UI: the cluster name, the TLS certificate and single sign-on.
func (r settingsReader) readWebSettings() {
	s := r.settings
	s.ClusterName = r.readString("cluster_name", "")
	if f, ok := r.lookUpKey("cluster_name"); ok && len(s.ClusterName) > 64 {
		r.reportError(f, "at most 64 bytes", "is too long")
	}
	s.APITLSCert, s.APITLSKey = r.readAbsolutePath("api_tls_cert"), r.readAbsolutePath("api_tls_key")
	if (s.APITLSCert == "") != (s.APITLSKey == "") {
		present := "api_tls_cert"
		missing := "api_tls_key"
		if s.APITLSCert == "" {
			present, missing = missing, present
		}
		if f, ok := r.lookUpKey(present); ok {
			r.reportError(f, "write both or neither", "%s is missing", missing)
		}
	}
	r.readOIDC()
}

// readOIDC reads the settings for single sign-on with OpenID Connect.
func (r settingsReader) readOIDC() {
	f, ok := r.lookUpKey("oidc")
	if !ok {
		return
	}
	if f.val.kind != kindMap {
		r.reportError(f, oidcHint, "is %s, expected a mapping with issuer, client_id and roles", f.val.kind)
		return
	}
	sub := r.nestedMapReader(f, oidcKeys)
	sub.secret = true
	out := &saltpeter.OIDC{
		Issuer: sub.readWebURL("issuer", true),
		URL:    sub.readWebURL("url", false),
		ClientID: sub.readRequiredMatchingString("client_id", clientIDPattern,
			"write the id that the provider gave this client"),
		SecretFile:  sub.readAbsolutePath("client_secret_file"),
		CAFile:      sub.readAbsolutePath("ca_file"),
		Scopes:      sub.readStrings("scopes", true),
		NameClaim:   sub.readString("name_claim", "email"),
		GroupsClaim: sub.readString("groups_claim", "groups"),
		Roles:       sub.readRoles(),
	}
	if _, ok := sub.lookUpKey("client_secret_env"); ok {
		out.SecretEnv = sub.readRequiredMatchingString("client_secret_env", variableNamePattern,
			"write the name of an environment variable on the nodes")
	}
	if out.SecretFile != "" && out.SecretEnv != "" {
		sub.errorf(f.pos(), sub.path, "leave one out", "client_secret_file and client_secret_env are both set")
	}
	sub.warnWildcardRoles(out.Issuer)
	if publicURL, err := url.Parse(out.URL); err == nil && strings.Trim(publicURL.Path, "/") != "" {
		f, _ := sub.lookUpKey("url")
		sub.warn(f, "write "+publicURL.Scheme+"://"+publicURL.Host+", and give Saltpeter a host name of its own",
			"the web pages don't work under a path, such as %s", publicURL.Path)
	}
	sub.rejectUnknownKeys("oidc", oidcKeys)
	r.settings.OIDC = out
}

// readRoles reads the mapping from the identity provider's groups to Saltpeter roles.
func (r *mapReader) readRoles() map[string]string {
	const hint = "write roles: {GROUP: viewer, operator, operator:GROUP-OF-JOBS or admin}; '*' is everybody"
	f, ok := r.lookUpKey("roles")
	if !ok || f.val.kind != kindMap || len(f.val.fields) == 0 {
		r.errorf(r.mapping.pos(), r.keyPath("roles"), hint, "roles is missing or not a mapping: nobody could sign in")
		return nil
	}
	out := make(map[string]string, len(f.val.fields))
	for _, role := range f.val.fields {
		text, ok := role.val.pythonStr()
		if _, _, err := saltpeter.ParseRoleSpec(text); !ok || err != nil {
			r.errorf(role.pos(), r.keyPath("roles")+"."+role.name, hint, "this is not a role")
			continue
		}
		out[role.name] = text
	}
	return out
}

// openSignUpProviders lists identity providers at which anyone can create an account. An entry with a path applies only
// to issuer URLs under that path.
var openSignUpProviders = []struct{ host, path, hint string }{
	{"accounts.google.com", "",
		"to allow only your company's accounts, write groups_claim: hd and roles: {YOUR-DOMAIN: viewer}"},
	{"login.microsoftonline.com", "/common", microsoftHint},
	{"login.microsoftonline.com", "/consumers", microsoftHint},
	{"login.microsoftonline.com", "/organizations", microsoftHint},
	// the tenant of personal accounts
	{"login.microsoftonline.com", "/9188040d-6c67-4c5b-b112-36a304b66dad", microsoftHint},
	{"login.live.com", "", microsoftHint},
	{"gitlab.com", "", groupsHint},
	{"github.com", "", groupsHint},
	{"codeberg.org", "", groupsHint},
	{"gitea.com", "", groupsHint},
	{"appleid.apple.com", "", groupsHint},
	{"facebook.com", "", groupsHint},
	{"linkedin.com", "", groupsHint},
	{"login.yahoo.com", "", groupsHint},
	{"slack.com", "", groupsHint},
	{"login.salesforce.com", "", groupsHint},
	{"id.twitch.tv", "", groupsHint},
	{"discord.com", "", groupsHint},
	// These providers have a separate tenant per customer, but allow self-service sign-up unless it is disabled.
	{"auth0.com", "", signUpHint},
	{"amazonaws.com", "", signUpHint},
	{"securetoken.google.com", "", signUpHint},
	{"zitadel.cloud", "", signUpHint},
	{"clerk.accounts.dev", "", signUpHint},
}

const (
	microsoftHint = "name your company's own tenant: issuer: https://login.microsoftonline.com/TENANT-ID/v2.0"
	groupsHint    = "give roles to groups of the provider, not to '*'"
	signUpHint    = "give roles to groups, or make sure that sign-up is turned off at the provider"
)

// warnWildcardRoles warns about two risky uses of * in the mapping from single sign-on groups to roles:
//   - The group '*', which means everybody, is used with an identity provider at which anyone can sign up.
//   - A longer group name contains *. It looks like a pattern, but is matched literally.
func (r *mapReader) warnWildcardRoles(issuer string) {
	f, ok := r.lookUpKey("roles")
	if !ok || f.val.kind != kindMap {
		return
	}
	u, err := url.Parse(strings.ToLower(issuer))
	if err != nil {
		return
	}
	for _, role := range f.val.fields {
		path := r.keyPath("roles") + "." + role.name
		text := role.val.text
		if role.name != "*" {
			if strings.Contains(role.name, "*") {
				r.warnf(role.key.pos(), path, "name each group; only '*' by itself means everybody",
					"this is not a pattern: it means a group called %s", role.name)
			}
			continue
		}
		for _, provider := range openSignUpProviders {
			hostMatches := u.Hostname() == provider.host || strings.HasSuffix(u.Hostname(), "."+provider.host)
			if hostMatches && strings.HasPrefix(u.Path+"/", provider.path+"/") {
				r.warnf(role.key.pos(), path, provider.hint,
					"anybody can get an account at %s, and '*' makes each of them %s here", u.Hostname(), text)
				break
			}
		}
	}
}

// readWebURL reads an HTTP or HTTPS URL. It must not have credentials, a query or a fragment, which could contain
// secrets.
func (r *mapReader) readWebURL(key string, required bool) string {
	const hint = "for example, https://sso.example"
	f, ok := r.lookUpKey(key)
	if !ok {
		if required {
			r.errorf(r.mapping.pos(), r.keyPath(key), hint, "%s is missing", key)
		}
		return ""
	}
	text := r.readString(key, "")
	if err := checkWebURL(text); err != nil {
		r.reportError(f, hint, "%v", err)
		return ""
	}
	return text
}

func checkWebURL(text string) error {
	u, err := url.Parse(text)
	switch {
	case err != nil || !isHTTPURL(u):
		return errors.New("not an address")
	case u.User != nil || u.RawQuery != "" || u.Fragment != "":
		return errors.New("the address can't contain a user, password, ? or #")
	}
	return nil
}

// isHTTPURL reports whether u is an http or https URL with a host.
func isHTTPURL(u *url.URL) bool {
	return u.Host != "" && (u.Scheme == "http" || u.Scheme == "https")
}
