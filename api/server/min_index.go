package server

import (
	"strconv"
	"strings"
	"time"
)

// minIndexHeader is the request header that makes a read wait until the node has applied a given Raft index. It lets a
// client read its own write on another node. The client copies the index from the X-Saltpeter-Index header in the
// response to that write.
const minIndexHeader = "X-Saltpeter-Min-Index"

// minIndexTimeout is how long a stale read waits for this node to reach the Raft index that the client requires. After
// that, the node asks the leader, as for a strongly consistent read.
const minIndexTimeout = 2 * time.Second

// parseMinRaftIndex returns the Raft index that the client requires this node to have applied, or 0 if the request sets
// none.
func (c *apiCall) parseMinRaftIndex() uint64 {
	text := c.r.Header.Get(minIndexHeader)
	if text == "" {
		return 0
	}
	n, err := strconv.ParseUint(strings.TrimSpace(text), 10, 63)
	if err != nil {
		c.recordParamError(
			invalidParamError("header "+minIndexHeader, text, "an index from an X-Saltpeter-Index header"))
	}
	return n
}

// waitForIndex waits until this node's replicated state reaches index, and reports whether it did in time.
func (c *apiCall) waitForIndex(index uint64) bool {
	timeout := time.NewTimer(minIndexTimeout)
	defer timeout.Stop()
	for {
		changed := c.node.Changed()
		view, err := c.localView()
		if err != nil {
			return false
		}
		if view.Index() >= index {
			return true
		}
		select {
		case <-changed:
		case <-timeout.C:
			return false
		case <-c.ctx().Done():
			return false
		}
	}
}
