package app

import (
	"cmp"
	"net"
	"net/netip"

	"github.com/syscollective/saltpeter/api"
)

// pageURL returns the URL of a page in the web UI. It is the run's page if runID is set, the job's page if only jobName
// is set, and otherwise the start page. It returns "" if other hosts can't reach the UI.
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
	settings := a.state.View().Settings()
	if public := settings.PagesURL(); public != "" {
		return public
	}

	// Otherwise use the first API address that is not a loopback address.
	scheme := "https://"
	needsNoTLS := settings.Auth == "none" || settings.APIRead == "open" || settings.TrustsNetwork()
	if needsNoTLS && a.api.Certificate() == nil {
		scheme = "http://"
	}
	for _, listenAddr := range a.listenAddrs.API {
		addr, err := netip.ParseAddrPort(listenAddr)
		if err != nil || addr.Addr().IsLoopback() {
			continue
		}
		host := addr.Addr().String()
		if addr.Addr().IsUnspecified() { // such as 0.0.0.0
			host = cmp.Or(a.opts.Node.AdvertiseHost(), a.opts.Node.Name)
		}
		_, port, _ := net.SplitHostPort(listenAddr)
		return scheme + net.JoinHostPort(host, port)
	}
	return ""
}
