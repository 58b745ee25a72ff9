package fsm

import "github.com/syscollective/saltpeter/internal/model"

// apply sets the cluster's ID, unless the cluster already has a different one.
func (c *InitCluster) apply(a *applier) any {
	if c.ClusterID == "" {
		return newRefusal(model.CodeInvalid, "a cluster needs an id")
	}
	if a.s.ClusterID != "" && a.s.ClusterID != c.ClusterID {
		return newRefusal(model.CodeConflict, "this cluster is %s, not %s", a.s.ClusterID, c.ClusterID)
	}
	a.s.ClusterID = c.ClusterID
	a.s.Epoch = max(a.s.Epoch, 1) // epochs are numbered from 1
	return Done{}
}

// apply stores the node's record, and emits an event if the record has changed.
func (c *SetNode) apply(a *applier) any {
	old, exists := a.s.nodes.Get(c.Node.ID)
	a.s.nodes.Set(c.Node.ID, c.Node)

	// Leave the log index out of the comparison. It advances regularly, which is not worth an event.
	old.MinLogIndex = c.Node.MinLogIndex
	if exists && old == c.Node {
		return Done{}
	}
	a.emitEvent(model.Event{Type: model.EventNodeChanged, Actor: c.Node.Name, Text: c.Node.Version})
	return Done{}
}

// apply deletes the node's record.
func (c *ForgetNode) apply(a *applier) any {
	if old, ok := a.s.nodes.Delete(c.ID); ok {
		a.emitEvent(model.Event{
			Type: model.EventNodeChanged, Actor: old.Name, Text: a.s.wordingForClusterVersion(nodeRemovedText),
		})
	}
	return Done{}
}
