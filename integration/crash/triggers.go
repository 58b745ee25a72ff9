package crash

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// reducedOutputTotal is the output_total that makes retention drop output. It is less than bulkRuns runs of jobBulk
// write.
const (
	reducedOutputTotal = 3 << 19
	bulkRuns           = 8
)

// setOutputTotal sets output_total, the limit on stored output, in the configuration files. Zero selects the default.
//
// It also changes a job's definition, so that the files differ from every earlier revision. If the leader changed in
// the meantime, the new leader would not activate files that match an earlier revision.
func (ch *chain) setOutputTotal(bytes int) error {
	ch.cluster.OutputTotal = bytes
	ch.cluster.EditVersion++
	return ch.cluster.WriteConfig()
}

// resetOutputTotal restores the default output_total, which drops no output, and waits until it is active.
func (ch *chain) resetOutputTotal(ctx context.Context) error {
	if err := ch.setOutputTotal(0); err != nil {
		return err
	}
	return rig.Await(ctx, "all output to be kept", func() error {
		var job struct {
			OutputLimit int `json:"output_limit"`
		}
		err := ch.cluster.Get(ctx, "/jobs/"+jobBulk, &job)
		if err == nil && job.OutputLimit != 1<<20 {
			err = fmt.Errorf("the limit of a machine is %d", job.OutputLimit)
		}
		return err
	})
}

// writeBulkOutput produces more output than reducedOutputTotal allows. It then collects all finished runs as evidence,
// before retention can delete their output.
func (ch *chain) writeBulkOutput(ctx context.Context) error {
	if err := ch.resetOutputTotal(ctx); err != nil {
		return err
	}
	for _, n := range ch.cluster.Nodes {
		if err := armNode(n, ""); err != nil { // an earlier case's segments may still be being compacted
			return err
		}
	}
	var ids []string
	for range bulkRuns {
		id, err := ch.bulkOperator.StartManualRun(ctx, jobBulk)
		if err != nil {
			return err
		}
		ids = append(ids, id)
	}
	for _, id := range ids {
		err := rig.Await(ctx, "the end of "+id, func() error {
			var run rig.Run
			if err := ch.cluster.Get(ctx, "/runs/"+id, &run); err != nil {
				return err
			}
			if run.Ended == nil {
				return fmt.Errorf("it is %s", run.State)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return ch.cluster.CollectFinished(ctx, &ch.earlyEvidence)
}

// skewClocks sets all clocks ahead until the cluster has claimed runs for future times, and then sets them back with
// the crash point armed. This leaves each job's high-water mark (the last scheduled time that was handled) far in the
// future.
func (ch *chain) skewClocks(ctx context.Context, p crashPoint, setting string) error {
	isSingleNode := len(ch.cluster.Nodes) == 1
	ahead := 15 * time.Second
	if isSingleNode { // a single node needs 10 s before it trusts its clock
		ahead = 30 * time.Second
	}
	from := time.Now()
	err := ch.setClockOffset(ahead, "")
	if err == nil {
		err = rig.Await(ctx, "a tick of the future to be claimed",
			func() error { return ch.checkClaimedAfter(ctx, time.Now().Add(ahead-5*time.Second)) })
	}
	if err == nil && !isSingleNode {
		var nodesToArm []*rig.Node
		nodesToArm, err = ch.chooseNodesToArm(ctx, p)
		for _, n := range nodesToArm {
			err = errors.Join(err, armNode(n, setting))
		}
	}
	err = errors.Join(err, ch.setClockOffset(0, setting))
	ch.history.RecordClockSkew(from, time.Now(), ahead)
	return err
}

// checkClaimedAfter returns an error unless a tick after the given time has been claimed.
func (ch *chain) checkClaimedAfter(ctx context.Context, at time.Time) error {
	runs, err := rig.List[rig.Run](ctx, ch.cluster, "/jobs/"+jobTick+"/runs")
	if err != nil {
		return err
	}
	for _, run := range runs {
		if run.Scheduled != nil && run.Scheduled.After(at) {
			return nil
		}
	}
	return errors.New("none")
}

// setClockOffset sets how far the wall clocks of all nodes are ahead. In a single-node cluster it also restarts the
// node, because a lone node distrusts its clock for a while after a jump. The setting argument is the crash point for
// that restart.
func (ch *chain) setClockOffset(ahead time.Duration, setting string) error {
	n := ch.cluster.Nodes[0]
	isSingleNode := len(ch.cluster.Nodes) == 1
	from := time.Now()
	if isSingleNode {
		if err := n.Stop(syscall.SIGKILL); err != nil {
			return err
		}
	}
	tmp := clockPath(ch.cluster) + ".new"
	err := os.WriteFile(tmp, []byte(ahead.String()), 0o644)
	if err == nil {
		err = os.Rename(tmp, clockPath(ch.cluster))
	}
	if err == nil && isSingleNode {
		err = n.Start("SP_CRASHPOINT=" + setting)
		ch.history.RecordNodeOutage(from, time.Now())
	}
	return err
}
