package crash

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

func keyPath(c *rig.Cluster) string { return filepath.Join(c.Dir, "key") }

// appendSecondKey adds a second key to the cluster's key file, so that swapKeys can rotate the key later.
func appendSecondKey(c *rig.Cluster) error {
	f, err := os.OpenFile(keyPath(c), os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails
	_, err = fmt.Fprintln(f, hex.EncodeToString(secret))
	return errors.Join(err, f.Close())
}

// rotateKeys rotates the cluster key, with setting as the crash point. It swaps the two keys in the key file and
// restarts the nodes one by one, the leader last. The next leader then proposes the new key.
//
// Followers get the crash point only after they have started, because they would otherwise hit it while replaying their
// log.
func (ch *chain) rotateKeys(ctx context.Context, setting string, hitNodes func() []*rig.Node) error {
	if err := swapKeys(ch.cluster); err != nil {
		return err
	}
	leader, err := ch.chooseNodesToArm(ctx, crashPoint{})
	if err != nil {
		return err
	}
	from := time.Now()
	defer func() { ch.history.RecordNodeOutage(from, time.Now()) }()
	for _, n := range otherNodes(ch.cluster, leader[0]) {
		if err := ch.restartThenArm(ctx, n, setting); err != nil || len(hitNodes()) > 0 { // the leader may have changed
			return err
		}
	}
	if err := leader[0].Stop(syscall.SIGKILL); err != nil {
		return err
	}
	if len(ch.cluster.Nodes) == 1 {
		return leader[0].Start("SP_CRASHPOINT=" + setting)
	}
	return leader[0].Start()
}

// swapKeys swaps the two keys in the cluster's key file.
func swapKeys(c *rig.Cluster) error {
	text, err := os.ReadFile(keyPath(c))
	if err != nil {
		return err
	}
	lines := strings.Fields(string(text))
	if len(lines) != 2 {
		return fmt.Errorf("%s has %d keys", keyPath(c), len(lines))
	}
	tmp := keyPath(c) + ".new"
	if err := os.WriteFile(tmp, []byte(lines[1]+"\n"+lines[0]+"\n"), 0o600); err != nil {
		return err
	}
	return os.Rename(tmp, keyPath(c))
}

// restartThenArm kills and restarts a node, and arms it once it knows a leader.
func (ch *chain) restartThenArm(ctx context.Context, n *rig.Node, setting string) error {
	if err := n.Stop(syscall.SIGKILL); err != nil {
		return err
	}
	if err := n.Start(); err != nil {
		return err
	}
	err := rig.Await(ctx, n.Name+" to know a leader", func() error { return n.CheckKnowsLeader(ctx) })
	if err != nil {
		return err
	}
	return armNode(n, setting)
}

// otherNodes returns all of the cluster's nodes except one.
func otherNodes(c *rig.Cluster, except *rig.Node) []*rig.Node {
	var out []*rig.Node
	for _, n := range c.Nodes {
		if n != except {
			out = append(out, n)
		}
	}
	return out
}

// restoreBackup makes nodes reach the crash point p during a restore. It takes a backup, and lets the jobs run briefly
// so that the restore has changes to discard. It then sets the crash point and starts the restore in the background.
//
// Just before that, it saves the finished runs as evidence, because the restore may discard them.
func (ch *chain) restoreBackup(ctx context.Context, p crashPoint, setting string) error {
	if err := ch.finishPendingEpoch(ctx); err != nil { // left over from an attempt that missed the point
		return err
	}
	nodesToArm, err := ch.chooseNodesToArm(ctx, p)
	if err != nil {
		return err
	}
	epoch, err := ch.operator.SaveBackup(ctx, ch.rand.IntN(2) == 0)
	if err != nil {
		return err
	}
	time.Sleep(1500 * time.Millisecond)
	release := ch.operator.Pause()
	err = ch.cluster.CollectFinished(ctx, &ch.earlyEvidence)
	for _, n := range nodesToArm {
		err = errors.Join(err, armNode(n, setting))
	}
	if err != nil {
		release()
		return err
	}
	ch.pendingEpoch = epoch
	ch.background.Go(func() error {
		defer release()
		return ch.operator.RestoreBackup(ctx, epoch)
	})
	return nil
}

// formByJoining starts the nodes and forms the cluster as an operator would, by letting them join each other. Tests of
// "saltpeter recover" need this, because a cluster with a static list of peers can't be recovered.
func (ch *chain) formByJoining(ctx context.Context) error {
	for _, n := range ch.cluster.Nodes {
		n.Args, n.Env = ch.cluster.JoinArgs(), crashEnv(n)
		if err := n.Start(); err != nil {
			return err
		}
	}
	return ch.cluster.Bootstrap(ctx)
}

// recoverFromLostMajority kills the followers and then the leader, and recovers the leader as a single-node cluster. It
// restarts that node with setting as its crash point, and the node begins a new epoch.
//
// The damage function is called on the stopped leader before the recovery. The leader's data directory contains every
// acknowledged change, unless that function deletes some.
func (ch *chain) recoverFromLostMajority(ctx context.Context, setting string, damage func(*rig.Node) error) error {
	if len(ch.cluster.Nodes) == 1 {
		return errors.New("the point was not passed, and a cluster can be recovered once")
	}
	// Some runs must be unfinished at the kill.
	if err := ch.cluster.WaitForRunning(ctx, "chatty", 1, math.MaxInt); err != nil {
		return err
	}
	release := ch.operator.Pause()
	leader, err := ch.cluster.WaitForLeader(ctx)
	if err != nil {
		release()
		return err
	}
	epoch, err := ch.operator.LoseMajority(func() (err error) {
		for _, n := range append(otherNodes(ch.cluster, leader), leader) {
			err = errors.Join(err, n.Stop(syscall.SIGKILL))
		}
		return err
	})
	from := time.Now()
	if err == nil {
		err = damage(leader)
	}
	if err == nil {
		err = runRecoverCommand(ctx, leader)
	}
	if err == nil {
		ch.cluster.Nodes = []*rig.Node{leader}
		err = leader.Start("SP_CRASHPOINT=" + setting)
	}
	ch.history.RecordNodeOutage(from, time.Now())
	if err != nil {
		release()
		return err
	}
	ch.pendingEpoch = epoch
	ch.background.Go(func() error {
		defer release()
		return ch.operator.WaitForRecovery(ctx, epoch)
	})
	return nil
}

// runRecoverCommand runs "saltpeter recover" on the data directory of a stopped node.
func runRecoverCommand(ctx context.Context, n *rig.Node) error {
	cmd := exec.CommandContext(ctx, n.Cluster.Bin.Node, "recover", "-y", "--data-dir", filepath.Join(n.Dir, "data"))
	if out, err := cmd.CombinedOutput(); err != nil || !bytes.Contains(out, []byte("Recovered.")) {
		return fmt.Errorf("recover %s: %w\n%s", n.Name, err, out)
	}
	return nil
}

// finishPendingEpoch waits for the restore or recovery that is running in the background, if there is one. It then ends
// the maintenance window with which the new epoch begins.
func (ch *chain) finishPendingEpoch(ctx context.Context) error {
	if ch.pendingEpoch == nil {
		return nil
	}
	epoch := ch.pendingEpoch
	ch.pendingEpoch = nil
	if err := ch.background.Wait(); err != nil {
		return err
	}
	return ch.operator.EndEpochMaintenance(ctx, epoch)
}
