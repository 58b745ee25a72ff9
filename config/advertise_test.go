package config

import (
	"errors"
	"net/netip"
	"testing"
)

// All hosts share one join list, and each host finds its own address in it.
func TestLocateFindsOwnJoinAddress(t *testing.T) {
	names := map[string][]string{
		"sp-1":      {"10.0.1.11"},
		"sp-2":      {"10.0.1.12"},
		"debian":    {"127.0.1.1"},
		"all":       {"10.0.1.11", "10.0.1.12"},
		"localhost": {"127.0.0.1"},
	}
	lookup := func(host string) ([]string, error) {
		if a, ok := names[host]; ok {
			return a, nil
		}
		return nil, errors.New("no such host")
	}
	localAddrs := []netip.Addr{
		netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("10.0.1.11"), netip.MustParseAddr("fd00::11"),
		netip.MustParseAddr("192.0.2.7"),
	}
	tests := map[string]struct {
		name, bind, advertise string
		join                  []string
		want                  string // empty if an error is expected
	}{
		"addresses": {
			name: "x", join: []string{"10.0.1.11", "10.0.1.12"}, want: "10.0.1.11:8890",
		},
		"addresses of IPv6": {
			name: "x", join: []string{"fd00::12", "fd00::11"}, want: "[fd00::11]:8890",
		},
		"rather than a name others may lack": {
			name: "sp-1", join: []string{"10.0.1.11", "10.0.1.12"}, want: "10.0.1.11:8890",
		},
		"names":                           {name: "x", join: []string{"sp-1", "sp-2"}, want: "sp-1:8890"},
		"its own name, which is loopback": {name: "debian", join: []string{"debian", "sp-2"}, want: "debian:8890"},
		"one name for all":                {name: "x", join: []string{"all"}, want: "10.0.1.11:8890"},
		"one address that may wander":     {name: "sp-1", join: []string{"192.0.2.7"}, want: "sp-1:8890"},
		"nothing but that one":            {name: "debian", join: []string{"192.0.2.7"}, want: "192.0.2.7:8890"},
		"--advertise wins": {
			name: "x", advertise: "nat.example", join: []string{"10.0.1.11", "10.0.1.12"}, want: "nat.example:8890",
		},
		"--bind wins": {
			name: "x", bind: "192.0.2.7", join: []string{"10.0.1.11", "10.0.1.12"}, want: "192.0.2.7:8890",
		},
		"--bind to all says nothing": {
			name: "x", bind: "0.0.0.0", join: []string{"10.0.1.11", "10.0.1.12"}, want: "10.0.1.11:8890",
		},
		"two of its addresses":      {name: "x", join: []string{"10.0.1.11", "192.0.2.7"}},
		"others only":               {name: "x", join: []string{"10.0.1.12", "sp-2", "nowhere"}},
		"another node on this host": {name: "x", join: []string{"10.0.1.11:9000", "10.0.1.12"}},
		"loopback is every host's":  {name: "x", join: []string{"127.0.0.1", "localhost"}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			n := Node{
				Name:      tt.name,
				Bind:      tt.bind,
				Advertise: tt.advertise,
				Join:      tt.join,
				NodePort:  defaultNodePort,
				sources:   map[string]string{},
			}
			if tt.bind != "" {
				n.sources["bind"] = "--bind"
			}
			n.DetectAdvertiseAddress(localAddrs, lookup)
			got, err := n.AdvertiseHostPort(lookup)
			if got != tt.want || (err == nil) != (tt.want != "") {
				t.Fatalf("got %q, %v; want this node's join address, or an error if it has none", got, err)
			}
		})
	}
}
