package config

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
)

// hostForm is what a host's name may have: what else stands in an address of wrappers does not get through Salt.
var hostForm = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`)

// ServerAddress gives where wrappers dial by saltpeter_server_host, which is HOST or HOST:PORT; port is that of the nodes.
func ServerAddress(text, port string) (string, error) {
	host := text
	if h, p, err := net.SplitHostPort(text); err == nil {
		host, port = h, p
	}
	host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	if a, err := netip.ParseAddr(host); (err != nil || a.Zone() != "") && !hostForm.MatchString(host) {
		return "", fmt.Errorf("%q is not the address of a host", text)
	}
	if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 {
		return "", fmt.Errorf("%q has no port from 1 to 65535", text)
	}
	return net.JoinHostPort(host, port), nil
}

// serverHost gives what wrappers dial first, and warns of what nobody could dial.
func (r *reader) serverHost(key, fallback string) string {
	text := r.text(key, fallback)
	if f, ok := r.get(key); ok && text != "" {
		if _, err := ServerAddress(text, "1"); err != nil {
			r.warn(f, "write HOST or HOST:PORT", "%v: wrappers connect only to the nodes", err)
		}
	}
	return text
}
