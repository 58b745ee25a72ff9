package wsgateway

import (
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

// Only machines can find out whether they reach a node. A wrapper dials the nodes in random order, and tells the one
// that answers which others it has skipped. A node that was merely slower has still seen a TLS handshake begin. So a
// node is out of reach if wrappers keep skipping it while it sees none. A monitor's port check doesn't count.

// minSkips is how many wrappers must have skipped a gateway. Lost packets could explain fewer.
const minSkips = 3

// outageNoticeTime is how long it takes to know whether another node was up. Nodes connect every 10 to 12 seconds.
const outageNoticeTime = 15 * time.Second

// Reach returns how long ago a client last began a TLS handshake. For each gateway that wrappers have skipped, it
// also returns the age of the oldest of their last few reports, by URL.
func (g *Gateway) Reach() (idle time.Duration, skipped map[string]time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	skipped = map[string]time.Duration{}
	for url, times := range g.skips {
		skipped[url] = time.Since(times[0])
	}
	return time.Since(g.connectedAt), skipped
}

func (g *Gateway) recordConnection() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.connectedAt = time.Now()
}

// recordSkipped notes the URLs that an authenticated wrapper has skipped. It ignores those of no member, and those of
// nodes that were down or cut off. Such a report says nothing about the node's port, and would outlast the outage.
func (g *Gateway) recordSkipped(urls []string) {
	now := time.Now()
	for url := range strings.SplitSeq(*g.urls.Load(), ",") {
		if g.cfg.IsNodeUpSince == nil || !slices.Contains(urls, url+wire.Path) {
			continue
		}
		time.AfterFunc(outageNoticeTime, func() {
			if g.cfg.IsNodeUpSince(url, now) {
				g.mu.Lock()
				defer g.mu.Unlock()
				times := g.skips[url]
				g.skips[url] = [minSkips]time.Time(append(times[1:], now))
			}
		})
	}
}
