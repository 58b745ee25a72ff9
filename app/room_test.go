package app

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

// A leader that is short of room takes everything but output: what comes after that comes later, in order.
func TestShortOfRoomTakesNoOutput(t *testing.T) {
	const disk = 100 << 30
	var free atomic.Uint64
	free.Store(disk)
	inFedAs(t, func(o *Options) { o.Seams.Room = func() (uint64, uint64) { return free.Load(), disk } }, func(f *fed) {
		say := func(words ...saltpeter.Update) saltpeter.ReportResponse {
			f.t.Helper()
			got, err := f.leader().ingest.Report(f.t.Context(), []saltpeter.Report{{Ref: f.grows, Nonce: nonceOf(f.grows), Updates: words}})
			if err != nil {
				f.t.Fatal(err)
			}
			return got[0]
		}
		next := f.seq
		output := saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: next, Data: []byte("x")}
		free.Store(1 << 20)
		time.Sleep(2 * time.Second)
		remark := saltpeter.Update{Kind: saltpeter.UpdateRemark, Text: "said once"}
		if got := say(output, remark, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: next + 1}); !got.Later || got.Next != next || got.Done {
			f.t.Errorf("without room: %+v", got)
		}
		if got, _ := f.leader().state.View().Target(f.grows); got.Text != remark.Text {
			f.t.Errorf("the remark behind the output is not taken: %q", got.Text)
		}
		free.Store(disk)
		time.Sleep(2 * time.Second)
		if got := say(output); got.Later || got.Next != next+1 {
			f.t.Errorf("with room: %+v", got)
		}
		free.Store(1 << 20)
		time.Sleep(2 * time.Second)
		if got := say(saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: next + 1}); got.Later || !got.Done {
			f.t.Errorf("a result without room: %+v", got)
		}
	})
}

// A leader that is short of room alone hands on to who has room and the right time, and jobs that print go on ending.
func TestALeaderWithoutRoomHandsOn(t *testing.T) {
	const disk = 100 << 30
	free := map[string]*atomic.Uint64{}
	for _, name := range threeNames {
		free[name] = new(atomic.Uint64)
		free[name].Store(disk)
	}
	adjust := func(o *Options) {
		own := free[o.NodeID]
		o.Seams.Room = func() (uint64, uint64) { return own.Load(), disk }
	}
	inFedAs(t, adjust, func(f *fed) {
		f.start(f.late)
		old := f.leader()
		others := f.followers()
		free[others[1]].Store(disk / 2)
		f.set(others[0], 8*time.Second) // most room, but it would hand leadership back
		time.Sleep(10 * time.Second)
		free[old.membership.NodeID].Store(1 << 20)
		time.Sleep(5 * time.Second)
		now := f.leader()
		if now.membership.NodeID != others[1] {
			f.t.Fatalf("%s leads, not %s", now.membership.NodeID, others[1])
		}
		term := now.node.Status().Term
		f.write(f.grows, 1000)
		f.report(f.grows, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: f.seq})
		if got, _ := now.state.View().Target(f.grows); got.State != saltpeter.OK {
			f.t.Errorf("its result is not in the record: %+v", got)
		}

		free[others[1]].Store(1 << 20)
		time.Sleep(time.Minute)
		if st := now.node.Status(); f.leader() != now || st.Term != term {
			f.t.Errorf("where nobody has room leadership goes round: term %d, was %d", st.Term, term)
		}
		if faults := now.control.Status(f.t.Context()).Faults; !strings.Contains(strings.Join(faults, "; "), "nearly full") {
			f.t.Errorf("faults: %q", faults)
		}
		free[others[1]].Store(disk)
		time.Sleep(5 * time.Second)
		if faults := now.control.Status(f.t.Context()).Faults; len(faults) > 0 {
			f.t.Errorf("with room again: %q", faults)
		}
	})
}
