package client

import (
	"net"
	"net/url"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// Addr is the address of one node's API: either a URL or a Unix socket.
type Addr struct {
	Socket string // path of the socket, from unix:///PATH
	URL    string // "http://host:port", without a trailing slash
}

// String returns the address in a form that ParseAddrs accepts.
func (a Addr) String() string {
	if a.Socket != "" {
		return "unix://" + a.Socket
	}
	return a.URL
}

// baseURL returns the start of the node's request URLs. A Unix socket has no host name, so it gets a placeholder.
func (a Addr) baseURL() string {
	if a.Socket != "" {
		return "http://saltpeter"
	}
	return a.URL
}

// isPrivate reports whether requests to the address are encrypted, or stay on this host.
func (a Addr) isPrivate() bool {
	u, err := url.Parse(a.URL)
	return a.Socket != "" || (err == nil && (u.Scheme == "https" || api.IsLoopbackHost(u.Hostname())))
}

// trustHint tells how to trust the certificates that a cluster issues.
const trustHint = "on a node: spctl cluster ca > saltpeter-ca.pem\n" +
	"here, with a copy of that file: export SPCTL_CA_FILE=$PWD/saltpeter-ca.pem"

func plainTokenError(a Addr) error {
	return model.Errorf(model.CodeInvalid, "%s is not encrypted, so the token was not sent", a.URL).
		WithHint("use https%s\n%s\nif you trust your network instead: export SPCTL_TRUST_NETWORK=true",
			strings.TrimPrefix(a.URL, "http"), trustHint)
}

// defaultPort is the port that the API listens on by default.
const defaultPort = "8888"

// ParseAddrs parses a comma-separated list of addresses. Each has the form http://HOST:PORT, https://HOST:PORT, HOST,
// HOST:PORT or unix:///PATH.
func ParseAddrs(list string) ([]Addr, error) {
	var addrs []Addr
	for part := range strings.SplitSeq(list, ",") {
		part = strings.TrimSpace(part)
		if part == "" {
			continue
		}
		a, err := parseAddr(part)
		if err != nil {
			return nil, err
		}
		addrs = append(addrs, a)
	}
	if len(addrs) == 0 {
		return nil, invalidAddrError(list)
	}
	return addrs, nil
}

func parseAddr(text string) (Addr, error) {
	if path, ok := strings.CutPrefix(text, "unix://"); ok {
		if !strings.HasPrefix(path, "/") {
			return Addr{}, invalidAddrError(text)
		}
		return Addr{Socket: path}, nil
	}
	if strings.HasPrefix(text, "/") { // the path of a socket
		return Addr{Socket: text}, nil
	}
	return parseHTTPAddr(text)
}

// parseHTTPAddr parses an HTTP or HTTPS URL, or the short form HOST[:PORT].
func parseHTTPAddr(text string) (Addr, error) {
	hasScheme := strings.Contains(text, "://")
	if !hasScheme {
		isBareIPv6 := strings.Count(text, ":") > 1 && !strings.HasPrefix(text, "[")
		if isBareIPv6 {
			text = "[" + text + "]"
		}
		text = "http://" + text
	}

	u, err := url.Parse(text)
	if err != nil {
		return Addr{}, invalidAddrError(text)
	}
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	hasExtraParts := u.RawQuery != "" || u.Fragment != "" || u.User != nil
	if !isHTTP || u.Hostname() == "" || hasExtraParts {
		return Addr{}, invalidAddrError(text)
	}

	// A full URL keeps the default port of its scheme, because it may point to a proxy.
	if u.Port() == "" && !hasScheme {
		u.Host = net.JoinHostPort(u.Hostname(), defaultPort)
	}
	return Addr{URL: strings.TrimSuffix(u.String(), "/")}, nil
}

func invalidAddrError(text string) error {
	return model.Errorf(model.CodeInvalid, "%q is not a node address", text).
		WithHint("use https://HOST:PORT or unix:///PATH; separate several with commas")
}
