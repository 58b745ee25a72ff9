package app

import (
	"fmt"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/fsm"
)

// onDisk gives the bytes of a node's segments of output.
func (w *three) onDisk(name string) (bytes int64) {
	w.t.Helper()
	dir := w.data(name) + "/segments/output"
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

// limitOutput has all nodes' files keep so much output.
func (f *fed) limitOutput(limit string) {
	for _, name := range threeNames {
		f.writeText(name, "saltpeter_config: {launcher: local, auth: none, output_limit: 256KiB, output_total: "+limit+
			", history_delay: 1s}\n"+
			"j: {schedule: '0 0 1 1 *', targets: m1, command: 'true'}\n")
	}
	time.Sleep(10 * time.Second)
}

// However fast output comes, the files stay near output_total, and a node that is fed meanwhile gets what it lacks.
func TestOutputTotalHoldsOnTheDisk(t *testing.T) {
	const segment, limit, rounds = 64 << 10, 1 << 20, 20
	adjust := func(o *Options) {
		o.Timings.SnapshotBytes = 256 << 10
		o.Seams.Machine = func(m *fsm.Options) { m.Output.SegmentBytes = segment }
	}
	inFedAs(t, adjust, func(f *fed) {
		f.limitOutput("1MiB")
		f.report(f.grows, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: f.seq})
		for round := range rounds {
			if round == rounds/2 {
				f.start(f.late)
			}
			next := time.Now().Add(housekeepingEvery)
			for i := range 3 { // ten segments
				ref := f.begin(fmt.Sprint("load", round, i))
				f.seq = 1
				f.write(ref, 10*segment/3)
				f.report(ref, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: f.seq})
			}
			time.Sleep(time.Until(next))
		}
		time.Sleep(housekeepingEvery)
		if f.nodes[f.late].outputs.Incomplete() {
			f.t.Error("the node that was fed lacks output still")
		}
		for name := range f.nodes {
			if got := f.onDisk(name); got > 5*limit/2 {
				f.t.Errorf("%s: %d bytes on disk for %d", name, got, limit)
			}
		}
	})
}

// Room that retention makes is there soon, although nothing else happens.
func TestRoomComesBackOnAQuietCluster(t *testing.T) {
	const limit = 1 << 20
	adjust := func(o *Options) { o.Timings.SnapshotLogs, o.Timings.SnapshotEvery = 0, 0 }
	inFedAs(t, adjust, func(f *fed) {
		for name := range f.nodes {
			if got := f.onDisk(name); got < fedRuns*fedBytes/2 {
				f.t.Fatalf("%s: %d bytes on disk", name, got)
			}
		}
		f.limitOutput("1MiB")
		time.Sleep(90 * time.Second)
		for name := range f.nodes {
			if got := f.onDisk(name); got > 2*limit {
				f.t.Errorf("%s: %d bytes are on the disk still", name, got)
			}
		}
	})
}
