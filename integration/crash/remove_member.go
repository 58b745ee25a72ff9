package crash

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// housekeepingDelay is the longest time that the leader needs to find the entries of nodes that are no longer members.
const housekeepingDelay = 6 * time.Second

// removeFollower kills one follower of a three-node cluster and removes it from the cluster, which makes the leader
// propose a ForgetNode command. Before that, it arms the crash point on the leader, on the surviving follower, or on
// both.
func (ch *chain) removeFollower(ctx context.Context, p crashPoint, setting string) error {
	if err := ch.rejoinRemovedNode(ctx); err != nil { // left over from an attempt that missed the point
		return err
	}
	leader, err := ch.chooseNodesToArm(ctx, crashPoint{})
	if err != nil {
		return err
	}
	followers := otherNodes(ch.cluster, leader[0])
	ch.rand.Shuffle(len(followers), func(i, j int) { followers[i], followers[j] = followers[j], followers[i] })
	victim := followers[0]
	survivor := followers[1]
	nodesToArm := leader
	if p.isReachedByFollowers() {
		nodesToArm = [][]*rig.Node{leader, {survivor}, {leader[0], survivor}}[ch.rand.IntN(3)]
	}
	for _, n := range nodesToArm {
		if err := armNode(n, setting); err != nil {
			return err
		}
	}
	if err := victim.Stop(syscall.SIGKILL); err != nil {
		return err
	}
	ch.removedNode = victim
	ch.background.Go(func() error { return ch.operator.RemoveNode(ctx, victim) })
	return nil
}

// rejoinRemovedNode brings back the node that was removed from the cluster, if there is one. It waits until the cluster
// has deleted its record of the node. It then restarts the node with an empty data directory, so that it joins as a new
// member.
func (ch *chain) rejoinRemovedNode(ctx context.Context) error {
	n := ch.removedNode
	if n == nil {
		return nil
	}
	ch.removedNode = nil
	if err := ch.background.Wait(); err != nil {
		return err
	}
	err := rig.Await(ctx, n.Name+" to be forgotten", func() error {
		return ch.operator.CheckForgotten(ctx, n)
	})
	if err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(n.Dir, "data")); err != nil {
		return err
	}
	ch.operator.RecordRejoin()
	if err := n.Start(); err != nil {
		return err
	}
	return rig.Await(ctx, n.Name+" to be a member again",
		func() error { return ch.cluster.CheckHealthy(ctx) })
}
