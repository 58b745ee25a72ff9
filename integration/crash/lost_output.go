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

const (
	// minSegmentAge is the age of a segment's index after which every node has taken a snapshot that includes the
	// segment.
	minSegmentAge = 12 * time.Second
	// lossDetectionDelay is the time that the leader needs to check twice for segments that no node has.
	lossDetectionDelay = 11 * time.Second
)

// loseOutput kills all nodes, deletes one output segment from all of them, and restarts them with the crash point p
// armed.
//
// In a three-node cluster, it also deletes a second segment from only two nodes, and starts the third node late. This
// tests that the leader declares no segment lost while a node that may still have it is down.
func (ch *chain) loseOutput(ctx context.Context, p crashPoint, setting string) error {
	if err := ch.waitForReadableOutput(ctx); err != nil { // an earlier attempt may have missed the point
		return err
	}
	var segments []string
	err := rig.WaitFor(ctx, 60*time.Second, "two segments of output that a snapshot names", func() (err error) {
		segments, err = ch.pickOldSegments()
		return err
	})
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
		err := rig.WaitFor(ctx, 40*time.Second, n.Name+" to know a leader",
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

// pickOldSegments returns two random segments that all nodes have and that their latest snapshots include.
func (ch *chain) pickOldSegments() ([]string, error) {
	var segments []string
	for i, n := range ch.cluster.Nodes {
		files, err := os.ReadDir(segmentDir(n))
		if err != nil {
			return nil, err
		}
		var onThisNode []string
		for _, file := range files {
			name, sealed := strings.CutSuffix(file.Name(), ".idx")
			info, err := file.Info()
			if sealed && err == nil && time.Since(info.ModTime()) > minSegmentAge {
				onThisNode = append(onThisNode, name)
			}
		}
		if i == 0 {
			segments = onThisNode
		}
		segments = slices.DeleteFunc(segments, func(name string) bool { return !slices.Contains(onThisNode, name) })
	}
	if len(segments) < 2 {
		return nil, fmt.Errorf("there are %d", len(segments))
	}
	ch.rand.Shuffle(len(segments), func(i, j int) { segments[i], segments[j] = segments[j], segments[i] })
	return segments[:2], nil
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
	return rig.WaitFor(ctx, 40*time.Second, "output to be readable on every node", func() error {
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
