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
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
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
	tc.useLongTimeouts() // an election would end the restores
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

	// A restore can finish before its client disconnects. Then the test begins again.
	var finishSlowRestore func() error
	await.True(t, "a restore that is abandoned partway through", func() bool {
		finishSlowRestore = tc.beginSlowRestore(other, olderBackup)
		if tc.abandonRestore(follower, olderBackup) {
			return true
		}
		_ = finishSlowRestore() // a conflict
		return false
	})
	wantEpoch := tc.epoch(leader, newerBackup) + 1

	got, err := tc.nodes[leader].RestoreSnapshot(t.Context(), bytes.NewReader(newerBackup), false, false)
	if err != nil || got.Value.Epoch != wantEpoch || got.Value.LeftOut != 0 || got.Value.MembersApplied != 3 {
		t.Fatalf("restore = %+v, %v, want epoch %d on 3 nodes with nothing left out", got.Value, err, wantEpoch)
	}
	if err := finishSlowRestore(); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("slow restore = %v, want CodeConflict", err)
	}
	for i := 1; i <= 3; i++ {
		if _, err := tc.nodes[i].Run(t.Context(), markerRun); err != nil {
			t.Errorf("n%d lacks the run from the newer backup: %v", i, err)
		}
		for _, machine := range []string{"m1", "m2", "m3"} {
			output, err := tc.nodes[i].readOutput(t.Context(), bulkRun, machine)
			if err != nil || output != expectedBulkOutput(machine) {
				t.Errorf("output of %s on n%d differs from the original (%d bytes, error %v)",
					machine, i, len(output), err)
			}
		}
	}
	if epoch := tc.epoch(follower, newerBackup); epoch != wantEpoch {
		t.Errorf("final epoch = %d, want %d", epoch, wantEpoch)
	}
}

// epoch returns the cluster's current epoch, which a dry run of a restore reports.
func (tc *testCluster) epoch(i int, backup []byte) uint64 {
	tc.t.Helper()
	got, err := retry(tc.t.Context(), func() (client.Answer[api.Restored], error) {
		return tc.nodes[i].RestoreSnapshot(tc.t.Context(), bytes.NewReader(backup), true, false)
	})
	if err != nil {
		tc.t.Fatal(err)
	}
	return got.Value.Epoch
}

// beginSlowRestore sends half of a backup to node i. finish sends the rest, and returns the result of the restore.
func (tc *testCluster) beginSlowRestore(i int, backup []byte) (finish func() error) {
	tc.t.Helper()
	firstHalf, secondHalf := backup[:len(backup)/2], backup[len(backup)/2:]
	pipeReader, pipeWriter := io.Pipe()
	restoreErr := make(chan error, 1)
	go func() {
		body := io.MultiReader(bytes.NewReader(firstHalf), pipeReader)
		_, err := tc.nodes[i].RestoreSnapshot(tc.t.Context(), body, false, false)
		restoreErr <- err
	}()
	await.True(tc.t, "the backup to arrive", func() bool { return tc.spooledBytes(i) > 0 })
	return func() error {
		go func() {
			_, err := pipeWriter.Write(secondHalf)
			_ = pipeWriter.CloseWithError(err) // a nil error ends the body normally
		}()
		return await.Receive(tc.t, "the slow restore", restoreErr)
	}
}

func expectedBulkOutput(machine string) string {
	var b strings.Builder
	for i := range 70000 {
		fmt.Fprintf(&b, "%s %d\n", machine, i+1)
	}
	return b.String()
}

// runToCompletion starts the job through node i, waits for the run to end and returns its ID.
func (tc *testCluster) runToCompletion(i int, job, key string) (run string) {
	tc.t.Helper()
	started, err := tc.nodes[i].Start(tc.t.Context(), client.Start{Job: job, IdempotencyKey: key})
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

// spooledBytes returns the size of node i's temporary file for a backup that is being restored, or -1 if there is no
// such file.
func (tc *testCluster) spooledBytes(i int) int64 {
	names, _ := filepath.Glob(tc.dataDir(i) + "/restore-*") // fails only for a malformed pattern
	for _, name := range names {
		if info, err := os.Stat(name); err == nil {
			return info.Size()
		}
	}
	return -1
}

// abandonRestore uploads a backup to node i, and cancels the request when some of the backup's parts are in the log. It
// reports whether that has stopped the restore.
func (tc *testCluster) abandonRestore(i int, backup []byte) (isAbandoned bool) {
	tc.t.Helper()
	epochBefore := tc.epoch(i, backup)
	ctx, cancel := context.WithCancel(tc.t.Context())
	defer cancel()
	restoreErr := make(chan error, 1)
	go func() {
		_, err := tc.nodes[i].RestoreSnapshot(ctx, bytes.NewReader(backup), false, false)
		restoreErr <- err
	}()
	for len(restoreErr) == 0 { // without pauses, because the parts arrive within a fraction of a second
		if got, err := tc.nodes[i].Status(ctx); err == nil && got.Value.RestoredParts > 0 {
			break
		}
	}

	cancel()
	err := await.Receive(tc.t, "the abandoned restore", restoreErr)
	await.True(tc.t, "the abandoned backup to go", func() bool { return tc.spooledBytes(i) < 0 })
	return errors.Is(err, context.Canceled) && tc.epoch(i, backup) == epochBefore
}

// appliedIndex returns the index of the last log entry that a member has applied, according to node i.
func (tc *testCluster) appliedIndex(i, member int) (index uint64) {
	tc.t.Helper()
	name := tc.Nodes[member-1].Name
	tc.waitFor("the index of "+name, func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[i].Cluster(ctx)
		for _, m := range got.Value.Members {
			if m.Name == name && m.Applied != nil {
				index = *m.Applied
				return true, nil
			}
		}
		return false, err
	})
	return index
}
