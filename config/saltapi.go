package config

import (
	"errors"
	"net/url"
	"regexp"

	"github.com/syscollective/saltpeter/internal/model"
)

// maxEndpoints limits the number of salt-api servers, because every node checks the health of each one every few
// seconds.
const maxEndpoints = 32

// saltAPIKeys lists the valid keys of a salt_api entry.
var saltAPIKeys = []string{"url", "eauth", "user", "password_file", "password_env", "ca_file", "insecure"}

const saltAPIHint = "write salt_api: [{url: 'https://salt:8000', eauth: sharedsecret, user: saltpeter, " +
	"password_file: /etc/saltpeter-salt-api}]"

// userPattern matches a user name: up to 256 characters, without spaces or ASCII control characters.
var userPattern = regexp.MustCompile(`^[^\x00-\x20\x7f]{1,256}$`)

// readSaltAPI reads the "salt_api" setting, a list of endpoints of Salt's HTTP API. Nodes use them to reach Salt
// masters on other hosts.
func (r settingsReader) readSaltAPI() {
	f, ok := r.lookUpKey("salt_api")
	if !ok {
		return
	}
	if f.val.kind != kindList {
		r.reportError(f, saltAPIHint, "is %s, expected a list of endpoints", f.val.kind)
		return
	}
	if len(f.val.list) > maxEndpoints {
		r.reportError(f, "", "has %d endpoints (allowed: up to %d)", len(f.val.list), maxEndpoints)
		return
	}

	seen := make(map[string]bool)
	for i, v := range f.val.list {
		item := f.listItem(i, v)
		if v.kind != kindMap {
			r.reportError(item, saltAPIHint, "is %s, expected a mapping with url, eauth, user and password_file",
				v.kind)
			continue
		}
		endpoint := r.readSaltAPIEndpoint(item)
		if endpoint.URL != "" && seen[endpoint.URL] {
			r.reportError(item, "leave one out", "the endpoint %s appears twice", endpoint.URL)
		}
		seen[endpoint.URL] = true
		r.settings.SaltAPI = append(r.settings.SaltAPI, endpoint)
	}
}

// readSaltAPIEndpoint reads the URL, login and TLS options of one salt-api server.
func (r settingsReader) readSaltAPIEndpoint(item yamlField) model.SaltAPI {
	sub := r.nestedMapReader(item, saltAPIKeys)
	sub.secret = true // problems must not quote these lines, which may contain a password
	endpoint := model.SaltAPI{
		EAuth: sub.readRequiredMatchingString("eauth", variableNamePattern,
			"write the module of external_auth: sharedsecret, pam, ldap, file, ..."),
		User:         sub.readRequiredMatchingString("user", userPattern, "write a user of external_auth"),
		URL:          sub.readEndpointURL(),
		PasswordFile: sub.readAbsolutePath("password_file"),
		CAFile:       sub.readAbsolutePath("ca_file"),
		Insecure:     sub.readBool("insecure", false),
	}
	endpoint.PasswordEnv = sub.readOptionalMatchingString("password_env", variableNamePattern,
		variableHint+", such as SALT_API_PASSWORD")

	hasOnePasswordSource := countNonEmpty(endpoint.PasswordFile, endpoint.PasswordEnv) == 1
	if f, ok := sub.mapping.field("password"); ok {
		sub.used = append(sub.used, "password") // don't report it again as an unknown key
		// Don't put the password into the message, because others can read it.
		sub.errorf(f.key.pos(), sub.keyPath("password"), "write password_file: /path or password_env: NAME",
			"a password can't be written here: every node stores and shows the configuration")
	} else if !hasOnePasswordSource {
		sub.errorf(item.pos(), sub.path, "write one of password_file: /path and password_env: NAME",
			"needs password_file or password_env")
	}

	if endpoint.Insecure && endpoint.CAFile != "" {
		f, _ := sub.lookUpKey("insecure")
		sub.reportError(f, "leave out insecure or ca_file",
			"insecure accepts any certificate, so ca_file has no effect")
	}

	sub.warnInsecureEndpoint(&endpoint)
	sub.rejectUnknownKeys("salt_api", saltAPIKeys)
	return endpoint
}

func (r *mapReader) readEndpointURL() string {
	const hint = "for example, https://salt.example:8000"
	f, ok := r.requireKey("url", hint)
	if !ok {
		return ""
	}
	text := r.readString("url", "")
	if err := checkEndpointURL(text); err != nil {
		r.reportError(f, hint, "%v", err)
		return ""
	}
	return text
}

// checkEndpointURL validates the URL of a salt-api. The error does not include the URL, which may contain a password.
func checkEndpointURL(text string) error {
	u, err := url.Parse(text)
	switch {
	case err != nil || !isHTTPURL(u):
		return errors.New("not the address of a salt-api")
	case u.User != nil:
		return errors.New("the address can't contain a user or password: every node shows it")
	case u.RawQuery != "" || u.Fragment != "":
		return errors.New("the address can't contain ? or #")
	}
	return nil
}
