package crash

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// runCase arms the case's point, makes a process hit it, restarts or resumes that process, and lets the jobs run for a
// moment. It returns the number of hits.
func (ch *chain) runCase(ctx context.Context, testCase Case) (hits int, err error) {
	p, ok := findPoint(testCase.Point)
	if !ok {
		return 0, fmt.Errorf("there is no point %q", testCase.Point)
	}
	if p.isInWrapper() {
		return ch.crashWrapper(ctx, testCase)
	}
	if hits, err = ch.crashNode(ctx, p, testCase); err != nil {
		return hits, err
	}
	if err = errors.Join(ch.finishPendingEpoch(ctx), ch.rejoinRemovedNode(ctx)); err != nil {
		return hits, err
	}
	err = ch.waitForRecovery(ctx)
	switch p.trigger {
	case byRetention:
		err = errors.Join(err, ch.resetOutputTotal(ctx))
		ch.earlyEvidence.OutputExpiresUntil = time.Now()
	case byOutputLoss:
		err = errors.Join(err, ch.waitForReadableOutput(ctx))
	case byCatchUp:
		err = errors.Join(err, ch.waitUntilCaughtUp(ctx))
	case byPlannedStart:
		err = errors.Join(err, ch.background.Wait())
	}
	return hits, err
}

func findPoint(name string) (crashPoint, bool) {
	for _, p := range append(nodePoints(), wrapperPoints()...) {
		if p.name == name {
			return p, true
		}
	}
	return crashPoint{}, false
}

// waitForRecovery waits for a leader, and then for one to two more seconds. It returns an error if any node has exited.
func (ch *chain) waitForRecovery(ctx context.Context) error {
	_, err := ch.cluster.WaitForLeader(ctx)
	time.Sleep(time.Second + time.Duration(ch.rand.IntN(1000))*time.Millisecond)
	return errors.Join(err, ch.cluster.CheckAllAlive())
}

// crashWrapper makes a wrapper hit the test case's crash point, and returns the number of hits. It writes the point to
// the file from which wrappers read it, and repeats that until there is a hit or await.Limit expires.
func (ch *chain) crashWrapper(ctx context.Context, testCase Case) (int, error) {
	countHits := func() (n int) {
		for _, hit := range readHits(wrapperCrashLogPath(ch.cluster)) {
			if hit.point == testCase.Point && hit.action == testCase.Action {
				n++
			}
		}
		return n
	}
	hitsBefore := countHits()
	for deadline := time.Now().Add(await.Limit); countHits() == hitsBefore; {
		if ctx.Err() != nil || time.Now().After(deadline) {
			return 0, ctx.Err()
		}
		if err := writeArmFile(wrapperArmPath(ch.cluster), testCase.Point+":"+testCase.Action); err != nil {
			return 0, err
		}
		for retryAt := time.Now().Add(5 * time.Second); countHits() == hitsBefore && time.Now().Before(retryAt); {
			time.Sleep(20 * time.Millisecond)
		}
	}
	_ = os.Remove(wrapperArmPath(ch.cluster)) // a wrapper may have claimed the file already
	time.Sleep(time.Second)
	return countHits() - hitsBefore, nil
}

// crashNode arms nodes repeatedly, until a node hits the point or await.Limit expires. It then restarts or resumes the
// nodes that hit the point, and returns their number.
func (ch *chain) crashNode(ctx context.Context, p crashPoint, testCase Case) (int, error) {
	setting := testCase.Point + ":" + testCase.Action
	hitsBefore := make(map[*rig.Node]int)
	for _, n := range ch.cluster.Nodes {
		hitsBefore[n] = len(readHits(nodeCrashLogPath(n)))
	}
	hitNodes := func() (nodes []*rig.Node) {
		for _, n := range ch.cluster.Nodes {
			if len(readHits(nodeCrashLogPath(n))) > hitsBefore[n] {
				nodes = append(nodes, n)
			}
		}
		return nodes
	}
	for deadline := time.Now().Add(await.Limit); len(hitNodes()) == 0 && time.Now().Before(deadline); {
		if err := ch.armAndTrigger(ctx, p, setting, hitNodes); err != nil {
			return 0, err
		}
		for retryAt := time.Now().Add(p.trigger.retryInterval()); len(hitNodes()) == 0 && time.Now().Before(retryAt); {
			time.Sleep(20 * time.Millisecond)
		}
		// Disarm the other nodes, so that none hits the point while the next attempt is prepared or the crashed nodes
		// are restarted.
		for _, n := range ch.cluster.Nodes {
			if n.Alive() && len(readHits(nodeCrashLogPath(n))) == hitsBefore[n] {
				if err := armNode(n, ""); err != nil {
					return 0, err
				}
			}
		}
		time.Sleep(200 * time.Millisecond) // other nodes may be about to hit the point too
	}

	// A busy node may log its hit long after it has passed the point.
	hits := 0
	for nodes := hitNodes(); len(nodes) > 0; nodes = hitNodes() {
		hits += len(nodes)
		for _, n := range nodes {
			hitsBefore[n] = len(readHits(nodeCrashLogPath(n)))
		}
		if err := ch.restartOrResume(ctx, nodes, testCase.Action, time.Now()); err != nil {
			return hits, err
		}
	}
	return hits, nil
}

