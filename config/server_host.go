package config

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
)

// hostNamePattern matches the host names that can be passed to wrappers. Other characters would not get through Salt.
var hostNamePattern = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`)

// ServerAddress converts a saltpeter_server_host value (HOST or HOST:PORT) to the host:port that wrappers on machines
// connect to. If the value has no port, it uses defaultPort, the port on which nodes listen for wrappers.
func ServerAddress(text, defaultPort string) (string, error) {
	host := text
	if h, p, err := net.SplitHostPort(text); err == nil {
		host, defaultPort = h, p
	}
	host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	if a, err := netip.ParseAddr(host); (err != nil || a.Zone() != "") && !hostNamePattern.MatchString(host) {
		return "", fmt.Errorf("%q is not the address of a host", text)
	}
	if n, err := strconv.Atoi(defaultPort); err != nil || n < 1 || n > 65535 {
		return "", fmt.Errorf("%q has no port from 1 to 65535", text)
	}
	return net.JoinHostPort(host, defaultPort), nil
}

// readServerHost reads the address that sp_wrapper, which runs commands on machines, tries first when it connects back
// to the cluster. It warns if the address is invalid.
func (r *mapReader) readServerHost(key, fallback string) string {
	text := r.readString(key, fallback)
	if f, ok := r.lookUpKey(key); ok && text != "" {
		if _, err := ServerAddress(text, "1"); err != nil {
			r.warn(f, "write HOST or HOST:PORT", "%v: wrappers connect only to the nodes", err)
		}
	}
	return text
}
