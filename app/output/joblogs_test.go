package output

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/backup"
	"github.com/syscollective/saltpeter/sinks"
)

// testNode is one node's state machine and output store, without a cluster.
type testNode struct {
	*apptest.Store
	t       *testing.T
	changes *commit.StateChangeNotifier
}

func newTestNode(t *testing.T) *testNode {
	changes := commit.NewStateChangeNotifier()
	return &testNode{apptest.NewStore(t, changes.Record), t, changes}
}

func (n *testNode) report(ref model.TargetRef, updates ...model.Update) {
	n.t.Helper()
	n.MustApply(&fsm.Report{Reports: []model.Report{{Ref: ref, Nonce: model.Nonce{1}, Updates: updates}}})
}

// startJobLogs starts writing job logs into dir. It returns a function that waits for the writer and returns the log of
// the job "slow".
func (n *testNode) startJobLogs(ctx context.Context, dir string) func() string {
	logs := sinks.NewLogFiles(sinks.Options{
		Feed:       NewFeed(n.Store.Store, n.changes),
		Outputs:    NewStore(n.Store.Store, nil, n.changes),
		CursorPath: filepath.Join(dir, "cursor"),
		Dir:        func() string { return filepath.Join(dir, "logs") },
	})
	go func() { _ = logs.Run(ctx) }()
	go func() { _ = n.changes.Deliver(ctx, func(fsm.Change) {}) }()
	return func() string {
		n.t.Helper()
		time.Sleep(5 * time.Second)
		b, err := os.ReadFile(filepath.Join(dir, "logs", "slow.log"))
		if err != nil {
			n.t.Fatal(err)
		}
		return string(b)
	}
}

// One node logs an assumed result immediately. Another reaches that event only after more output and the confirmed
// result have arrived. Both must write the same bytes.
func TestJobLogsIndependentOfWriteTime(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer cancel()
		n := newTestNode(t)
		n.Activate(apptest.NewJob("slow"))
		ref := n.StartGrantedRun("slow")
		readFast := n.startJobLogs(ctx, filepath.Join(dir, "fast"))
		n.report(ref, model.Update{Kind: model.UpdateOutput, Seq: 1, Data: []byte("begin\rBEGIN\n")},
			model.Update{Kind: model.UpdateSkip, Seq: 2, SkippedBytes: 7})
		readFast()
		n.MustApply(&fsm.EndTargets{
			Run: 1, Ends: []model.TargetEnd{{From: model.Started, State: model.Lost, Text: "silent"}},
		})
		early := readFast()
		n.report(ref, model.Update{Kind: model.UpdateSkip, Seq: 3, SkippedBytes: 9},
			model.Update{Kind: model.UpdateOutput, Seq: 4, Data: []byte("end\n")},
			model.Update{Kind: model.UpdateResult, Seq: 5, Code: 3})
		want := readFast()
		late := n.startJobLogs(ctx, filepath.Join(dir, "late"))()
		if late != want {
			t.Errorf("log written late:\n%s\nwant the same as written immediately:\n%s", late, want)
		}
		if !strings.Contains(early, "BEGIN\n\n[7 bytes left out]\n") || strings.Contains(early, "[9 bytes") ||
			!strings.HasPrefix(want, early) ||
			!strings.Contains(want[len(early):],
				"**** Exit Code 3 ******\nBEGIN\n\n[7 bytes left out]\n\n[9 bytes left out]\nend\n") {
			t.Errorf("early log:\n%s\nwant it a prefix of the final log, with each gap marked:\n%s", early, want)
		}
	})
}

// backupParts takes a backup that includes output, and returns the commands that upload it for a restore.
func (n *testNode) backupParts() (parts []fsm.RestorePart) {
	n.t.Helper()
	var b bytes.Buffer
	if _, err := n.Store.WriteBackup(&b, backup.Metadata{WithOutput: true}); err != nil {
		n.t.Fatal(err)
	}
	_, _, err := backup.Read(&b, func(k backup.PartKind, body []byte) error {
		parts = append(parts, fsm.RestorePart{ID: "r", Part: len(parts), Kind: k, Data: slices.Clone(body)})
		return nil
	})
	if err != nil {
		n.t.Fatal(err)
	}
	return parts
}

// A restore keeps the existing job logs. A run that ended after the backup gets a second result, 253, with the output
// from the backup. Nothing else is written again.
func TestJobLogsAfterRestore(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer cancel()
		n := newTestNode(t)
		n.Activate(apptest.NewJob("slow"))
		ref := n.StartGrantedRun("slow")
		readLog := n.startJobLogs(ctx, dir)
		n.report(ref, model.Update{Kind: model.UpdateOutput, Seq: 1, Data: []byte("begin\n")})
		parts := n.backupParts()
		n.report(ref, model.Update{Kind: model.UpdateOutput, Seq: 2, Data: []byte("end\n")},
			model.Update{Kind: model.UpdateResult, Seq: 3})
		before := readLog()
		for i := range parts {
			n.MustApply(&parts[i])
		}
		n.MustApply(&fsm.Restore{ID: "r", Parts: len(parts)})
		after := readLog()
		appended, ok := strings.CutPrefix(after, before)
		if !ok || strings.Count(before, "**** Exit Code 0 ******\nbegin\nend\n") != 1 {
			t.Fatalf("log after the restore:\n%s\nwant it to start with the earlier output:\n%s", after, before)
		}
		if strings.Count(appended, "**** Exit Code 253 ******") != 1 || strings.Count(appended, "begin\n") != 1 ||
			strings.Contains(appended, "end\n") ||
			!strings.Contains(appended, "restored") || strings.Count(appended, "###### Finished") != 1 ||
			strings.Contains(appended, "###### Starting") {
			t.Errorf("appended after the restore:\n%s\nwant one entry that ends the run with code 253", appended)
		}
	})
}
