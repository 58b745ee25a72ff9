package config

import (
	"slices"
	"strings"
	"testing"
)

func oidcFile(issuer, roles string) string {
	return "saltpeter_config:\n  oidc: {issuer: '" + issuer + "', client_id: sp, client_secret_env: S, roles: " +
		roles + "}\n"
}

// At some providers, '*' includes anyone on the internet, not only the organization's own users.
func TestOIDCWarnsAboutWildcardAtOpenProvider(t *testing.T) {
	const anybody = "anybody can get an account"
	for _, c := range []struct{ issuer, roles, want string }{
		{"https://accounts.google.com", "{'*': viewer}", "groups_claim: hd"},
		{"https://Accounts.Google.com/", "{sre: admin, '*': 'operator:db'}", "each of them operator:db"},
		{"https://accounts.google.com", "{example.org: viewer}", ""},
		{"https://login.microsoftonline.com/common/v2.0", "{'*': viewer}", "TENANT-ID"},
		{"https://login.microsoftonline.com/consumers/v2.0/", "{'*': admin}", "each of them admin"},
		{"https://login.microsoftonline.com/9188040d-6c67-4c5b-b112-36a304b66dad/v2.0", "{'*': viewer}", anybody},
		{"https://login.microsoftonline.com/0a1b/v2.0", "{'*': viewer}", ""},
		{"https://gitlab.com", "{'*': viewer}", anybody},
		{"https://gitlab.example.com", "{'*': viewer}", ""},
		{"https://notgitlab.com", "{'*': viewer}", ""},
		{"https://acme.eu.auth0.com/", "{'*': viewer}", "sign-up is turned off"},
		{"https://cognito-idp.eu-west-1.amazonaws.com/eu-west-1_x", "{'*': viewer}", anybody},
		{"https://sso.example", "{'*@example.org': viewer}", "this is not a pattern"},
		{"https://sso.example", "{'*': viewer}", ""},
	} {
		r := loadYAML(oidcFile(c.issuer, c.roles))
		if !r.OK() || (c.want == "") != (r.Counts.Warnings == 0) || !strings.Contains(r.String(), c.want) {
			t.Errorf("%s, %s: want the warning %q, got\n%s", c.issuer, c.roles, c.want, r)
		}
		if names := r.Settings.SecretVariables(); !slices.Equal(names, []string{"S"}) {
			t.Errorf("SecretVariables() = %v, want [S], the client secret", names)
		}
	}
}

func TestOIDCWarnsAboutURLWithPath(t *testing.T) {
	for publicURL, want := range map[string]string{
		"https://sp.example":        "",
		"https://sp.example/":       "",
		"https://tools.example/sp/": "write https://tools.example, and",
	} {
		r := loadYAML(oidcFile("https://sso.example', url: '"+publicURL, "{ops: operator}"))
		if !r.OK() || (want == "") != (r.Counts.Warnings == 0) || !strings.Contains(r.String(), want) {
			t.Errorf("%s: want the warning %q, got\n%s", publicURL, want, r)
		}
	}
}
