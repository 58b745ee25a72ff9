package rig

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// removal records the removal of a cluster member, from the operator's point of view.
type removal struct {
	name        string
	sentAt      time.Time
	forgottenAt time.Time // time of the change feed event that reported the removal
	replacedAt  time.Time // time at which a new node with this name was started, or zero
}

const (
	// nodeForgottenText is the text of the event that reports that a node's entry was deleted.
	nodeForgottenText = "removed from the cluster"
	// eventTimeSlack is the allowed difference between the time of an event, which is in whole milliseconds, and the
	// time of the request that caused it.
	eventTimeSlack = 100 * time.Millisecond

	eventsPath = "/events?since=0&follow=false&topics=cluster"
)

// RemoveNode removes a dead node from the cluster by force, retrying until it succeeds.
func (o *Operator) RemoveNode(ctx context.Context, n *Node) error {
	o.History.mu.Lock()
	o.History.removals = append(o.History.removals, &removal{name: n.Name, sentAt: time.Now()})
	o.History.mu.Unlock()
	_, err := o.Cluster.requestWithRetry(ctx, http.MethodDelete, "/cluster/members/"+n.Name+"?force=true", nil, nil)
	var statusErr *statusError
	if errors.As(err, &statusErr) && statusErr.code == http.StatusNotFound {
		return nil // an earlier attempt removed the node
	}
	return err
}

// CheckForgotten returns an error unless the change feed reports that the cluster has deleted its record of node n. On
// success, it stores the time of the deletion in the history. n must be the most recently removed node.
func (o *Operator) CheckForgotten(ctx context.Context, n *Node) error {
	var events []event
	body, err := o.Cluster.requestAnyNode(ctx, http.MethodGet, eventsPath, nil, nil)
	if err == nil {
		events, err = parseEvents(body, "node-changed")
	}
	if err != nil {
		return err
	}
	o.History.mu.Lock()
	defer o.History.mu.Unlock()
	last := o.History.removals[len(o.History.removals)-1]
	for _, event := range events {
		if event.Text == nodeForgottenText && event.Actor == n.Name &&
			!event.Time.Before(last.sentAt.Add(-eventTimeSlack)) {
			last.forgottenAt = event.Time
			return nil
		}
	}
	return errors.New("the feed does not say so")
}

// HasRemovals reports whether the operator removed any member.
func (h *History) HasRemovals() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.removals) > 0
}

// RecordRejoin records that a new node is being started to replace the most recently removed one.
func (o *Operator) RecordRejoin() {
	o.History.mu.Lock()
	defer o.History.mu.Unlock()
	o.History.removals[len(o.History.removals)-1].replacedAt = time.Now()
}

// collectNodeEvents reads the node events from each node's change feed, if any member was removed.
func (c *Cluster) collectNodeEvents(ctx context.Context, e *Evidence) error {
	if len(e.history.removals) == 0 {
		return nil
	}
	e.nodeEvents = make(map[string][]event)
	for _, n := range c.Nodes {
		body, err := n.request(ctx, http.MethodGet, eventsPath, nil, nil)
		if err != nil {
			return fmt.Errorf("read events of %s: %w", n.Name, err)
		}
		if e.nodeEvents[n.Name], err = parseEvents(body, "node-changed"); err != nil {
			return err
		}
	}
	return nil
}

// checkRemovals compares each node's change feed with the members that the test removed. The cluster must delete its
// record of each removed node exactly once, and must delete no other node's record. A deleted record must not reappear
// until a new node with the same name starts.
func (c *checker) checkRemovals() {
	for node, events := range c.nodeEvents {
		forgottenCount := make(map[*removal]int)
		for _, event := range events {
			r := c.removalBefore(event)
			switch {
			case event.Text != nodeForgottenText:
				if r != nil && r.nameUnusedAt(event.Time) {
					c.report("members", event.Time, "%s: the entry of %s came back (%s)", node, event.Actor, event.Text)
				}
			case r == nil:
				c.report("members", event.Time, "%s: %s was forgotten, and nobody had removed it", node, event.Actor)
			default:
				forgottenCount[r]++
			}
		}
		for _, r := range c.history.removals {
			if forgottenCount[r] != 1 {
				c.report("members", r.sentAt, "%s: %s was removed once, and forgotten %d times",
					node, r.name, forgottenCount[r])
			}
		}
	}
}

// removalBefore returns the latest removal of the event's node that precedes the event, or nil if there is none.
func (c *checker) removalBefore(event event) (last *removal) {
	for _, r := range c.history.removals {
		if r.name == event.Actor && !event.Time.Before(r.sentAt.Add(-eventTimeSlack)) {
			last = r
		}
	}
	return last
}

// nameUnusedAt reports whether no member had the removed node's name at the given time. That is so after the cluster
// has deleted its record of the node, and until a replacement is started.
func (r *removal) nameUnusedAt(at time.Time) bool {
	notYetReplaced := r.replacedAt.IsZero() || at.Before(r.replacedAt.Add(-eventTimeSlack))
	return at.After(r.forgottenAt.Add(eventTimeSlack)) && notYetReplaced
}

// GetOnAllNodes requests path from every node, and returns an error unless all requests succeed.
func (c *Cluster) GetOnAllNodes(ctx context.Context, path string) error {
	for _, n := range c.Nodes {
		ctx, cancel := context.WithTimeout(ctx, 6*time.Second)
		_, err := n.request(ctx, http.MethodGet, path, nil, nil)
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", n.Name, err)
		}
	}
	return nil
}
