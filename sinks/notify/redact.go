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

// longToken matches long runs of letters and digits in a URL or credential. Escaping leaves these runs unchanged, so
// they can be redacted even if a response quotes the secret in escaped form.
var longToken = regexp.MustCompile(`[A-Za-z0-9]{8,}`)

// redactRequestSecrets hides the request's path, query and credentials wherever the response text repeats them. Error
// pages often do so, and even users with the viewer role can read a channel's last error.
func redactRequestSecrets(req *http.Request, response string) string {
	// If the query is malformed, its raw form is still hidden.
	query, _ := url.QueryUnescape(req.URL.RawQuery)
	_, credential, _ := strings.Cut(req.Header.Get("Authorization"), " ")
	_, password, _ := req.BasicAuth()
	secrets := []string{req.URL.Path, req.URL.EscapedPath(), req.URL.RawQuery, query, credential, password}
	if login := req.URL.User; login != nil { // the HTTP client sends it as basic authentication
		password, _ := login.Password()
		secrets = append(secrets, password, base64.StdEncoding.EncodeToString([]byte(login.Username()+":"+password)))
	}
	for _, secret := range slices.Clone(secrets) {
		secrets = append(secrets, strings.ReplaceAll(secret, "/", `\/`)) // JSON may escape slashes
	}
	secrets = append(secrets, longToken.FindAllString(strings.Join(secrets, " "), -1)...)
	slices.SortFunc(secrets, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	for _, secret := range secrets {
		if strings.Trim(secret, `\/`) != "" {
			response = strings.ReplaceAll(response, secret, "***")
		}
	}
	return response
}
