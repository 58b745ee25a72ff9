package app

import (
	"fmt"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// outputBytesOnDisk returns the total size of a node's output segment files.
func (w *testCluster) outputBytesOnDisk(name string) (bytes int64) {
	w.t.Helper()
	dir := w.dataDir(name) + "/segments/output"
	files, err := w.disks[name].Names(dir)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, file := range files {
		f, err := w.disks[name].Open(dir+"/"+file, false)
		if err != nil {
			w.t.Fatal(err)
		}
		size, err := f.Size()
		if err != nil {
			w.t.Fatal(err)
		}
		bytes += size
	}
	return bytes
}

// setOutputTotal sets output_total in the configuration of all nodes and waits for it to become active.
func (f *lateNodeFixture) setOutputTotal(limit string) {
	for _, name := range nodeNames {
		f.writeConfig(name,
			"saltpeter_config: {launcher: local, auth: none, output_limit: 256KiB, output_total: "+limit+
				", history_delay: 1s}\n"+
				"j: {schedule: '0 0 1 1 *', targets: m1, command: 'true'}\n")
	}
	time.Sleep(10 * time.Second)
}

// However fast output arrives, the segment files stay close to output_total. A node that catches up in the meantime
// still gets all of its missing segments.
func TestOutputTotalLimitsDiskUsage(t *testing.T) {
	const segment, limit, rounds = 64 << 10, 1 << 20, 20
	adjust := func(o *Options) {
		o.Timings.SnapshotBytes = 256 << 10
		o.Hooks.FSMOptions = func(m *fsm.Options) { m.Output.SegmentBytes = segment }
	}
	withCustomLateNode(t, adjust, func(f *lateNodeFixture) {
		f.setOutputTotal("1MiB")
		f.report(f.activeRun, model.Update{Kind: model.UpdateResult, Seq: f.nextSeq})
		for round := range rounds {
			if round == rounds/2 {
				f.start(f.lateNode)
			}
			next := time.Now().Add(housekeepingInterval)
			for i := range 3 { // ten segments in total
				ref := f.startRun(fmt.Sprint("load", round, i))
				f.nextSeq = 1
				f.writeOutput(ref, 10*segment/3)
				f.report(ref, model.Update{Kind: model.UpdateResult, Seq: f.nextSeq})
			}
			time.Sleep(time.Until(next))
		}
		time.Sleep(housekeepingInterval)
		if f.nodes[f.lateNode].outputs.Incomplete() {
			f.t.Error("the late node is still missing output")
		}
		for name := range f.nodes {
			if got := f.outputBytesOnDisk(name); got > 5*limit/2 {
				f.t.Errorf("%s: %d bytes on disk, want at most 2.5 times the limit of %d", name, got, limit)
			}
		}
	})
}

// The disk space of output that retention deletes is freed soon, even if the cluster is otherwise idle.
func TestRetentionFreesDiskSpaceOnIdleCluster(t *testing.T) {
	const limit = 1 << 20
	adjust := func(o *Options) { o.Timings.SnapshotLogs, o.Timings.SnapshotEvery = 0, 0 }
	withCustomLateNode(t, adjust, func(f *lateNodeFixture) {
		for name := range f.nodes {
			if got := f.outputBytesOnDisk(name); got < fixtureRuns*fixtureRunBytes/2 {
				f.t.Fatalf("%s: %d bytes on disk, want at least half of the output", name, got)
			}
		}
		f.setOutputTotal("1MiB")
		time.Sleep(90 * time.Second)
		for name := range f.nodes {
			if got := f.outputBytesOnDisk(name); got > 2*limit {
				f.t.Errorf("%s: %d bytes on disk, want at most twice the limit", name, got)
			}
		}
	})
}
