package member

import (
	"context"
	"net"
	"slices"
	"time"
)

// lookupTimeout limits the wait for a DNS lookup whose result is not cached yet.
const lookupTimeout = 5 * time.Second

// AdvertiseAddr returns the host:port at which other nodes reach this node.
func (m *Membership) AdvertiseAddr() (string, error) {
	return m.opts.Node.AdvertiseHostPort(func(host string) ([]string, error) {
		ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
		defer cancel()
		addrs, err := m.opts.Lookup(ctx, host)
		// The name was valid when this node became a member, so a DNS outage must not stop the node. The
		// placeholder is never advertised: AdvertiseHostPort uses the lookup only to validate the name.
		if err != nil && m.State == Clustered {
			return stubDNSLookup(host)
		}
		return addrs, err
	})
}

// stubDNSLookup is a DNS lookup that always succeeds. It returns a placeholder address for any name.
func stubDNSLookup(string) ([]string, error) { return []string{"0.0.0.0"}, nil }

// Addresses returns the addresses at which other nodes may be found. The members' addresses come first, followed by
// those from the --join flag.
func (m *Membership) Addresses(ctx context.Context) []string {
	var out []string
	for _, other := range m.node.Members() {
		if !other.Self {
			out = append(out, other.Addr)
		}
	}
	for _, addr := range m.addressesToJoin(ctx) {
		if !slices.Contains(out, addr) {
			out = append(out, addr)
		}
	}
	return out
}

// addressesToJoin returns the addresses from the --join flag, except this node's own. A host name with several IP
// addresses yields one entry for each.
func (m *Membership) addressesToJoin(ctx context.Context) (out []string) {
	if len(m.opts.Node.Join) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	self, _ := m.AdvertiseAddr() // on error, self is empty and matches no address
	for _, configured := range m.opts.Node.JoinAddresses() {
		for _, addr := range m.expandAddress(ctx, configured) {
			if addr != self && !slices.Contains(out, addr) {
				out = append(out, addr)
			}
		}
	}
	return out
}

// expandAddress resolves the host in a host:port address. If the host has several IP addresses, it returns an ip:port
// address for each of them. Otherwise it returns only the original address.
func (m *Membership) expandAddress(ctx context.Context, addr string) []string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return []string{addr}
	}
	ips, err := m.opts.Lookup(ctx, host)
	if err != nil || len(ips) <= 1 {
		return []string{addr}
	}

	var expanded []string
	for _, ip := range ips {
		expanded = append(expanded, net.JoinHostPort(ip, port))
	}
	return expanded
}
