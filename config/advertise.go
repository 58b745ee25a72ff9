package config

import (
	"net"
	"net/netip"
	"slices"
	"strconv"
)

// DetectAdvertiseAddress sets the advertised address if neither --advertise nor --bind determines it. It picks the
// --join entry that refers to this host, so that all hosts can share one node file. localAddrs holds the addresses of
// this host's interfaces.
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
		if addr := addressIfLocal(host, localAddrs, lookup); addr != "" && !slices.Contains(found, addr) {
			found = append(found, addr)
		}
	}
	if len(found) != 1 {
		return
	}
	// A single entry may be a floating address that moves between hosts. Prefer the node's name if other nodes can
	// reach it by that name.
	if len(n.Join) == 1 {
		if _, err := n.AdvertiseNode(lookup); err == nil {
			return
		}
	}
	n.Advertise, n.sources["advertise"] = found[0], n.Source("join")
}

// addressIfLocal returns the address to advertise if host, taken from a --join entry, refers to this host. Otherwise it
// returns "".
func addressIfLocal(host string, localAddrs []netip.Addr, lookup func(host string) ([]string, error)) string {
	if ip, err := netip.ParseAddr(host); err == nil {
		if !ip.IsLoopback() && slices.Contains(localAddrs, ip.Unmap()) {
			return host
		}
		return ""
	}
	addrs, err := lookup(host)
	if err != nil {
		return ""
	}
	for _, text := range addrs {
		ip, err := netip.ParseAddr(text)
		if err != nil {
			continue
		}
		switch {
		case ip.IsLoopback() && host != "localhost":
			// Debian's /etc/hosts maps the host's own name to a loopback address.
			return host
		case !ip.IsLoopback() && slices.Contains(localAddrs, ip.Unmap()):
			if len(addrs) > 1 { // the name resolves to several nodes
				return text
			}
			return host
		}
	}
	return ""
}
