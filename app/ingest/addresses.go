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

// announceEvery is how often a gateway is told of the others.
const announceEvery = 2 * time.Second

// Gateways is where wrappers may dial.
type Gateways struct {
	Roster  commit.Roster
	Members func() []cluster.Member
	// Own is where this node's gateway is, empty where it has none: see GatewayURL. It is set before anything asks.
	Own string
}

// OfJob lists where wrappers of a job may dial: the address that the files give (saltpeter_server_host: a load balancer, or
// one that always leads to some node), then this node, then the other members. The first one stands there twice, which has it dialed first: the
// nodes' own addresses may cost each machine a firewall's timeout.
func (g *Gateways) OfJob(job *saltpeter.Job) []string {
	urls := g.All()
	own, err := url.Parse(urls[0])
	if err != nil || job.ServerHost == "" {
		return urls
	}
	addr, err := config.ServerAddress(job.ServerHost, own.Port())
	if err != nil { // whoever wrote it is warned
		return urls
	}
	first := "wss://" + addr
	return slices.Insert(urls, 0, first, first)
}

// All lists the gateways of this node and the other members.
func (g *Gateways) All() []string {
	urls := []string{g.Own}
	members := g.Members()
	for _, n := range g.Roster.State.View().Nodes() {
		member := slices.ContainsFunc(members, func(m cluster.Member) bool { return m.ID == n.ID })
		if member && n.ID != g.Roster.ID && n.Gateway != "" {
			urls = append(urls, n.Gateway)
		}
	}
	return urls
}

// Announce tells this node's gateway of all of them, again and again: wrappers learn from it where else they may dial.
func (g *Gateways) Announce(ctx context.Context, tell func(urls []string)) error {
	for {
		tell(g.All())
		if !sleep.For(ctx, announceEvery) {
			return nil
		}
	}
}

// GatewayURL is where wrappers reach the node that listens there. Local says that only those on this host dial.
func GatewayURL(n *config.Node, ln net.Listener, local bool) string {
	if ln == nil {
		return ""
	}
	host, port, err := net.SplitHostPort(ln.Addr().String())
	if err != nil {
		return ""
	}
	if advertised := n.AdvertiseHost(); n.Advertise != "" {
		host = advertised
	} else if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		if host = n.Name; local { // it listens on every address
			host = "127.0.0.1"
		}
	}
	return "wss://" + net.JoinHostPort(host, port)
}
