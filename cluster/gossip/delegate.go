package gossip

import (
	"encoding/binary"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// memberlist runs the gossip protocol, and reports what it learns through callbacks. The delegate in this file
// implements them, and keeps one Peer record per member.
//
// memberlist probes each peer with a UDP ping, and falls back to TCP if there is no answer. If the peer refuses that
// TCP connection, its process is not running. The delegate then marks it as gone, sooner than memberlist would.

var errNotMember = errors.New("not a member")

// memberlistDelegate implements memberlist's callbacks. It publishes this node's metadata, rejects non-members, and
// records the state of the other members.
type memberlistDelegate struct {
	cfg *Config

	mu   sync.Mutex      // guards seen
	seen map[string]Peer // by node ID
}

// NodeMeta returns the encoded metadata that this node publishes about itself.
func (d *memberlistDelegate) NodeMeta(int) []byte { return d.cfg.Metadata().encode() }

// NotifyAlive records a member's address and metadata. It returns an error for a non-member, which makes memberlist
// ignore that node.
func (d *memberlistDelegate) NotifyAlive(n *memberlist.Node) error {
	if n.Name == d.cfg.ID {
		return nil
	}
	// Without this check, anyone with the gossip key could fill this node's memory with made-up node names.
	if _, isMember := d.cfg.Members()[n.Name]; !isMember {
		return errNotMember
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.seen[n.Name]
	p.ID = n.Name
	p.State = Gone // only a placeholder: Gossip.Peers corrects it for the peers that are alive
	p.Metadata = decodeNodeMetadata(n.Meta)
	p.GossipAddr = net.JoinHostPort(n.Addr.String(), strconv.Itoa(int(n.Port)))
	d.seen[n.Name] = p
	return nil
}

// peers returns the cluster members that gossip has seen, sorted by ID. As a side effect, it forgets nodes that are no
// longer members.
//
// It does not check which peers are alive. Every peer's State field is set to Gone, and the caller must correct it.
func (d *memberlistDelegate) peers() []Peer {
	members := d.cfg.Members()
	d.mu.Lock()
	defer d.mu.Unlock()
	peers := make([]Peer, 0, len(d.seen))
	for id, p := range d.seen {
		if _, isMember := members[id]; !isMember {
			delete(d.seen, id)
			continue
		}
		peers = append(peers, p)
	}
	slices.SortFunc(peers, func(a, b Peer) int { return strings.Compare(a.ID, b.ID) })
	return peers
}

// NotifyLeave records when a node left.
func (d *memberlistDelegate) NotifyLeave(n *memberlist.Node) { d.setLeftAt(n.Name, d.cfg.Wall()) }

// NotifyJoin records that a node is present, by clearing the time at which it left.
func (d *memberlistDelegate) NotifyJoin(n *memberlist.Node) { d.setLeftAt(n.Name, time.Time{}) }

// NotifyUpdate does nothing, because NotifyAlive already receives a node's updated metadata.
func (d *memberlistDelegate) NotifyUpdate(*memberlist.Node) {}

// setLeftAt records when a peer left the cluster. Pass the zero time when the peer joins. In either case, it also
// forgets whether the peer refused the last probe.
func (d *memberlistDelegate) setLeftAt(id string, at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p, known := d.seen[id]; known {
		p.LeftAt = at
		// Joining or leaving supersedes the result of the last probe.
		p.refused = false
		d.seen[id] = p
	}
}

// setProbeRefused records whether a peer refused the TCP connection of memberlist's last health probe. A refusal counts
// as the peer leaving.
func (d *memberlistDelegate) setProbeRefused(id string, refused bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p, known := d.seen[id]
	if !known || p.refused == refused {
		return
	}
	p.refused = refused
	if refused {
		p.LeftAt = d.cfg.Wall()
	}
	d.seen[id] = p
}

// AckPayload returns this node's wall clock time, which is sent in the response to a ping.
func (d *memberlistDelegate) AckPayload() []byte {
	return binary.BigEndian.AppendUint64(nil, uint64(d.cfg.Wall().UnixNano()))
}

// NotifyPingComplete records that a peer has answered a ping, and how far its clock is ahead of this node's. The
// payload holds the peer's time (see AckPayload).
func (d *memberlistDelegate) NotifyPingComplete(n *memberlist.Node, rtt time.Duration, payload []byte) {
	d.setProbeRefused(n.Name, false)
	const timestampSize = 8
	if len(payload) != timestampSize {
		return
	}

	// Assume that the peer read its clock halfway through the round trip.
	peerTime := time.Unix(0, int64(binary.BigEndian.Uint64(payload)))
	now := d.cfg.Wall().Round(0) // Round(0) strips the monotonic clock reading
	ahead := peerTime.Sub(now.Add(-rtt / 2))

	d.mu.Lock()
	defer d.mu.Unlock()
	if p, known := d.seen[n.Name]; known {
		p.ClockAhead = ahead
		p.ClockAheadKnown = true
		d.seen[n.Name] = p
	}
}

// NotifyMsg does nothing, because this package sends no application messages through memberlist.
func (d *memberlistDelegate) NotifyMsg([]byte) {}

// GetBroadcasts returns nil, because this package sends no application messages through memberlist.
func (d *memberlistDelegate) GetBroadcasts(_, _ int) [][]byte { return nil }

// LocalState returns nil, because this package exchanges no application state through memberlist.
func (d *memberlistDelegate) LocalState(bool) []byte { return nil }

// MergeRemoteState does nothing, because this package exchanges no application state through memberlist.
func (d *memberlistDelegate) MergeRemoteState([]byte, bool) {}
