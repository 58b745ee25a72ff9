package config

import (
	"strings"

	"github.com/syscollective/saltpeter"
)

// searchAccessKeys are what elasticsearch_access and opensearch_access may hold.
var searchAccessKeys = []string{"user", "password_file", "password_env", "api_key_file", "api_key_env", "ca_file", "insecure"}

const searchAccessHint = "for example, {user: saltpeter, password_file: /etc/saltpeter-search}"

// searchAccess reads how the nodes are let into a search server.
func (r settingsReader) searchAccess(key, servers string) (out saltpeter.SearchAccess) {
	f, ok := r.get(key)
	if !ok {
		return out
	}
	if f.val.kind != kindMap {
		r.errorf(f.val.at().hidden(), r.inner(key), searchAccessHint, "is %s, expected a mapping", f.val.kind) // it may be the secret itself
		return out
	}
	in := r.within(f, searchAccessKeys)
	in.secret = true
	out = in.access("api_key", "write a user of the search server")
	in.oneSecret(f, &out, "api_key")
	if strings.Contains(servers, "http://") {
		in.warnf(f.key.at(), in.path, "write https://", "the secret is sent over the network unencrypted")
	}
	in.unknownOf(key, searchAccessKeys)
	return out
}

// access reads how the nodes are let in somewhere: by a user with a password, or by a key, whose name is given.
func (r *reader) access(key, userHint string) saltpeter.SearchAccess {
	out := saltpeter.SearchAccess{
		PasswordFile: r.absolute("password_file"), APIKeyFile: r.absolute(key + "_file"), CAFile: r.absolute("ca_file"), Insecure: r.flag("insecure", false),
		PasswordEnv: r.optional("password_env", variableName, variableHint), APIKeyEnv: r.optional(key+"_env", variableName, variableHint),
		User: r.optional("user", userForm, userHint),
	}
	for _, key := range []string{"password_file", key + "_file"} {
		if s, ok := r.get(key); ok {
			r.readable(s, r.text(key, ""))
		}
	}
	if f, ok := r.get("insecure"); ok && out.Insecure {
		r.warn(f, "write ca_file: /path to the CA certificate", "anyone on the network path can impersonate the server and get the secret")
	}
	return out
}

// written counts the texts that are there.
func written(texts ...string) (n int) {
	for _, text := range texts {
		if text != "" {
			n++
		}
	}
	return n
}

// oneSecret wants a user with one password, or one key, or nothing of that.
func (r *reader) oneSecret(f field, a *saltpeter.SearchAccess, key string) {
	password := a.PasswordFile != "" || a.PasswordEnv != ""
	if written(a.PasswordFile, a.PasswordEnv, a.APIKeyFile, a.APIKeyEnv) > 1 || password != (a.User != "") {
		r.errorf(f.key.at(), r.path, "for example, user: saltpeter, password_file: /etc/saltpeter-secret",
			"needs a user with password_file or password_env, or else %[1]s_file or %[1]s_env", key)
	}
}
