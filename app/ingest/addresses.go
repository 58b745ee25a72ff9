package ingest

import (
	"context"
	"net"
	"net/url"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// announceInterval is how often this node's gateway receives the current list of gateway URLs.
const announceInterval = 2 * time.Second

// Gateways provides the gateway URLs that wrappers can dial.
type Gateways struct {
	Roster  commit.NodeDirectory
	Members func() []cluster.Member
	// Own is the URL of this node's gateway (see GatewayURL), or empty if it has none. It must be set before any method
	// is called.
	Own string
}

// URLsForJob returns the gateway URLs for a job's wrappers: first this node's, then those of the other members.
//
// A job can set saltpeter_server_host, for example to a load balancer. That address then leads the list and appears
// twice, which marks it as preferred. This spares wrappers a timeout when the nodes are behind a firewall.
func (g *Gateways) URLsForJob(job *saltpeter.Job) []string {
	urls := g.All()
	own, err := url.Parse(urls[0])
	if err != nil || job.ServerHost == "" {
		return urls
	}
	addr, err := config.ServerAddress(job.ServerHost, own.Port())
	if err != nil { // the config package already warns about an invalid address
		return urls
	}
	preferred := "wss://" + addr
	return slices.Insert(urls, 0, preferred, preferred)
}

// All returns the gateway URLs of this node and of the other members, with this node's first.
func (g *Gateways) All() []string {
	urls := []string{g.Own}
	members := g.Members()
	for _, n := range g.Roster.State.View().Nodes() {
		isMember := slices.ContainsFunc(members, func(m cluster.Member) bool { return m.ID == n.ID })
		if isMember && n.ID != g.Roster.ID && n.Gateway != "" {
			urls = append(urls, n.Gateway)
		}
	}
	return urls
}

// Announce periodically passes all gateway URLs to setURLs until ctx is canceled. The gateway forwards them to its
// wrappers, so they know which other nodes they can dial.
func (g *Gateways) Announce(ctx context.Context, setURLs func(urls []string)) error {
	for {
		setURLs(g.All())
		if !sleep.UntilNextPoll(ctx, announceInterval) {
			return nil
		}
	}
}

// GatewayURL returns the URL at which wrappers reach the gateway that listens on ln, or "" if ln is nil. localOnly
// means that all wrappers run on this host.
func GatewayURL(node *config.Node, ln net.Listener, localOnly bool) string {
	if ln == nil {
		return ""
	}
	host, port, err := net.SplitHostPort(ln.Addr().String())
	if err != nil {
		return ""
	}

	ip := net.ParseIP(host)
	listensOnAllAddresses := ip != nil && ip.IsUnspecified()
	switch {
	case node.Advertise != "":
		host = node.AdvertiseHost()
	case listensOnAllAddresses && localOnly:
		host = "127.0.0.1"
	case listensOnAllAddresses:
		host = node.Name
	}
	return "wss://" + net.JoinHostPort(host, port)
}
