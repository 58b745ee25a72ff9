package notify

import (
	"cmp"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// longToken matches the parts of a URL or credential that are recognizable however a receiver escapes the rest.
var longToken = regexp.MustCompile(`[A-Za-z0-9]{8,}`)

// redactEcho hides the request's path, query and credentials in a response. Many error pages quote them, and viewers
// can read a channel's last error.
func redactEcho(req *http.Request, response string) string {
	query, _ := url.QueryUnescape(req.URL.RawQuery) // if it is malformed, the raw form is still hidden
	_, credential, _ := strings.Cut(req.Header.Get("Authorization"), " ")
	_, password, _ := req.BasicAuth()
	urlPassword, _ := req.URL.User.Password()
	secrets := []string{
		req.URL.Path, req.URL.EscapedPath(), req.URL.RawQuery, query, credential, password, urlPassword,
	}
	secrets = append(secrets, longToken.FindAllString(strings.Join(secrets, " "), -1)...)
	slices.SortFunc(secrets, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	for _, secret := range secrets {
		if len(secret) > len("/") {
			response = strings.ReplaceAll(response, secret, "***")
		}
	}
	return response
}
