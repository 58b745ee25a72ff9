package config

import (
	"net"
	"net/netip"
	"slices"
	"strconv"
)

// DetectAdvertiseAddress finds this host among the --join entries, and stores its address in n.Advertise. This lets all
// hosts share one settings file. It does nothing if --advertise or --bind already gives an address.
//
// localAddrs holds the addresses of this host's network interfaces, and lookup resolves a host name.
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
		return // no entry is this host, or the choice is ambiguous
	}

	// If --join has only one entry, it may be a floating address that moves between hosts. In that case, advertise the
	// node's name instead, provided that other nodes can reach it by that name.
	if len(n.Join) == 1 {
		if _, err := n.AdvertiseHostPort(lookup); err == nil {
			return // while n.Advertise is empty, the node advertises its name
		}
	}
	n.Advertise = found[0]
	n.sources["advertise"] = n.SettingSource("join")
}

// advertiseAddressIfLocal checks whether joinHost, the name or IP address in a --join entry, refers to this host. If
// so, it returns the address at which other nodes can reach this host. Otherwise it returns "".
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
	for _, addr := range addrs {
		ip, err := netip.ParseAddr(addr)
		if err != nil {
			continue
		}
		switch {
		case ip.IsLoopback() && joinHost != "localhost":
			// Debian's /etc/hosts maps the host's own name to a loopback address.
			return joinHost
		case !ip.IsLoopback() && slices.Contains(localAddrs, ip.Unmap()):
			if len(addrs) > 1 { // the name resolves to several nodes, so use this host's own address
				return addr
			}
			return joinHost
		}
	}
	return ""
}
