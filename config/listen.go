package config

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/syscollective/saltpeter/internal/model"
)

// ListenerAddresses holds the addresses on which a node listens. All except Socket have the form host:port.
type ListenerAddresses struct {
	// API lists the addresses of the HTTP API. The first is a loopback address, or a wildcard such as 0.0.0.0.
	API     []string
	Wrapper string // the address for wrappers, which run the commands on machines
	Node    string // the address for other nodes
	Gossip  string // the address for the gossip protocol between nodes
	Socket  string // the path of the API's Unix socket
}

// ListenAddresses returns the addresses on which a node listens. The node's own settings override the cluster settings.
// A specific option overrides a general one: for example, --websocket-host overrides --bind.
//
// The API is always reachable on loopback: at 127.0.0.1, unless --bind names another loopback address. The -a
// flag or the api_ws setting opens the API to the network as well.
func ListenAddresses(n Node, s model.Settings) ListenerAddresses {
	apiPort := s.APIPort
	if n.isSet("port") {
		apiPort = n.APIPort
	}
	wrapperPort := s.WrapperPort
	if n.isSet("websocket-port") {
		wrapperPort = n.WrapperPort
	}

	bind := ""
	if n.isSet("bind") {
		bind = normalizeAddress(n.Bind)
	}
	wrapperHost := cmp.Or(bind, s.WrapperBind)
	if n.isSet("websocket-host") {
		wrapperHost = n.WebsocketHost
	}

	peerHost := cmp.Or(bind, "0.0.0.0")
	return ListenerAddresses{
		API:     apiAddresses(n, s, bind, apiPort),
		Wrapper: hostPort(normalizeAddress(wrapperHost), wrapperPort),
		Node:    hostPort(peerHost, n.NodePort),
		Gossip:  hostPort(peerHost, n.GossipPort),
		Socket:  n.Socket,
	}
}

// apiAddresses returns the addresses of the HTTP API. bind is the value of --bind, or "" if that is not set.
func apiAddresses(n Node, s model.Settings, bind string, port int) []string {
	loopback := "127.0.0.1"
	if isLoopback(bind) {
		loopback = bind
	}
	onNetwork := s.APIOnNetwork // the api_ws setting
	if n.isSet("api") {
		onNetwork = n.ExposeAPI // the -a flag
	}
	if !onNetwork {
		return []string{hostPort(loopback, port)}
	}

	external := cmp.Or(bind, normalizeAddress(s.APIBind))
	addr, err := netip.ParseAddr(external)
	switch {
	case err == nil && addr.IsUnspecified():
		return []string{hostPort(external, port)} // a wildcard address includes loopback
	case external == loopback:
		return []string{hostPort(loopback, port)}
	}
	return []string{hostPort(loopback, port), hostPort(external, port)}
}

// normalizeAddress returns the canonical form of a listen address that has already been validated.
func normalizeAddress(text string) string {
	addr, err := parseListenAddress(text)
	if err != nil {
		return text
	}
	return addr
}

func isLoopback(addr string) bool {
	a, err := netip.ParseAddr(addr)
	return err == nil && a.IsLoopback()
}

func hostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// Check returns an error if two listeners would use the same port on overlapping addresses. A standalone node doesn't
// open the Node and Gossip addresses, so Check skips those if standalone is true.
func (l ListenerAddresses) Check(standalone bool) error {
	type listener struct{ name, addr string }
	listeners := []listener{{"wrappers", l.Wrapper}}
	if !standalone {
		listeners = append(listeners, listener{"nodes", l.Node}, listener{"gossip", l.Gossip})
	}
	for _, a := range l.API {
		listeners = append(listeners, listener{"API", a})
	}

	const hint = "give each a port of its own: -p API, -w wrappers, --node-port nodes, --gossip-port gossip"
	for i, a := range listeners {
		for _, b := range listeners[i+1:] {
			if a.name != b.name && addressesOverlap(a.addr, b.addr) {
				return model.Errorf(model.CodeConfig,
					"%s and %s would both listen on %s", a.name, b.name, a.addr).WithHint(hint)
			}
		}
	}
	return nil
}

func addressesOverlap(a, b string) bool {
	hostA, portA, _ := net.SplitHostPort(a)
	hostB, portB, _ := net.SplitHostPort(b)
	if portA != portB {
		return false
	}
	wildcards := []string{"0.0.0.0", "::"}
	return hostA == hostB || slices.Contains(wildcards, hostA) || slices.Contains(wildcards, hostB)
}

// ApplySearchOverrides returns a copy of s with this node's --elasticsearch, --opensearch and --index options applied.
// The node proposes that copy as the cluster's settings. These are therefore the only node options that affect the
// whole cluster.
func (n Node) ApplySearchOverrides(s model.Settings) model.Settings {
	if n.isSet("elasticsearch") {
		s.Elasticsearch = n.Elasticsearch
	}
	if n.isSet("opensearch") {
		s.Opensearch = n.Opensearch
	}
	if n.isSet("index") {
		s.ElasticsearchIndex = n.SearchIndex
		s.OpensearchIndex = n.SearchIndex
	}
	return s
}
