package config

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"
)

// readListenAddresses reads the addresses and ports on which nodes listen for API clients and for wrappers.
func (r settingsReader) readListenAddresses() {
	s := r.settings
	s.APIOnNetwork = r.readBool("api_ws", s.APIOnNetwork)
	s.APIPort = r.readInt("api_ws_port", s.APIPort, 1, maxPort)
	s.WrapperPort = r.readInt("machines_ws_port", s.WrapperPort, 1, maxPort)
	s.APIBind = r.readAddress("api_ws_bind_addr", s.APIBind)
	s.WrapperBind = r.readAddress("machines_ws_bind_addr", s.WrapperBind)

	if s.APIPort != s.WrapperPort {
		return
	}
	// The two ports collide. Report that at a key that the user wrote.
	if f, ok := r.lookUpKey("machines_ws_port"); ok {
		r.reportError(f, "give each a port of its own", "the API also uses port %d (api_ws_port)", s.APIPort)
	} else if f, ok := r.lookUpKey("api_ws_port"); ok {
		r.reportError(f, "give each a port of its own", "wrappers also use port %d (machines_ws_port)", s.APIPort)
	}
}

// readAddress reads the setting with the given key as an IP address to listen on. It resolves a host name to its
// address.
func (r settingsReader) readAddress(key, fallback string) string {
	text := r.readString(key, fallback)
	addr, err := parseListenAddress(text)
	if err != nil && checkHost(text) == nil {
		if r.isUntrusted {
			return fallback
		}
		addr, err = resolveHost(text)
	}
	if err != nil {
		f, _ := r.lookUpKey(key)
		r.reportError(f, "for example, 0.0.0.0, 127.0.0.1 or ::", "%v", err)
		return fallback
	}
	return addr
}

// parseListenAddress parses an IP address to listen on. It also accepts "localhost", and "" for all addresses. It does
// not look up host names.
func parseListenAddress(text string) (string, error) {
	text = strings.TrimSuffix(strings.TrimPrefix(text, "["), "]")
	if text == "localhost" {
		return "127.0.0.1", nil
	}
	if text == "" {
		return "0.0.0.0", nil // as in the Python Saltpeter
	}
	a, err := netip.ParseAddr(text)
	if err != nil {
		return "", fmt.Errorf("%q is not an IP address", text)
	}
	return a.Unmap().String(), nil
}

// lookupTimeout limits the duration of a DNS lookup.
const lookupTimeout = 2 * time.Second

// resolveHost returns the first IP address of a host name. Each node resolves the name itself, so the result can differ
// between nodes.
func resolveHost(name string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	found, err := net.DefaultResolver.LookupHost(ctx, name)
	if err != nil || len(found) == 0 {
		return "", fmt.Errorf("%q is neither an IP address nor a name that this host can resolve", name)
	}
	return parseListenAddress(found[0])
}
