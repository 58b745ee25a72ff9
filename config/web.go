package config

import (
	"errors"
	"net/url"
	"regexp"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// oidcKeys lists the valid keys of the "oidc" setting, which configures single sign-on with OpenID Connect.
var oidcKeys = []string{
	"issuer", "client_id", "client_secret_file", "client_secret_env", "ca_file", "url", "scopes", "name_claim",
	"groups_claim", "roles",
}

const oidcHint = "write oidc: {issuer: 'https://sso.example', client_id: saltpeter, " +
	"client_secret_file: /etc/saltpeter-oidc, roles: {ops: operator}}"

// clientIDPattern matches an OpenID Connect client ID: up to 256 characters, without spaces or ASCII control
// characters.
var clientIDPattern = regexp.MustCompile(`^[^\x00-\x20\x7f]{1,256}$`)

// readWebSettings reads the settings for the web UI: its name and address, the TLS certificate and single sign-on.
func (r settingsReader) readWebSettings() {
	const maxClusterNameBytes = 64
	r.settings.ClusterName = r.readString("cluster_name", "")
	if f, ok := r.lookUpKey("cluster_name"); ok && len(r.settings.ClusterName) > maxClusterNameBytes {
		r.reportError(f, "at most 64 bytes", "is too long")
	}
	r.readPublicURL()
	r.readTLSFiles()
	if f, ok := r.lookUpKey("trust_network"); ok && f.val.kind != kindBool { // see Settings.TrustsNetwork
		r.reportError(f, "write true or false, without quotes", "is neither true nor false")
	}
	r.readOIDC()
}

// readPublicURL reads the address for links. An invalid one is only a warning, because older files may have this key.
func (r settingsReader) readPublicURL() {
	f, ok := r.lookUpKey("public_url")
	if !ok {
		return
	}
	address := strings.TrimRight(strings.TrimSpace(f.val.text), "/")
	if err := checkWebURL(address); err != nil {
		r.warnIgnored(f, "for example, https://saltpeter.example.org", "is ignored: %v", err)
		return
	}
	r.settings.PublicURL = strings.TrimSuffix(address, "/ui") // as copied from a browser
	r.warnIfURLHasPath("public_url", r.settings.PublicURL)
}

// readTLSFiles reads the paths of the API's TLS certificate and private key. Both must be set, or neither.
func (r settingsReader) readTLSFiles() {
	s := r.settings
	s.APITLSCert = r.readAbsolutePath("api_tls_cert")
	s.APITLSKey = r.readAbsolutePath("api_tls_key")

	switch {
	case s.APITLSCert != "" && s.APITLSKey == "":
		f, _ := r.lookUpKey("api_tls_cert")
		r.reportError(f, "write both or neither", "api_tls_key is missing")
	case s.APITLSKey != "" && s.APITLSCert == "":
		f, _ := r.lookUpKey("api_tls_key")
		r.reportError(f, "write both or neither", "api_tls_cert is missing")
	}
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
	sub.secret = true // problems must not quote these lines, which may contain a secret
	oidc := &model.OIDC{
		Issuer: sub.readRequiredWebURL("issuer"),
		URL:    sub.readWebURL("url"),
		ClientID: sub.readRequiredMatchingString("client_id", clientIDPattern,
			"write the id that the provider gave this client"),
		SecretFile:  sub.readAbsolutePath("client_secret_file"),
		CAFile:      sub.readAbsolutePath("ca_file"),
		Scopes:      sub.readStrings("scopes", allowScalar),
		NameClaim:   sub.readString("name_claim", "email"),
		GroupsClaim: sub.readString("groups_claim", "groups"),
		Roles:       sub.readRoles(),
	}
	if _, ok := sub.lookUpKey("client_secret_env"); ok {
		oidc.SecretEnv = sub.readRequiredMatchingString("client_secret_env", variableNamePattern,
			"write the name of an environment variable on the nodes")
	}

	if oidc.SecretFile != "" && oidc.SecretEnv != "" {
		sub.errorf(f.pos(), sub.path, "leave one out", "client_secret_file and client_secret_env are both set")
	}
	sub.warnWildcardRoles(oidc.Issuer)
	sub.warnIfURLHasPath("url", oidc.URL)
	sub.rejectUnknownKeys("oidc", oidcKeys)
	r.settings.OIDC = oidc
}

// warnIfURLHasPath warns if the public URL of the web UI has a path, because the UI works only at the root of a host.
func (r *mapReader) warnIfURLHasPath(key, publicURL string) {
	u, err := url.Parse(publicURL)
	if err != nil || strings.Trim(u.Path, "/") == "" {
		return
	}
	f, _ := r.lookUpKey(key)
	r.warn(f, "write "+u.Scheme+"://"+u.Host+", and give Saltpeter a host name of its own",
		"the web pages don't work under a path, such as %s", u.Path)
}

// webURLHint is the hint shown when a URL setting is missing or invalid.
const webURLHint = "for example, https://sso.example"

// readRequiredWebURL is like readWebURL, but reports an error if the key is absent.
func (r *mapReader) readRequiredWebURL(key string) string {
	r.requireKey(key, webURLHint)
	return r.readWebURL(key)
}

// readWebURL reads an HTTP or HTTPS URL. The URL must not have credentials, a query or a fragment, because those could
// contain secrets.
func (r *mapReader) readWebURL(key string) string {
	f, ok := r.lookUpKey(key)
	if !ok {
		return ""
	}
	text := r.readString(key, "")
	if err := checkWebURL(text); err != nil {
		r.reportError(f, webURLHint, "%v", err)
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

// isInDomain reports whether host is domain itself or one of its subdomains.
func isInDomain(host, domain string) bool {
	return host == domain || strings.HasSuffix(host, "."+domain)
}
