// Package gossip lets nodes exchange their addresses, versions, configuration digests, health and clocks without a
// leader. It is built on memberlist.
//
// The information is only for display, and no decision may depend on it. Healthy nodes can be marked dead under load,
// and anyone with the key can send false data. Only members of the cluster are tracked, so memory use is bounded.
//
// All messages are encrypted with the cluster's gossip key and labeled with the cluster's UUID. Messages without both
// are ignored. If there are several keys, the first is used to encrypt and all are accepted.
//
// [Open] returns a [GossipAddr], which listens on the port and starts memberlist's goroutines. [GossipAddr.Close] stops
// them. [GossipAddr.Run] maintains contact with the other members, and [GossipAddr.Peers] returns their state.
package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// joinInterval is how often a node tries to contact missing members, and checks its own metadata for changes.
	joinInterval = 2 * time.Second
	// streamTimeout limits one TCP exchange, including the dial and any wait for an unresponsive peer.
	streamTimeout = time.Second
	// broadcastInterval is how often a node sends its queued gossip messages. Even an idle node wakes up this often. It
	// is also the timeout for announcing a metadata update or a shutdown.
	broadcastInterval = 400 * time.Millisecond
	// rejoinAtNewAddrDelay is how long a node must be gone before it may rejoin with a different address.
	rejoinAtNewAddrDelay = time.Millisecond
	// fullSyncInterval is how often two nodes exchange their full state. The exchange lets a node learn a peer's new
	// address. The node may have ignored the address earlier, because the peer still seemed alive at the old one.
	fullSyncInterval = 10 * time.Second
)

// The states of a Peer, as seen by this node. They can be wrong.
const (
	// Alive means that a peer responds to gossip.
	Alive = "alive"
	// Gone means that a peer does not respond, or has announced that it is leaving.
	Gone = "gone"
)

// Peer is the information that gossip has about another member.
type Peer struct {
	ID         string
	Metadata   NodeMetadata
	GossipAddr string // host:port of its gossip port
	State      string // Alive or Gone
	// LeftAt is when this node saw the peer leave. It is zero if the peer is alive, or left before this node started
	// watching.
	LeftAt time.Time
	// ClockAhead is how far the peer's wall clock is ahead of this node's. It is valid only if ClockAheadKnown is true.
	ClockAhead      time.Duration
	ClockAheadKnown bool

	// refused is true if the peer's port was closed at the last health probe. The peer then counts as gone at once,
	// although memberlist waits several more seconds for it.
	refused bool
}

// Config configures a Gossip. All fields except Log and AlternateHosts are required.
type Config struct {
	ID        string   // this node's ID
	ClusterID string   // the cluster's UUID
	Keys      [][]byte // 32 bytes each, newest first
	Listen    string   // host:port for both TCP and UDP
	Advertise string   // host at which other nodes reach this one; a port is ignored
	// Metadata returns the metadata that this node publishes about itself.
	Metadata func() NodeMetadata
	// Members returns the last known host of every member, including this node, by ID.
	Members func() map[string]string
	// AlternateHosts returns additional hosts at which members may be found. It may be nil.
	AlternateHosts func() []string
	// Lookup resolves a host name to IP addresses.
	Lookup func(ctx context.Context, host string) ([]string, error)
	// Wall returns the current wall clock time.
	Wall func() time.Time
	// Log receives debug messages. If it is nil, they are discarded.
	Log *slog.Logger
}

// Gossip is one node's endpoint in the gossip protocol. Its methods are safe for concurrent use.
type Gossip struct {
	cfg       Config
	log       *slog.Logger
	port      int
	list      *memberlist.Memberlist
	delegate  *memberlistDelegate
	announced NodeMetadata // the metadata that Run last saw; a change triggers an announcement

	closed atomic.Bool
}

// Open starts listening on the gossip port. Other nodes learn about this one once Run has contacted one of them.
func Open(cfg Config) (*Gossip, error) {
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	host, portText, err := net.SplitHostPort(cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("open gossip port: %w", err)
	}
	g := &Gossip{cfg: cfg, log: cfg.Log.With("component", "gossip"), announced: cfg.Metadata()}
	if g.port, err = strconv.Atoi(portText); err != nil {
		return nil, fmt.Errorf("open gossip port %q: %w", portText, err)
	}
	if len(cfg.Keys) == 0 {
		return nil, errors.New("open gossip port: no key")
	}

	g.delegate = &memberlistDelegate{cfg: &g.cfg, seen: map[string]Peer{}}
	logger := log.New(logWriter{g.log}, "", 0)
	trans, err := newConnLimitingTransport(host, g.port, logger, g.delegate.setProbeRefused)
	if err != nil {
		return nil, fmt.Errorf("open gossip port: %w", err)
	}

	conf, err := g.memberlistConfig(host, trans, logger)
	if err == nil {
		g.list, err = memberlist.Create(conf)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start gossip: %w", err), trans.Shutdown())
	}
	return g, nil
}

