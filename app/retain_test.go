package app

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

// A node with a full disk joins. The others keep their output, all say why it can't grow, and the node fetches only
// once it has room. The clock is synctest's, so the sleeps only let rounds of retention pass.
func TestFullDiskOfOneNodeDeletesNothing(t *testing.T) {
	const disk = 100 << 30
	var fullNode atomic.Value
	adjust := func(o *Options) {
		name := o.NodeID
		o.Seams.Room = func() (free, all uint64) {
			if fullNode.Load() == name {
				return 100 << 20, disk
			}
			return disk, disk
		}
	}
	inFedAs(t, adjust, func(f *fed) {
		f.report(f.grows, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: f.seq})
		for i := range 12 { // even a full disk is expected to hold 16 MiB
			ref := f.begin(fmt.Sprint("more", i))
			f.seq = 1
			f.write(ref, fedBytes)
			f.report(ref, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: f.seq})
		}
		time.Sleep(time.Minute) // packing has changed the size by then
		stored := f.leader().state.View().OutputBytes()
		fullNode.Store(f.late)
		f.start(f.late)
		time.Sleep(2 * time.Minute)
		warnings := strings.Join(f.nodes[f.late].status().Retention, "\n")
		if missing, _ := f.missing(); len(missing) == 0 || !strings.Contains(warnings, "the disk of n-"+f.late) {
			f.t.Errorf("%d segments wait for room, and the warnings are %q", len(missing), warnings)
		}
		fullNode.Store("")
		time.Sleep(2 * time.Minute)
		now := f.leader().state.View().OutputBytes()
		if missing, _ := f.missing(); now != stored || len(missing) > 0 || f.leader().status().Retention != nil {
			f.t.Errorf("%d of %d bytes are left, %d segments are missing, and the warnings are %q",
				now, stored, len(missing), f.leader().status().Retention)
		}
	})
}
