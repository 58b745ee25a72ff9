package app

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A node with a full disk joins the cluster. The other nodes keep their output, all nodes warn that it can't grow, and
// the new node fetches segments only once it has free space. The test uses synctest's clock, so the sleeps only let
// rounds of retention pass.
func TestFullDiskOfOneNodeDeletesNothing(t *testing.T) {
	const diskSize = 100 << 30
	var fullNode atomic.Value
	adjust := func(o *Options) {
		name := o.NodeID
		o.Hooks.DiskSpace = func() (free, total uint64) {
			if fullNode.Load() == name {
				return 100 << 20, diskSize
			}
			return diskSize, diskSize
		}
	}
	withCustomLateNode(t, adjust, func(f *lateNodeFixture) {
		f.report(f.activeRun, model.Update{Kind: model.UpdateResult, Seq: f.nextSeq})
		for i := range 12 { // even a full disk is expected to hold 16 MiB
			ref := f.startRun(fmt.Sprint("more", i))
			f.nextSeq = 1
			f.writeOutput(ref, fixtureRunBytes)
			f.report(ref, model.Update{Kind: model.UpdateResult, Seq: f.nextSeq})
		}
		time.Sleep(time.Minute) // wait until packing has changed the size
		stored := f.leader().state.View().OutputBytes()
		fullNode.Store(f.lateNode)
		f.start(f.lateNode)
		time.Sleep(2 * time.Minute)
		warnings := strings.Join(f.nodes[f.lateNode].status().RetentionWarnings, "\n")
		if missing, _ := f.missingSegments(); len(missing) == 0 ||
			!strings.Contains(warnings, "the disk of n-"+f.lateNode) {
			f.t.Errorf("%d segments missing, warnings %q, want some and a warning about the disk",
				len(missing), warnings)
		}
		fullNode.Store("")
		time.Sleep(2 * time.Minute)
		storedAfter := f.leader().state.View().OutputBytes()
		if missing, _ := f.missingSegments(); storedAfter != stored || len(missing) > 0 ||
			f.leader().status().RetentionWarnings != nil {
			f.t.Errorf("%d of %d bytes left, %d segments missing, warnings %q, want no loss or warning",
				storedAfter, stored, len(missing), f.leader().status().RetentionWarnings)
		}
	})
}
