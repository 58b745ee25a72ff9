package config

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
)

// hostNamePattern matches the host names that can be sent to machines. It allows only characters that Salt passes on
// unchanged.
var hostNamePattern = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`)

// ServerAddress converts the value of a job's "saltpeter_server_host" key to a host:port. Wrappers use that address to
// connect to the cluster. The value is HOST or HOST:PORT. If it has no port, defaultPort is used.
func ServerAddress(text, defaultPort string) (string, error) {
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host, port = text, defaultPort
	}
	host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")

	addr, err := netip.ParseAddr(host)
	isPlainIP := err == nil && addr.Zone() == "" // without an IPv6 zone such as %eth0
	if !isPlainIP && !hostNamePattern.MatchString(host) {
		return "", fmt.Errorf("%q is not the address of a host", text)
	}
	if !isValidPort(port) {
		return "", fmt.Errorf("%q has no port from 1 to 65535", text)
	}
	return net.JoinHostPort(host, port), nil
}

// maxPort is the highest TCP port number.
const maxPort = 65535

func isValidPort(text string) bool {
	port, err := strconv.Atoi(text)
	return err == nil && port >= 1 && port <= maxPort
}

// readServerHost reads the cluster's preferred address for wrappers, the programs that run commands on machines. It
// warns if the address is invalid.
func (r *mapReader) readServerHost(key, fallback string) string {
	text := r.readString(key, fallback)
	if f, ok := r.lookUpKey(key); ok && text != "" {
		const anyValidPort = "1" // only the error matters here
		if _, err := ServerAddress(text, anyValidPort); err != nil {
			r.warnIgnored(f, "write HOST or HOST:PORT", "%v: wrappers connect only to the nodes", err)
		}
	}
	return text
}
