package config

import (
	"net"
	"net/netip"
	"slices"
	"strconv"
)

// DetectAdvertiseAddress sets n.Advertise to the --join entry that refers to this host, so that all hosts can share one
// settings file. It does nothing if --advertise or --bind already gives an address. The caller passes this host's
// interface addresses in localAddrs.
func (n *Node) DetectAdvertiseAddress(localAddrs []netip.Addr, lookup func(host string) ([]string, error)) {
	if n.AdvertiseHost() != "" {
		return
	}
	var found []string
	for _, entry := range n.JoinAddresses() {
		host, port, err := net.SplitHostPort(entry)
		if err != nil || port != strconv.Itoa(n.NodePort) {
			// An entry with a different port is another node, even if it is on this host.
			continue
		}
		addr := advertiseAddressIfLocal(host, localAddrs, lookup)
		if addr != "" && !slices.Contains(found, addr) {
			found = append(found, addr)
		}
	}
	if len(found) != 1 {
		return
	}
	// A single entry may be a floating address that moves between hosts. Prefer the node's name if other nodes can
	// reach it by that name.
	if len(n.Join) == 1 {
		if _, err := n.AdvertiseHostPort(lookup); err == nil {
			return
		}
	}
	n.Advertise = found[0]
	n.sources["advertise"] = n.SettingSource("join")
}

// advertiseAddressIfLocal returns the address to advertise to other nodes if joinHost refers to this host, and ""
// otherwise. The joinHost argument is the host part of a --join entry.
func advertiseAddressIfLocal(
	joinHost string, localAddrs []netip.Addr, lookup func(host string) ([]string, error),
) string {
	if ip, err := netip.ParseAddr(joinHost); err == nil {
		if !ip.IsLoopback() && slices.Contains(localAddrs, ip.Unmap()) {
			return joinHost
		}
		return ""
	}
	addrs, err := lookup(joinHost)
	if err != nil {
		return ""
	}
	for _, text := range addrs {
		ip, err := netip.ParseAddr(text)
		if err != nil {
			continue
		}
		switch {
		case ip.IsLoopback() && joinHost != "localhost":
			// Debian's /etc/hosts maps the host's own name to a loopback address.
			return joinHost
		case !ip.IsLoopback() && slices.Contains(localAddrs, ip.Unmap()):
			if len(addrs) > 1 { // the name resolves to several nodes
				return text
			}
			return joinHost
		}
	}
	return ""
}
