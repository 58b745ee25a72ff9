package app

import (
	"cmp"
	"net"
	"net/netip"
	"strings"

	"github.com/syscollective/saltpeter/api"
)

// pageURL returns the web UI's URL for a run, or for a job if runID is empty, or for the start page if jobName is empty
// too. It returns "" if the UI listens only on loopback and has no external URL.
func (a *App) pageURL(jobName, runID string) string {
	base := a.uiBaseURL()
	switch {
	case base == "":
		return ""
	case runID != "":
		return base + "/ui/runs/" + api.PathEscape(runID)
	case jobName != "":
		return base + "/ui/jobs/" + api.PathEscape(jobName)
	}
	return base + "/ui/"
}

// uiBaseURL returns the URL at which users can reach the web UI from other hosts, or "" if there is none.
func (a *App) uiBaseURL() string {
	if oidc := a.state.View().Settings().OIDC; oidc != nil && oidc.URL != "" {
		return strings.TrimSuffix(oidc.URL, "/")
	}
	scheme := "http://"
	if a.files.StartSettings().APITLSCert != "" {
		scheme = "https://"
	}
	for _, listenAddr := range a.listenAddrs.API {
		addr, err := netip.ParseAddrPort(listenAddr)
		if err != nil || addr.Addr().IsLoopback() {
			continue
		}
		host := addr.Addr().String()
		if addr.Addr().IsUnspecified() {
			host = cmp.Or(a.opts.Node.AdvertiseHost(), a.opts.Node.Name)
		}
		_, port, _ := net.SplitHostPort(listenAddr)
		return scheme + net.JoinHostPort(host, port)
	}
	return ""
}
