package config

import (
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"

	"github.com/syscollective/saltpeter"
)

// maxEndpoints bounds salt_api: each is asked how it is every few seconds, by every node.
const maxEndpoints = 32

// saltAPIKeys are what an entry of salt_api may hold.
var saltAPIKeys = []string{"url", "eauth", "user", "password_file", "password_env", "ca_file", "insecure"}

const saltAPIHint = "write salt_api: [{url: 'https://salt:8000', eauth: sharedsecret, user: saltpeter, password_file: /etc/saltpeter-salt-api}]"

// saltAPI reads the endpoints of Salt masters on which no node stands.
func (r settingsReader) saltAPI() {
	f, ok := r.get("salt_api")
	if !ok {
		return
	}
	if f.val.kind != kindList {
		r.fail(f, saltAPIHint, "is %s, expected a list of endpoints", f.val.kind)
		return
	}
	if len(f.val.list) > maxEndpoints {
		r.fail(f, "", "has %d endpoints (allowed: up to %d)", len(f.val.list), maxEndpoints)
		return
	}
	seen := make(map[string]bool)
	for i, v := range f.val.list {
		e := field{fmt.Sprintf("salt_api[%d]", i), f.key, v}
		if v.kind != kindMap {
			r.fail(e, saltAPIHint, "is %s, expected a mapping with url, eauth, user and password_file", v.kind)
			continue
		}
		endpoint := r.endpoint(e)
		if endpoint.URL != "" && seen[endpoint.URL] {
			r.fail(e, "leave one out", "the endpoint %s appears twice", endpoint.URL)
		}
		seen[endpoint.URL] = true
		r.s.SaltAPI = append(r.s.SaltAPI, endpoint)
	}
}

// endpoint reads one entry.
func (r settingsReader) endpoint(e field) saltpeter.SaltAPI {
	in := r.within(e, saltAPIKeys)
	in.secret = true
	out := saltpeter.SaltAPI{
		EAuth: in.matching("eauth", variableName, "write the module of external_auth: sharedsecret, pam, ldap, file, ..."),
		User:  in.matching("user", userForm, "write a user of external_auth"),
		URL:   in.endpointURL(), PasswordFile: in.absolute("password_file"), CAFile: in.absolute("ca_file"),
		Insecure: in.flag("insecure", false),
	}
	out.PasswordEnv = in.optional("password_env", variableName, variableHint+", such as SALT_API_PASSWORD")
	if f, ok := in.m.field("password"); ok {
		in.used["password"] = true
		// At the key, and without the value: problems are shown.
		in.errorf(f.key.at(), in.inner("password"), "write password_file: /path or password_env: NAME",
			"a password can't be written here: every node stores and shows the configuration")
	} else if (out.PasswordFile == "") == (out.PasswordEnv == "") {
		in.errorf(e.at(), in.path, "write one of password_file: /path and password_env: NAME", "needs password_file or password_env")
	}
	if out.Insecure && out.CAFile != "" {
		f, _ := in.get("insecure")
		in.fail(f, "leave out insecure or ca_file", "insecure accepts any certificate, so ca_file has no effect")
	}
	in.exposedEndpoint(&out)
	in.unknownOf("salt_api", saltAPIKeys)
	return out
}

var userForm = regexp.MustCompile(`^[^\x00-\x20\x7f]{1,256}$`)

// matching gives a text that must be there, of a form.
func (r *reader) matching(key string, form *regexp.Regexp, hint string) string {
	if _, ok := r.get(key); !ok {
		r.errorf(r.m.at(), r.inner(key), hint, "%s is missing", key)
	}
	return r.optional(key, form, hint)
}

// optional is matching for a key that may be left out.
func (r *reader) optional(key string, form *regexp.Regexp, hint string) string {
	text := r.text(key, "")
	if f, _ := r.get(key); text != "" && !form.MatchString(text) {
		r.fail(f, hint, "this is not valid: check the allowed values")
		return ""
	}
	return text
}

// absolute gives a file's path, empty where there is none.
func (r *reader) absolute(key string) string {
	text := r.text(key, "")
	if text != "" && !filepath.IsAbs(text) {
		f, _ := r.get(key)
		r.fail(f, "write the file's absolute path, the same on every node", "is not an absolute file path")
		return ""
	}
	return text
}

func (r *reader) endpointURL() string {
	const hint = "for example, https://salt.example:8000"
	f, ok := r.get("url")
	if !ok {
		r.errorf(r.m.at(), r.inner("url"), hint, "url is missing")
		return ""
	}
	text := r.text("url", "")
	if err := checkEndpoint(text); err != nil {
		r.fail(f, hint, "%v", err)
		return ""
	}
	return text
}

// checkEndpoint says what is wrong without the text: it may hold a password.
func checkEndpoint(text string) error {
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https"):
		return errors.New("not the address of a salt-api")
	case u.User != nil:
		return errors.New("the address can't contain a user or password: every node shows it")
	case u.RawQuery != "" || u.Fragment != "":
		return errors.New("the address can't contain ? or #")
	}
	return nil
}
