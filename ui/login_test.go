package ui

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestPagesTakeTokenOnlyOverPrivateChannel(t *testing.T) {
	tests := []struct {
		name, site, header, settings string
		isPrivate                    bool
	}{
		{name: "plain", site: "http://10.0.1.11:8888"},
		{name: "name that begins like loopback", site: "http://localhost.example.org"},
		{name: "TLS", site: "https://10.0.1.11:8888", isPrivate: true},
		{name: "tunnel", site: "http://localhost:9000", isPrivate: true},
		{name: "IPv6 loopback", site: "http://[::1]:8888", isPrivate: true},
		{name: "proxy that ends TLS", site: "http://cron", header: "X-Forwarded-Proto: https", isPrivate: true},
		{name: "such a proxy without headers", site: "http://cron", header: "Sec-Fetch-Site: none", isPrivate: true},
		{name: "proxy that begins TLS", site: "https://cron", header: "X-Forwarded-Proto: http"},
		{name: "plain proxy on the node", site: "http://127.0.0.1:8888", header: "X-Forwarded-Host: cron"},
		{name: "such a proxy that hides the name", site: "http://localhost", header: "X-Forwarded-Proto: http"},
		{name: "trusted network", site: "http://cron", settings: `{"trust_network": true}`, isPrivate: true},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			f := newSampleFleet()
			_, secret, _ := strings.Cut(f.createToken(t, model.RoleViewer), " ")
			f.Configure(func(s *model.Settings) { s.AsWritten = []byte(test.settings) })
			h := newHandler(t, f)
			send := func(method, path, body, header string) *httptest.ResponseRecorder {
				r := httptest.NewRequest(method, test.site+path, strings.NewReader(body))
				for _, line := range []string{"User-Agent: Mozilla/5.0", test.header, header} {
					if name, value, ok := strings.Cut(line, ": "); ok {
						r.Header.Set(name, value)
					}
				}
				w := httptest.NewRecorder()
				h.ServeHTTP(w, r)
				return w
			}

			page := send(http.MethodGet, "/ui/login", "", "").Body.String()
			signIn := send(http.MethodPost, "/ui/login", "token="+secret,
				"Content-Type: application/x-www-form-urlencoded")
			withCookie := send(http.MethodGet, "/ui/jobs", "", "Cookie: saltpeter="+secret)
			script := send(http.MethodGet, "/api/v1/jobs", "", "Authorization: Bearer "+secret)

			for fact, holds := range map[string]bool{
				"asks for a token":   strings.Contains(page, `name="token"`),
				"offers no link":     !strings.Contains(page, "Sign in with https"),
				"sets a cookie":      strings.Contains(signIn.Header().Get("Set-Cookie"), secret),
				"accepts the cookie": withCookie.Code == http.StatusOK,
				"leaves the cookie":  !strings.Contains(withCookie.Header().Get("Set-Cookie"), "Max-Age=0"),
			} {
				if holds != test.isPrivate {
					t.Errorf("the page %s: %t", fact, holds)
				}
			}
			if script.Code != http.StatusOK {
				t.Errorf("a script gets %d", script.Code)
			}
		})
	}
}
