package config

import (
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// searchAccessKeys lists the valid keys of elasticsearch_access and opensearch_access.
var searchAccessKeys = []string{
	"user", "password_file", "password_env", "api_key_file", "api_key_env", "ca_file", "insecure",
}

const searchAccessHint = "for example, {user: saltpeter, password_file: /etc/saltpeter-search}"

// readSearchCredentials reads the login and TLS options for Elasticsearch or OpenSearch from the given configuration
// key. serverURLs is a comma-separated list. If any of the URLs uses http://, it warns that the secret is sent
// unencrypted.
func (r settingsReader) readSearchCredentials(key, serverURLs string) (access model.DestinationAuth) {
	f, ok := r.lookUpKey(key)
	if !ok {
		return access
	}
	if f.val.kind != kindMap {
		// Don't show the value, which may be the secret itself.
		r.errorf(f.val.pos().redacted(), r.keyPath(key), searchAccessHint, "is %s, expected a mapping", f.val.kind)
		return access
	}

	sub := r.nestedMapReader(f, searchAccessKeys)
	sub.secret = true // problems must not quote the source line
	access = sub.readCredentials("api_key", "write a user of the search server")
	sub.checkCredentials(f, &access, "api_key")
	if strings.Contains(serverURLs, "http://") {
		const hint = "write https://"
		sub.warnf(f.key.pos(), sub.path, hint, "the secret is sent over the network unencrypted")
	}
	sub.rejectUnknownKeys(key, searchAccessKeys)
	return access
}

// readCredentials reads the login and TLS options for an external service, such as a search server or a webhook. The
// login is either a user and password, or a token. tokenPrefix names the token's keys: for "api_key", they are
// api_key_file and api_key_env. userHint is shown if the user name is invalid.
func (r *mapReader) readCredentials(tokenPrefix, userHint string) model.DestinationAuth {
	access := model.DestinationAuth{
		PasswordFile: r.readAbsolutePath("password_file"),
		APIKeyFile:   r.readAbsolutePath(tokenPrefix + "_file"),
		CAFile:       r.readAbsolutePath("ca_file"),
		Insecure:     r.readBool("insecure", false),
		PasswordEnv:  r.readOptionalMatchingString("password_env", variableNamePattern, variableHint),
		APIKeyEnv:    r.readOptionalMatchingString(tokenPrefix+"_env", variableNamePattern, variableHint),
		User:         r.readOptionalMatchingString("user", userPattern, userHint),
	}

	for _, key := range []string{"password_file", tokenPrefix + "_file"} {
		if fileField, ok := r.lookUpKey(key); ok {
			r.warnIfWorldReadable(fileField, r.readString(key, ""))
		}
	}
	if f, ok := r.lookUpKey("insecure"); ok && access.Insecure {
		const hint = "write ca_file: /path to the CA certificate"
		r.warn(f, hint, "anyone on the network path can impersonate the server and get the secret")
	}
	return access
}

// checkCredentials reports an error at f if the credentials are incomplete or ambiguous. Credentials are optional. If
// present, they must be either a user and a password, or a token. The password or token must have exactly one source.
func (r *mapReader) checkCredentials(f yamlField, access *model.DestinationAuth, tokenPrefix string) {
	sources := countNonEmpty(access.PasswordFile, access.PasswordEnv, access.APIKeyFile, access.APIKeyEnv)
	hasUser := access.User != ""
	hasPassword := access.PasswordFile != "" || access.PasswordEnv != ""
	if sources > 1 || hasUser != hasPassword {
		const hint = "for example, user: saltpeter, password_file: /etc/saltpeter-secret"
		r.errorf(f.key.pos(), r.path, hint,
			"needs a user with password_file or password_env, or else %[1]s_file or %[1]s_env", tokenPrefix)
	}
}

func countNonEmpty(texts ...string) (n int) {
	for _, text := range texts {
		if text != "" {
			n++
		}
	}
	return n
}
