//go:build system

package crash

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// TestRecoverSurvivorWithMissingOutput destroys two of three nodes with their data, and deletes an output segment from
// the third. This simulates the other nodes dying before the survivor has fetched all segments in its snapshot. After
// recovery, the survivor must start, report the size of each gap, serve all other output intact and run jobs.
func TestRecoverSurvivorWithMissingOutput(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	cluster, err := newCrashCluster(newTestDir(t), mustBuild(t), 3, outputLossWorkload(), rig.GenerousTimeouts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Kill)
	cluster.Env = append(cluster.Env, "SP_SNAPSHOT_LOGS=120", "SP_SEGMENT_BYTES=65536", "SP_FED=1")
	ch := &chain{cluster: cluster, history: rig.NewHistory(), rand: rand.New(rand.NewPCG(1, 7)), logf: t.Logf}
	ch.operator = &rig.Operator{Cluster: cluster, History: ch.history, KeyPrefix: "k", NoMaintenance: true}
	if err := ch.formByJoining(ctx); err != nil {
		t.Fatal(err)
	}
	ch.history.JobsActiveAt = time.Now()
	segments, err := ch.pickOldSegments(ctx)
	if err != nil {
		t.Fatal(err)
	}
	originalNodes := cluster.Nodes
	err = ch.recoverFromLostMajority(ctx, "", func(survivor *rig.Node) error {
		for _, n := range otherNodes(cluster, survivor) {
			if err := os.RemoveAll(filepath.Join(n.Dir, "data")); err != nil {
				return err
			}
		}
		if err := ch.recordLostSegment(survivor, segments[0]); err != nil {
			return err
		}
		return removeSegments(survivor, segments[0])
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := ch.finishPendingEpoch(ctx); err != nil {
		t.Fatal(err)
	}
	if err := ch.waitForReadableOutput(ctx); err != nil {
		t.Error(err)
	}
	recoveredAt := time.Now()
	await.NoError(t, "a run after the recovery", func() error {
		runs, err := rig.List[rig.Run](ctx, cluster, "/jobs/"+jobTick+"/runs")
		isNewSuccess := func(run rig.Run) bool { return run.State == "ok" && run.Claimed.After(recoveredAt) }
		if !slices.ContainsFunc(runs, isNewSuccess) {
			return errors.Join(err, errors.New("none is ok"))
		}
		return nil
	})
	violations, err := ch.drainAndCheck(ctx, nil)
	if err != nil {
		t.Fatalf("%v%s", err, cluster.LogTails())
	}
	for _, v := range violations {
		t.Error(v.Summary())
	}
	if len(originalNodes) != 3 || len(cluster.Nodes) != 1 || ch.missingBytes == 0 {
		t.Errorf("%d of %d nodes remain, %d output bytes missing; want 1 of 3 and some missing",
			len(cluster.Nodes), len(originalNodes), ch.missingBytes)
	}
	t.Logf("%d bytes of output are said to be lacking", ch.missingBytes)
}
