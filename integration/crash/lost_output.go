package crash

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// lossDetectionDelay is the time that the leader needs to check twice for segments that no node has.
const lossDetectionDelay = 11 * time.Second

// loseOutput kills all nodes, deletes one output segment from all of them, and restarts them with the crash point p
// armed.
//
// In a three-node cluster, it also deletes a second segment from only two nodes, and starts the third node late. This
// tests that the leader declares no segment lost while a node that may still have it is down.
func (ch *chain) loseOutput(ctx context.Context, p crashPoint, setting string) error {
	if err := ch.waitForReadableOutput(ctx); err != nil { // an earlier attempt may have missed the point
		return err
	}
	segments, err := ch.pickOldSegments(ctx)
	if err != nil {
		return err
	}
	from := time.Now()
	for _, n := range ch.cluster.Nodes {
		if err := n.Stop(syscall.SIGKILL); err != nil {
			return err
		}
	}
	if err := ch.deleteChosenSegments(segments); err != nil {
		return err
	}
	earlyNodes := ch.cluster.Nodes
	lateNodes := []*rig.Node(nil)
	if len(earlyNodes) > 2 {
		earlyNodes, lateNodes = earlyNodes[:2], earlyNodes[2:]
	}
	err = ch.startThenArm(ctx, earlyNodes, p, setting)
	for _, n := range lateNodes {
		time.Sleep(lossDetectionDelay)
		err = errors.Join(err, n.Start())
	}
	ch.history.RecordNodeOutage(from, time.Now())
	return err
}

// startThenArm starts the nodes and arms some of them once they know a leader. A node that was armed earlier would hit
// the point while replaying its log.
func (ch *chain) startThenArm(ctx context.Context, nodes []*rig.Node, p crashPoint, setting string) error {
	for _, n := range nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	for _, n := range nodes {
		err := rig.Await(ctx, n.Name+" to know a leader",
			func() error { return n.CheckKnowsLeader(ctx) })
		if err != nil {
			return err
		}
	}
	nodesToArm, err := ch.chooseNodesToArm(ctx, p)
	for _, n := range nodesToArm {
		if n.Alive() {
			err = errors.Join(err, armNode(n, setting))
		}
	}
	return err
}

func segmentDir(n *rig.Node) string { return filepath.Join(n.Dir, "data", "segments", "output") }

// pickOldSegments waits for two segments that all nodes have and that their latest snapshots include, and returns them.
func (ch *chain) pickOldSegments(ctx context.Context) (segments []string, err error) {
	err = rig.Await(ctx, "two segments of output that all snapshots include", func() error {
		if segments = ch.listSealedSegments(); len(segments) < 2 {
			return fmt.Errorf("%d are sealed", len(segments))
		}
		if err := ch.waitForSnapshots(ctx); err != nil {
			return err
		}
		remaining := ch.listSealedSegments()
		segments = slices.DeleteFunc(segments, func(name string) bool { return !slices.Contains(remaining, name) })
		if len(segments) < 2 {
			return fmt.Errorf("%d are left after a compaction", len(segments))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	ch.rand.Shuffle(len(segments), func(i, j int) { segments[i], segments[j] = segments[j], segments[i] })
	return segments[:2], nil
}

// listSealedSegments returns the segments that are complete on all nodes.
func (ch *chain) listSealedSegments() (segments []string) {
	nodeCounts := map[string]int{}
	for _, n := range ch.cluster.Nodes {
		indexes, _ := filepath.Glob(segmentDir(n) + "/*.idx") // fails only for a malformed pattern
		for _, path := range indexes {
			name := strings.TrimSuffix(filepath.Base(path), ".idx")
			nodeCounts[name]++
			if nodeCounts[name] == len(ch.cluster.Nodes) {
				segments = append(segments, name)
			}
		}
	}
	return segments
}

// waitForSnapshots waits until each node has a snapshot with all entries that are committed now.
func (ch *chain) waitForSnapshots(ctx context.Context) error {
	var status struct {
		Index uint64 `json:"index"`
	}
	if err := ch.cluster.Get(ctx, "/status", &status); err != nil {
		return err
	}
	isNewEnough := func(dir string) bool {
		var term, index uint64
		_, err := fmt.Sscanf(filepath.Base(dir), "%d-%d-", &term, &index)
		return err == nil && index >= status.Index
	}
	return rig.Await(ctx, "a snapshot on each node", func() error {
		for _, n := range ch.cluster.Nodes {
			dirs, _ := filepath.Glob(n.Dir + "/data/raft/snapshots/*[0-9]") // an unfinished one ends in ".tmp"
			if !slices.ContainsFunc(dirs, isNewEnough) {
				return fmt.Errorf("%s has %v, want index %d", n.Name, dirs, status.Index)
			}
		}
		return nil
	})
}

// deleteChosenSegments deletes segments[0] from all nodes. If there are several nodes, it also deletes segments[1] from
// the first two.
func (ch *chain) deleteChosenSegments(segments []string) error {
	err := ch.recordLostSegment(ch.cluster.Nodes[0], segments[0])
	for i, n := range ch.cluster.Nodes {
		toDelete := segments[:1]
		if i < 2 && len(ch.cluster.Nodes) > 1 {
			toDelete = segments
		}
		err = errors.Join(err, removeSegments(n, toDelete...))
	}
	return err
}

// recordLostSegment copies a segment's contents into the history. Call it before deleting the segment.
func (ch *chain) recordLostSegment(n *rig.Node, name string) error {
	data, err := os.ReadFile(filepath.Join(segmentDir(n), name+".seg"))
	if err == nil {
		ch.history.RecordLostOutput(data)
	}
	return err
}

func removeSegments(n *rig.Node, names ...string) (err error) {
	for _, name := range names {
		for _, suffix := range []string{".seg", ".idx"} {
			err = errors.Join(err, os.Remove(filepath.Join(segmentDir(n), name+suffix)))
		}
	}
	return err
}

// waitForReadableOutput waits until every node serves output. A node serves no output while it is missing a segment.
func (ch *chain) waitForReadableOutput(ctx context.Context) error {
	return rig.Await(ctx, "output to be readable on every node", func() error {
		runs, err := rig.List[rig.Run](ctx, ch.cluster, "/jobs/"+jobTick+"/runs")
		if err != nil {
			return err
		}
		for _, run := range runs {
			if run.Ended != nil {
				return ch.cluster.GetOnAllNodes(ctx, "/runs/"+url.PathEscape(run.ID)+"/machines/m1/output?format=raw")
			}
		}
		return errors.New("no run has ended")
	})
}
