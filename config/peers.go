package config

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/syscollective/saltpeter/internal/model"
)

// JoinAddresses returns the --join addresses as host:port, adding the default node port where it is missing.
func (n *Node) JoinAddresses() []string {
	var out []string
	for _, addr := range n.Join {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			addr = hostPort(addr, defaultNodePort)
		}
		out = append(out, addr)
	}
	return out
}

// AdvertiseHost returns the host at which others reach this node, as given by the --advertise or --bind flag. It
// returns "" if neither flag names a specific host.
func (n *Node) AdvertiseHost() string {
	if n.Advertise != "" {
		if host, _, err := net.SplitHostPort(n.Advertise); err == nil {
			return host
		}
		return n.Advertise
	}

	if !n.isSet("bind") {
		return ""
	}
	bind := normalizeAddress(n.Bind)
	addr, err := netip.ParseAddr(bind)
	if err != nil || addr.IsUnspecified() { // others can't connect to 0.0.0.0 or ::
		return ""
	}
	return bind
}

// AdvertiseHostPort returns the host:port at which other nodes reach this node. The host comes from the --advertise or
// --bind flag, and defaults to the node's name.
//
// The lookup function resolves the node's name if that default is used. It is an error if the name does not resolve, or
// resolves to a loopback address.
func (n *Node) AdvertiseHostPort(lookup func(host string) ([]string, error)) (string, error) {
	if _, _, err := net.SplitHostPort(n.Advertise); err == nil {
		return n.Advertise, nil
	}
	if host := n.AdvertiseHost(); host != "" {
		return hostPort(host, n.NodePort), nil
	}

	// Fall back to the node's name. It must resolve, and not to a loopback address.
	hint := "give --advertise ADDRESS, or --bind ADDRESS"
	addrs, err := lookup(n.Name)
	if err != nil {
		return "", model.Errorf(model.CodeConfig, "other nodes can't reach this one by its name %s: %w",
			n.Name, err).WithHint("%s", hint)
	}
	for _, addr := range addrs {
		if isLoopback(addr) {
			return "", model.Errorf(model.CodeConfig,
				"other nodes can't reach this one by its name %s, which is %s", n.Name, addr).WithHint("%s", hint)
		}
	}
	if len(addrs) == 0 {
		return "", fmt.Errorf("look up %s: no address", n.Name)
	}
	return hostPort(n.Name, n.NodePort), nil
}
