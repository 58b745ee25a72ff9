package doctor

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// checkNodeClocks checks that the members' clocks agree with the leader's. If there is no leader, it reports that
// instead.
func (f *findings) checkNodeClocks(status *api.Cluster) {
	if status.Leader == "" {
		const hint = "see: spctl cluster health"
		f.addProblem(api.LevelFail, "leader", hint, "no leader is known: nothing starts")
		return
	}
	countBefore := len(f.Findings)
	for i := range status.Members {
		if m := &status.Members[i]; m.ClockOffsetMillis != nil {
			// ClockOffsetMillis is the offset from the leader's clock. CheckClock adds a finding only if it is too
			// large.
			f.CheckClock(m.Name, time.Duration(*m.ClockOffsetMillis)*time.Millisecond)
		}
	}
	if len(f.Findings) == countBefore { // no problem was found
		f.addOK("clock", "the nodes' clocks agree")
	}
}

// checkNodeLinks reports each member's round trips and write time, or what falls short.
func (f *findings) checkNodeLinks(status *api.Cluster) {
	for i := range status.Members {
		m := &status.Members[i]
		if m.State == "unreachable" {
			f.addProblem(api.LevelWarn, "links", "see: spctl cluster health", "node %s does not answer", m.Name)
			continue
		}
		countBefore := len(f.Findings)
		f.CheckLinksAndDisk(m)
		if len(f.Findings) > countBefore || len(m.RoundTrips) == 0 {
			continue
		}
		var trips []string
		for _, name := range slices.Sorted(maps.Keys(m.RoundTrips)) {
			trips = append(trips, fmt.Sprintf("%s in %d ms", name, m.RoundTrips[name]))
		}
		f.addOK("links", "%s reaches %s, and writes in %d ms", m.Name, formatTruncatedList(trips), m.WriteMillis)
	}
}

// checkNodeStates reports which members have the same state. checkNodeLinks reports one whose state differs.
func (f *findings) checkNodeStates(status *api.Cluster) {
	var index uint64
	for i := range status.Members {
		index = max(index, status.Members[i].ComparedAtIndex)
	}
	var names []string
	for i := range status.Members {
		if m := &status.Members[i]; m.ComparedAtIndex == index && !m.Diverged {
			names = append(names, m.Name)
		}
	}
	if index > 0 && len(names) > 1 {
		f.addOK("state", "%s had the same state at entry %d", formatTruncatedList(names), index)
	}
}

// checkGatewayURLs checks the URLs at which wrappers connect to the nodes. Each URL must be valid and resolve to an
// address. If usesSalt is true, the wrappers run on other hosts, so a loopback address is a problem too.
func (f *findings) checkGatewayURLs(
	ctx context.Context, urls []string, usesSalt bool, lookup func(context.Context, string) ([]string, error),
) {
	countBefore := len(f.Findings)
	for _, rawURL := range urls {
		u, err := url.Parse(rawURL)
		if err != nil {
			f.addProblem(api.LevelFail, "gateway", "see --advertise and default_saltpeter_server_host",
				"wrappers are sent to %q, which is not an address", rawURL)
			continue
		}

		addrs := []string{u.Hostname()}
		_, err = netip.ParseAddr(u.Hostname())
		isHostName := err != nil
		if isHostName {
			if addrs, err = lookup(ctx, u.Hostname()); err != nil {
				f.addProblem(api.LevelWarn, "gateway",
					"write an address, or a name that machines can resolve: --advertise of that node, "+
						"or default_saltpeter_server_host",
					"wrappers are sent to %s, which this node can't resolve: %v", rawURL, err)
				continue
			}
		}

		if usesSalt && slices.ContainsFunc(addrs, isLoopbackOrUnspecified) {
			f.addProblem(api.LevelWarn, "gateway",
				"give the nodes addresses that machines can reach: --advertise, or default_saltpeter_server_host in "+
					"saltpeter_config",
				"wrappers are sent to %s, which other hosts can't reach", rawURL)
		}
	}
	if len(f.Findings) == countBefore { // no problem was found
		f.addOK("gateway", "wrappers are sent to %s", formatTruncatedList(urls))
	}
}

// isLoopbackOrUnspecified reports whether text is an IP address that other hosts can't use to reach this one.
func isLoopbackOrUnspecified(text string) bool {
	addr, err := netip.ParseAddr(text)
	return err == nil && (addr.IsLoopback() || addr.IsUnspecified())
}

// formatTruncatedList joins names with commas. It shortens a long list, as in "a, b, c, d, e and 7 more".
func formatTruncatedList(names []string) string {
	const maxShown = 5
	return units.JoinNames(names, len(names), maxShown)
}

// checkNodeFiles reports the damage that the members have found in their files so far.
func (f *findings) checkNodeFiles(status *api.Cluster, hosts map[string]health.HostReport) {
	for i := range status.Members {
		name, host := status.Members[i].Name, hosts[status.Members[i].ID]
		f.CheckStoredFiles(name, &host)
		if host.Scrubbing {
			f.addOK("disk", "%s is still checking its files; spctl cluster health will name any damage", name)
		}
	}
}
