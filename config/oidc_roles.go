package config

import (
	"net/url"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// readRoles reads the "roles" key of the single sign-on settings. It returns the Saltpeter role for each group of users
// at the identity provider.
func (r *mapReader) readRoles() map[string]string {
	const hint = "write roles: {GROUP: viewer, operator, operator:GROUP-OF-JOBS or admin}; '*' is everybody"
	f, ok := r.lookUpKey("roles")
	if !ok || f.val.kind != kindMap || len(f.val.fields) == 0 {
		r.errorf(r.mapping.pos(), r.keyPath("roles"), hint, "roles is missing or not a mapping: nobody could sign in")
		return nil
	}

	roles := make(map[string]string, len(f.val.fields))
	for _, group := range f.val.fields {
		text, isScalar := group.val.pythonStr() // any scalar as text
		_, _, err := model.ParseRoleSpec(text)  // only to validate it
		if !isScalar || err != nil {
			r.errorf(group.pos(), r.keyPath("roles")+"."+group.name, hint, "this is not a role")
			continue
		}
		roles[group.name] = text
	}
	return roles
}

// warnWildcardRoles warns about risky uses of * in the "roles" setting, which maps single sign-on groups to roles.
// issuer is the URL of the identity provider.
func (r *mapReader) warnWildcardRoles(issuer string) {
	f, ok := r.lookUpKey("roles")
	if !ok || f.val.kind != kindMap {
		return
	}
	issuerURL, err := url.Parse(strings.ToLower(issuer))
	if err != nil {
		return
	}

	for _, group := range f.val.fields {
		path := r.keyPath("roles") + "." + group.name
		role := group.val.text
		switch {
		case group.name == "*":
			// This group means everybody, which is dangerous if anyone can sign up at the provider.
			if hint, isOpen := findOpenSignUpProvider(issuerURL); isOpen {
				r.warnf(group.key.pos(), path, hint,
					"anybody can get an account at %s, and '*' makes each of them %s here", issuerURL.Hostname(), role)
			}
		case strings.Contains(group.name, "*"):
			r.warnf(group.key.pos(), path, "name each group; only '*' by itself means everybody",
				"this is not a pattern: it means a group called %s", group.name)
		}
	}
}

// findOpenSignUpProvider reports whether issuer is an identity provider at which anyone can create an account. If so,
// it also returns advice on restricting access.
func findOpenSignUpProvider(issuer *url.URL) (hint string, found bool) {
	for _, provider := range openSignUpProviders {
		isUnderPath := strings.HasPrefix(issuer.Path+"/", provider.path+"/")
		if isInDomain(issuer.Hostname(), provider.host) && isUnderPath {
			return provider.hint, true
		}
	}
	return "", false
}

// openSignUpProviders lists identity providers at which anyone can create an account. An entry with a path applies only
// to issuer URLs under that path.
var openSignUpProviders = []struct{ host, path, hint string }{
	{"accounts.google.com", "",
		"to allow only your company's accounts, write groups_claim: hd and roles: {YOUR-DOMAIN: viewer}"},
	{"login.microsoftonline.com", "/common", microsoftHint},
	{"login.microsoftonline.com", "/consumers", microsoftHint},
	{"login.microsoftonline.com", "/organizations", microsoftHint},
	// This tenant holds all personal Microsoft accounts.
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

// Advice on restricting access, for the entries of openSignUpProviders.
const (
	microsoftHint = "name your company's own tenant: issuer: https://login.microsoftonline.com/TENANT-ID/v2.0"
	groupsHint    = "give roles to groups of the provider, not to '*'"
	signUpHint    = "give roles to groups, or make sure that sign-up is turned off at the provider"
)
