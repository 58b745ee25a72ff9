package config

import (
	"strings"

	"github.com/syscollective/saltpeter"
)

// searchAccessKeys lists the valid keys of elasticsearch_access and opensearch_access.
var searchAccessKeys = []string{
	"user", "password_file", "password_env", "api_key_file", "api_key_env", "ca_file", "insecure",
}

const searchAccessHint = "for example, {user: saltpeter, password_file: /etc/saltpeter-search}"

// readSearchCredentials reads the credentials and TLS options for an Elasticsearch or OpenSearch server from the
// mapping under key. The servers argument holds the server's comma-separated URLs, and is used to warn about
// unencrypted HTTP.
func (r settingsReader) readSearchCredentials(key, servers string) (out saltpeter.SearchAccess) {
	f, ok := r.lookUpKey(key)
	if !ok {
		return out
	}
	if f.val.kind != kindMap {
		// Don't show the value, which may be the secret itself.
		r.errorf(f.val.pos().redacted(), r.keyPath(key), searchAccessHint, "is %s, expected a mapping", f.val.kind)
		return out
	}
	sub := r.nestedMapReader(f, searchAccessKeys)
	sub.secret = true
	out = sub.readCredentials("api_key", "write a user of the search server")
	sub.checkCredentials(f, &out, "api_key")
	if strings.Contains(servers, "http://") {
		sub.warnf(f.key.pos(), sub.path, "write https://", "the secret is sent over the network unencrypted")
	}
	sub.rejectUnknownKeys(key, searchAccessKeys)
	return out
}

// readCredentials reads the TLS options and credentials for an external service. The credentials are either a user and
// password, or a token. The token is read from the keys tokenPrefix+"_file" and tokenPrefix+"_env".
func (r *mapReader) readCredentials(tokenPrefix, userHint string) saltpeter.SearchAccess {
	out := saltpeter.SearchAccess{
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
	if f, ok := r.lookUpKey("insecure"); ok && out.Insecure {
		r.warn(f, "write ca_file: /path to the CA certificate",
			"anyone on the network path can impersonate the server and get the secret")
	}
	return out
}

// checkCredentials reports an error unless the credentials are one of these: a user with exactly one password source,
// exactly one token source, or nothing.
func (r *mapReader) checkCredentials(f yamlField, access *saltpeter.SearchAccess, tokenPrefix string) {
	sources := countNonEmpty(access.PasswordFile, access.PasswordEnv, access.APIKeyFile, access.APIKeyEnv)
	hasUser := access.User != ""
	hasPassword := access.PasswordFile != "" || access.PasswordEnv != ""
	if sources > 1 || hasUser != hasPassword {
		r.errorf(f.key.pos(), r.path, "for example, user: saltpeter, password_file: /etc/saltpeter-secret",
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