func (g *Gossip) memberlistConfig(
	host string, trans *connLimitingTransport, logger *log.Logger,
) (*memberlist.Config, error) {
	conf := memberlist.DefaultLANConfig()
	conf.Name = g.cfg.ID
	conf.Label = g.cfg.ClusterID
	conf.Transport = trans
	conf.Logger = logger
	conf.BindAddr = host
	conf.BindPort = g.port
	conf.AdvertisePort = g.port
	// If the lookup fails, the address is empty, and memberlist uses the address of a network interface.
	conf.AdvertiseAddr = g.resolveIP(g.cfg.Advertise)

	conf.TCPTimeout = streamTimeout
	conf.DeadNodeReclaimTime = rejoinAtNewAddrDelay
	conf.GossipInterval = broadcastInterval
	conf.PushPullInterval = fullSyncInterval
	conf.EnableCompression = false // the packets are small, and each compression allocates 64 KiB

	conf.Delegate = g.delegate
	conf.Alive = g.delegate
	conf.Ping = g.delegate
	conf.Events = g.delegate

	var err error
	conf.Keyring, err = memberlist.NewKeyring(g.cfg.Keys, g.cfg.Keys[0])
	return conf, err
}

// lookupTimeout limits a DNS lookup.
const lookupTimeout = time.Second

// resolveIP returns the IP address of a host or host:port, or "" if the lookup fails.
func (g *Gossip) resolveIP(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		addr = host
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	if ips, err := g.cfg.Lookup(ctx, addr); err == nil && len(ips) > 0 {
		return ips[0]
	}
	return ""
}

// Run takes part in gossip until ctx ends, and then announces that this node is leaving. It periodically contacts the
// members that are not known to be alive, and announces any change in this node's metadata (Config.Metadata).
func (g *Gossip) Run(ctx context.Context) error {
	ticker := time.NewTicker(joinInterval)
	defer ticker.Stop()
	for {
		g.joinMissingMembers(ctx)
		g.announceChangedMetadata()
		select {
		case <-ticker.C:
		case <-ctx.Done():
			g.announceLeave()
			return nil
		}
	}
}

// announceChangedMetadata sends this node's metadata to the other nodes if it has changed.
func (g *Gossip) announceChangedMetadata() {
	metadata := g.cfg.Metadata()
	if metadata == g.announced {
		return
	}
	// UpdateNode gets the new metadata from the delegate.
	if err := g.list.UpdateNode(broadcastInterval); err != nil {
		g.log.Debug("update not sent", "err", err)
	}
	g.announced = metadata
}

// announceLeave tells the other nodes that this node is leaving.
func (g *Gossip) announceLeave() {
	if g.closed.Load() { // memberlist panics if Leave is called after Shutdown
		return
	}
	if err := g.list.Leave(broadcastInterval); err != nil {
		g.log.Debug("failed to announce that this node is leaving", "err", err)
	}
}

// joinMissingMembers tries to contact the members that are not known to be alive. It tries their last known hosts, and
// the additional hosts that Config.AlternateAddresses returns.
func (g *Gossip) joinMissingMembers(ctx context.Context) {
	alive := map[string]bool{}
	for _, m := range g.list.Members() {
		alive[m.Name] = true
	}
	var hosts []string
	for id, host := range g.cfg.Members() {
		if !alive[id] && id != g.cfg.ID {
			hosts = append(hosts, host)
		}
	}
	if len(hosts) > 0 && g.cfg.AlternateHosts != nil {
		hosts = append(hosts, g.cfg.AlternateHosts()...)
	}

	for _, host := range hosts {
		if ctx.Err() != nil {
			return
		}
		ip := g.resolveIP(host)
		if ip == "" {
			continue
		}
		if _, err := g.list.Join([]string{net.JoinHostPort(ip, strconv.Itoa(g.port))}); err != nil {
			g.log.Debug("failed to contact gossip peer", "host", host, "err", err)
		}
	}
}

// Peers returns the state of the other members, sorted by ID. It omits members that were never seen.
func (g *Gossip) Peers() []Peer {
	peers := g.delegate.peers() // all of them have the state Gone at first
	// memberlist lists the nodes that are alive. Read only their names, because it may change the other fields at any
	// time.
	for _, m := range g.list.Members() {
		i := slices.IndexFunc(peers, func(p Peer) bool { return p.ID == m.Name })
		if i >= 0 && !peers[i].refused {
			peers[i].State = Alive
			peers[i].LeftAt = time.Time{}
		}
	}
	return peers
}

// Close closes the port and stops the goroutines that Open started. It must not be called while Run is shutting down.
func (g *Gossip) Close() error {
	g.closed.Store(true)
	if err := g.list.Shutdown(); err != nil {
		return fmt.Errorf("end gossip: %w", err)
	}
	return nil
}

// logWriter forwards memberlist's log to slog at debug level. Operators don't need these messages, because the
// cluster's status already shows the health of each node.
type logWriter struct{ log *slog.Logger }

func (w logWriter) Write(p []byte) (int, error) {
	w.log.Debug("memberlist", "text", strings.TrimSpace(string(p)))
	return len(p), nil
}