// restartOrResume restarts killed nodes after a short random delay, or resumes stopped nodes after stopDuration. It
// then waits for a leader and records the outage.
func (ch *chain) restartOrResume(ctx context.Context, nodes []*rig.Node, action string, from time.Time) error {
	if len(nodes) == 0 {
		return nil
	}
	if action == "stop" {
		time.Sleep(stopDuration - time.Since(from))
		for _, n := range nodes {
			if err := armNode(n, ""); err != nil {
				return err
			}
			if err := resumeStopped(ctx, n.Pid()); err != nil {
				return err
			}
		}
	} else {
		time.Sleep(time.Duration(ch.rand.IntN(1000)) * time.Millisecond)
		for _, n := range nodes {
			if err := n.WaitForExit(); err != nil {
				return err
			}
			if err := n.Start(); err != nil {
				return err
			}
		}
	}
	_, err := ch.cluster.WaitForLeader(ctx)
	ch.history.RecordNodeOutage(from, time.Now())
	return err
}

// armAndTrigger arms nodes with setting, and performs the action that makes them reach p.
func (ch *chain) armAndTrigger(ctx context.Context, p crashPoint, setting string, hitNodes func() []*rig.Node) error {
	switch {
	case p.trigger == byNodeStart:
		return ch.restartLeaderArmed(ctx, setting, hitNodes)
	case p.trigger == byReconnect && ch.rand.IntN(len(ch.cluster.Nodes)) == 0:
		// Standby wrappers stay with their node, so each node must get its turn to be restarted.
		return ch.restartLeaderArmed(ctx, setting, hitNodes)
	case p.trigger == byClockSkew:
		return ch.skewClocks(ctx, p, setting)
	case p.trigger == byKeyRotation:
		return ch.rotateKeys(ctx, setting, hitNodes)
	case p.trigger == byRestore:
		return ch.restoreBackup(ctx, p, setting)
	case p.trigger == byRecovery:
		return ch.recoverFromLostMajority(ctx, setting, func(*rig.Node) error { return nil })
	case p.trigger == byRemoval:
		return ch.removeFollower(ctx, p, setting)
	case p.trigger == byOutputLoss:
		return ch.loseOutput(ctx, p, setting)
	case p.trigger == byCatchUp:
		if err := ch.missScheduledTime(ctx); err != nil {
			return err
		}
		return ch.restartLeaderArmed(ctx, setting, hitNodes) // a new leader pings at once
	case p.trigger == byRetention:
		if err := ch.writeBulkOutput(ctx); err != nil {
			return err
		}
	}
	nodesToArm, err := ch.chooseNodesToArm(ctx, p)
	if err != nil {
		return err
	}
	for _, n := range nodesToArm {
		if err := armNode(n, setting); err != nil {
			return err
		}
	}
	switch p.trigger {
	case byConfigEdit:
		ch.cluster.EditVersion++
		return ch.cluster.WriteConfig()
	case byRetention:
		return ch.setOutputTotal(reducedOutputTotal)
	case bySilentWrapper:
		return writeArmFile(wrapperArmPath(ch.cluster), "claim.before:kill")
	case byMaintenance:
		go func() {
			// Pause the operator's own actions, which could otherwise end this window or have theirs ended.
			defer ch.operator.Pause()()
			_ = ch.operator.RunShortMaintenance(ctx, 7)
		}()
	case byToken:
		go func() { _ = ch.operator.CreateAndRevokeToken(ctx) }()
	case byPlannedStart:
		ch.background.Go(func() error {
			defer ch.operator.Pause()()
			return ch.operator.PlanAndCancelStarts(ctx)
		})
	case byReconnect:
		return ch.restartOtherNode(nodesToArm[0])
	}
	return nil
}

// chooseNodesToArm returns the leader. For a point that followers reach too, it sometimes returns one follower or all
// nodes instead.
func (ch *chain) chooseNodesToArm(ctx context.Context, p crashPoint) ([]*rig.Node, error) {
	if len(ch.cluster.Nodes) == 1 {
		return ch.cluster.Nodes, nil
	}
	leader, err := ch.cluster.WaitForLeader(ctx)
	if err != nil || !p.isReachedByFollowers() {
		return []*rig.Node{leader}, err
	}
	switch ch.rand.IntN(4) {
	case 0:
		return ch.cluster.Nodes, nil
	case 1:
		for _, n := range ch.cluster.Nodes {
			if n != leader {
				return []*rig.Node{n}, nil
			}
		}
	}
	return []*rig.Node{leader}, nil
}

// restartLeaderArmed arms the followers, if there are any. It then kills the leader and restarts it with the point
// armed.
func (ch *chain) restartLeaderArmed(ctx context.Context, setting string, hitNodes func() []*rig.Node) error {
	from := time.Now()
	victim := ch.cluster.Nodes[0]
	if len(ch.cluster.Nodes) > 1 {
		leader, err := ch.chooseNodesToArm(ctx, crashPoint{})
		if err != nil {
			return err
		}
		victim = leader[0]
		for _, n := range ch.cluster.Nodes {
			if n != victim {
				if err := armNode(n, setting); err != nil {
					return err
				}
			}
		}
	}
	if len(hitNodes()) > 0 {
		return nil
	}
	if err := victim.Stop(syscall.SIGKILL); err != nil {
		return err
	}
	if err := victim.Start("SP_CRASHPOINT=" + setting); err != nil {
		return err
	}
	ch.history.RecordNodeOutage(from, time.Now())
	return nil
}

// restartOtherNode kills and restarts a random node other than armed, so that its wrappers reconnect to another node.
func (ch *chain) restartOtherNode(armed *rig.Node) error {
	from := time.Now()
	others := slices.DeleteFunc(slices.Clone(ch.cluster.Nodes), func(n *rig.Node) bool { return n == armed })
	victim := others[ch.rand.IntN(len(others))]
	if err := victim.Stop(syscall.SIGKILL); err != nil {
		return err
	}
	if err := victim.Start(); err != nil {
		return err
	}
	ch.history.RecordNodeOutage(from, time.Now())
	return nil
}
