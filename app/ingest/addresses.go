package ingest

import (
	"context"
	"net"
	"net/url"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// announceInterval is how often this node refreshes the list of gateway URLs that it gives to wrappers.
const announceInterval = 2 * time.Second

// Gateways lists the URLs of the cluster's gateways. A gateway is the part of a node that wrappers connect to.
type Gateways struct {
	Roster  commit.NodeDirectory
	Members func() []cluster.Member
	// OwnURL is the URL of this node's gateway (see GatewayURL), or empty if it has none. It must be set before any
	// method is called.
	OwnURL string
}

// URLsForJob returns the gateway URLs that a job's wrappers should dial. If the job sets saltpeter_server_host, that
// address comes first. It is followed by this node's URL, and then by those of the other members.
func (g *Gateways) URLsForJob(job *model.Job) []string {
	urls := g.URLs()
	own, err := url.Parse(urls[0]) // this node's URL, which supplies the default port
	if err != nil || job.ServerHost == "" {
		return urls
	}
	addr, err := config.ServerAddress(job.ServerHost, own.Port())
	if err != nil { // the config package already warns about an invalid address
		return urls
	}

	// The job's address may be a load balancer, with the nodes behind a firewall. Listing it twice tells wrappers to
	// prefer it, which spares them a timeout.
	preferred := "wss://" + addr
	return slices.Insert(urls, 0, preferred, preferred)
}

// URLs returns the gateway URLs of this node and of the other members, with this node's first.
func (g *Gateways) URLs() []string {
	urls := []string{g.OwnURL}
	members := g.Members()
	for _, n := range g.Roster.State.View().Nodes() {
		isMember := slices.ContainsFunc(members, func(m cluster.Member) bool { return m.ID == n.ID })
		isThisNode := n.ID == g.Roster.ID
		if isMember && !isThisNode && n.Gateway != "" {
			urls = append(urls, n.Gateway)
		}
	}
	return urls
}

// Announce calls setURLs periodically with the URLs of all gateways, until ctx is canceled. This is how connected
// wrappers learn which other nodes they can dial.
func (g *Gateways) Announce(ctx context.Context, setURLs func(urls []string)) error {
	for {
		setURLs(g.URLs())
		if !sleep.UntilNextPoll(ctx, announceInterval) {
			return nil
		}
	}
}

// GatewayURL returns the URL at which wrappers reach the gateway that listens on ln, or "" if ln is nil. Set localOnly
// if all wrappers run on this host.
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
