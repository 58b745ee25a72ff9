package notify

import (
	"cmp"
	"encoding/base64"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// longToken matches a long sequence of letters and digits, which may be part of a secret. Escaping leaves such a
// sequence unchanged, so it can be found even if a response quotes the secret in escaped form.
var longToken = regexp.MustCompile(`[A-Za-z0-9]{8,}`)

// redactRequestSecrets replaces the request's path, query and credentials with "***" wherever they appear in the
// response text. Error pages often quote them, and even read-only users can see a channel's last error.
func redactRequestSecrets(req *http.Request, response string) string {
	// Collect the secrets. If the query can't be unescaped, its raw form is still hidden.
	query, _ := url.QueryUnescape(req.URL.RawQuery)
	_, credential, _ := strings.Cut(req.Header.Get("Authorization"), " ")
	_, password, _ := req.BasicAuth()
	secrets := []string{req.URL.Path, req.URL.EscapedPath(), req.URL.RawQuery, query, credential, password}
	if login := req.URL.User; login != nil { // the HTTP client sends it as basic authentication
		password, _ := login.Password()
		secrets = append(secrets, password, base64.StdEncoding.EncodeToString([]byte(login.Username()+":"+password)))
	}

	// Add the other forms in which a response may quote them.
	for _, secret := range slices.Clone(secrets) {
		secrets = append(secrets, strings.ReplaceAll(secret, "/", `\/`)) // JSON may escape slashes
	}
	secrets = append(secrets, longToken.FindAllString(strings.Join(secrets, " "), -1)...)

	// Replace the longest secrets first, because they may contain shorter ones. Skip those that are empty or consist
	// only of slashes.
	slices.SortFunc(secrets, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	for _, secret := range secrets {
		if strings.Trim(secret, `\/`) != "" {
			response = strings.ReplaceAll(response, secret, "***")
		}
	}
	return response
}
