package server

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// A browser gets to send a token only if the address in its bar is https or loopback. A client that forges the headers
// that say so can expose only its own token.

// browserUsesTLS reports whether the browser connects over TLS, either directly or through a proxy.
func browserUsesTLS(r *http.Request) bool {
	// Browsers send this header only to https and loopback addresses, so it also works with a proxy that adds none.
	if r.Header.Get("Sec-Fetch-Site") != "" && !isLoopbackRequest(r) {
		return true
	}
	if scheme := firstHeaderValue(r.Header.Get("X-Forwarded-Proto")); scheme != "" {
		return strings.EqualFold(scheme, "https")
	}
	return r.TLS != nil
}

func isLoopbackRequest(r *http.Request) bool {
	return api.IsLoopbackHost((&url.URL{Host: requestedHost(r)}).Hostname())
}

// checkBrowserChannel returns an error if a token from this browser would cross the network unencrypted.
func (c *apiCall) checkBrowserChannel() error {
	// A proxy on this host may replace the address with a local one. A browser then lacks the header that it would
	// send to such an address.
	isLocal := c.origin == OriginSocket || isLoopbackRequest(c.r)
	isAddressHidden := c.r.Header.Get("X-Forwarded-Proto") != "" && c.r.Header.Get("Sec-Fetch-Site") == "" &&
		strings.HasPrefix(c.r.UserAgent(), "Mozilla/")
	if browserUsesTLS(c.r) || (isLocal && !isAddressHidden) {
		return nil
	}
	view, err := c.localView()
	if err != nil || view.Settings().TrustsNetwork() {
		return err
	}
	return model.Errorf(model.CodeUnauthenticated, "a token would cross the network unencrypted").
		WithHint("sign in at %s/ui/login", c.secureBaseURL())
}

// secureBaseURL returns the https address at which the browser reaches the cluster.
func (c *apiCall) secureBaseURL() string {
	if view, err := c.localView(); err == nil && strings.HasPrefix(view.Settings().PagesURL(), "https://") {
		return view.Settings().PagesURL()
	}
	return "https://" + requestedHost(c.r)
}

// SecureSignInURL returns the https address to use if the browser must not send a token here, and otherwise "".
func (s *Server) SecureSignInURL(w http.ResponseWriter, r *http.Request, origin Origin) (baseURL string) {
	c := s.newCall(w, r, origin)
	if c.checkBrowserChannel() == nil {
		return ""
	}
	return c.secureBaseURL()
}
