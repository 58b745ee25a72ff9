//go:build system

package form

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/client"
)

// bulkJobYAML defines a job with so much output that restoring a backup of it takes many log entries.
const bulkJobYAML = `
bulk:
  schedule: '0 0 1 1 *'
  targets: m1,m2,m3
  target_type: list
  command: 'seq 1 70000 | sed "s/^/$SP_MACHINE_ID /"'
`

// TestRestoreIgnoresAbandonedUploads runs three overlapping restores. One client disconnects while its backup is being
// written to the replicated state. A second client sends half of the same backup and stalls. A third client then
// restores a newer backup, which must be complete and must stay active when the second client continues.
func TestRestoreIgnoresAbandonedUploads(t *testing.T) {
	tc := newTestCluster(t)
	tc.writeExtraConfig(bulkJobYAML)
	leader := tc.formCluster()
	follower, other := leader%3+1, (leader+1)%3+1
	tc.runToCompletion(leader, "bulk", "bulk-1")
	bulkRun := tc.runToCompletion(leader, "bulk", "bulk-2")
	tc.spctl(leader, 0, "maintenance", "on", "--all", "--forever")
	olderBackup := tc.saveBackup(leader, "older")
	tc.spctl(leader, 0, "maintenance", "off", "--all")
	markerRun := tc.runToCompletion(leader, "tick", "marker")
	tc.spctl(leader, 0, "maintenance", "on", "--all", "--forever")
	newerBackup := tc.saveBackup(leader, "newer")

	firstHalf, secondHalf := olderBackup[:len(olderBackup)/2], olderBackup[len(olderBackup)/2:]
	pipeReader, pipeWriter := io.Pipe()
	slowErr := make(chan error, 1)
	go func() {
		_, err := tc.nodes[other].RestoreSnapshot(t.Context(), io.MultiReader(bytes.NewReader(firstHalf), pipeReader),
			false, false)
		slowErr <- err
	}()
	tc.waitForSpooledBytes(other, 1)
	tc.abandonRestore(follower, olderBackup)

	got, err := tc.nodes[leader].RestoreSnapshot(t.Context(), bytes.NewReader(newerBackup), false, false)
	if err != nil || got.Value.Epoch != 2 || got.Value.LeftOut != 0 || got.Value.Reached != 3 {
		t.Fatalf("restore = %+v, %v, want epoch 2 on 3 nodes with nothing left out", got.Value, err)
	}
	go func() {
		_, err := pipeWriter.Write(secondHalf)
		_ = pipeWriter.CloseWithError(err) // a nil error ends the body normally
	}()
	if err := <-slowErr; saltpeter.CodeOf(err) != saltpeter.CodeConflict {
		t.Errorf("slow restore = %v, want CodeConflict", err)
	}
	for i := 1; i <= 3; i++ {
		if _, err := tc.nodes[i].Run(t.Context(), markerRun); err != nil {
			t.Errorf("n%d lacks the run from the newer backup: %v", i, err)
		}
		for _, machine := range []string{"m1", "m2", "m3"} {
			var output bytes.Buffer
			err := tc.nodes[i].Output(t.Context(), bulkRun, machine, 0, false, &output)
			if err != nil || !bytes.Equal(output.Bytes(), expectedBulkOutput(machine)) {
				t.Errorf("output of %s on n%d differs from the original (%d bytes, error %v)",
					machine, i, output.Len(), err)
			}
		}
	}
	got, err = tc.nodes[follower].RestoreSnapshot(t.Context(), bytes.NewReader(newerBackup), true, false)
	if err != nil || got.Value.Epoch != 2 {
		t.Errorf("final restore = %+v, %v, want epoch 2", got.Value, err)
	}
}

func expectedBulkOutput(machine string) []byte {
	var b bytes.Buffer
	for i := range 70000 {
		fmt.Fprintf(&b, "%s %d\n", machine, i+1)
	}
	return b.Bytes()
}

// runToCompletion starts the job through node i, waits for the run to end and returns its ID.
func (tc *testCluster) runToCompletion(i int, job, key string) (run string) {
	tc.t.Helper()
	started, err := tc.nodes[i].Start(tc.t.Context(), client.Start{Job: job, Key: key})
	if err != nil {
		tc.t.Fatal(err)
	}
	run = started.Value.ID
	tc.waitFor("the end of "+run, func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[i].Run(ctx, run)
		return err == nil && got.Value.Ended != 0, err
	})
	return run
}

func (tc *testCluster) saveBackup(i int, name string) []byte {
	tc.t.Helper()
	file := tc.dir + "/" + name
	tc.spctl(i, 0, "snapshot", "save", file, "--with-output")
	b, err := os.ReadFile(file)
	if err != nil {
		tc.t.Fatal(err)
	}
	return b
}

// waitForSpooledBytes waits until node i has received at least minBytes of a backup that is being uploaded.
func (tc *testCluster) waitForSpooledBytes(i int, minBytes int64) {
	tc.t.Helper()
	tc.waitFor("the backup to arrive", func(context.Context) (bool, error) {
		got, err := tc.spooledBytes(i)
		return got >= minBytes, err
	})
}

// spooledBytes returns the size of node i's temporary file for a backup that is being restored, or -1 if there is no
// such file.
func (tc *testCluster) spooledBytes(i int) (int64, error) {
	names, err := filepath.Glob(tc.dataDir(i) + "/restore-*")
	if err != nil || len(names) == 0 {
		return -1, err
	}
	info, err := os.Stat(names[0])
	if err != nil {
		return -1, err
	}
	return info.Size(), nil
}

// abandonRestore uploads a backup to node i, and cancels the request when only some of the backup's parts are in the
// log.
func (tc *testCluster) abandonRestore(i int, backup []byte) {
	tc.t.Helper()
	before := tc.appliedIndex(i)
	ctx, cancel := context.WithCancel(tc.t.Context())
	defer cancel()
	restoreErr := make(chan error, 1)
	go func() {
		_, err := tc.nodes[i].RestoreSnapshot(ctx, bytes.NewReader(backup), false, false)
		restoreErr <- err
	}()
	tc.waitForSpooledBytes(i, int64(len(backup)))
	for tc.appliedIndex(i) < before+3 {
		time.Sleep(time.Millisecond)
	}
	cancel()
	if err := <-restoreErr; !errors.Is(err, context.Canceled) {
		tc.t.Fatalf("restore = %v, want it canceled before it finished", err)
	}
	tc.waitFor("the abandoned backup to go", func(context.Context) (bool, error) {
		got, err := tc.spooledBytes(i)
		return got < 0, err
	})
	entries, parts := tc.appliedIndex(i)-before, uint64(len(backup)/(96<<10))
	tc.t.Logf("left after %d entries, for %d parts", entries, parts)
	if entries >= parts {
		tc.t.Fatal("the restore was not abandoned partway through")
	}
}

// appliedIndex returns the index of the last log entry that node i has applied.
func (tc *testCluster) appliedIndex(i int) uint64 {
	tc.t.Helper()
	got, err := tc.nodes[i].Cluster(tc.t.Context())
	if err != nil {
		tc.t.Fatal(err)
	}
	for _, m := range got.Value.Members {
		if m.Self {
			return *m.Applied
		}
	}
	tc.t.Fatalf("n%d is not in the member list: %+v", i, got.Value)
	return 0
}
