package app

import (
	"crypto/tls"
	"net"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// certifiableHostPattern excludes the names that a certificate can't contain.
var certifiableHostPattern = regexp.MustCompile(`^[a-z0-9_:][a-z0-9_.:-]*$`)

// issueAPICertificate returns the cluster's certificate for one connection to the API. Of the host's IP addresses, it
// has only the one that the client asks for, so that it doesn't change when others come and go.
func (a *App) issueAPICertificate(hello *tls.ClientHelloInfo, settings *model.Settings) (*tls.Certificate, error) {
	hostname, _ := os.Hostname() // the other names remain
	own := []string{a.opts.Node.Name, hostname}
	hosts := append([]string{"localhost", "127.0.0.1", "::1", a.opts.Node.AdvertiseHost()}, own...)

	// A host often doesn't know its domain, and a client may leave it out.
	firstLabel := func(name string) string {
		label, _, _ := strings.Cut(strings.ToLower(name), ".")
		return label
	}
	if slices.ContainsFunc(own, func(name string) bool { return firstLabel(name) == firstLabel(hello.ServerName) }) {
		hosts = append(hosts, hello.ServerName)
	}
	if local, ok := hello.Conn.LocalAddr().(*net.TCPAddr); ok && hello.ServerName == "" {
		hosts = append(hosts, local.IP.String())
	}
	if public, err := url.Parse(settings.PagesURL()); err == nil {
		hosts = append(hosts, public.Hostname())
	}

	for i, host := range hosts {
		hosts[i] = strings.ToLower(strings.Trim(host, "[]."))
	}
	hosts = slices.DeleteFunc(hosts, func(host string) bool { return !certifiableHostPattern.MatchString(host) })
	return a.keyring.APICertificate(slices.Compact(slices.Sorted(slices.Values(hosts))))
}
