package fsm

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestActiveSinceFindsSameRunsAfterPacking(t *testing.T) {
	h := newHarness(t)
	h.store.state.runs.runPackingConfig = eagerPacking
	retried := testJob("retried")
	retried.Retry = model.Retry{Times: 1, Delay: time.Hour}
	h.configure(model.DefaultSettings(), testJob("endless"), testJob("long"), retried, testJob("short"))
	addShortRuns := func() {
		for range 3 * eagerPacking.runsPerBlock {
			h.runToEnd("short", 0)
		}
	}
	// The short runs keep the other three runs in separate blocks.
	long, launch := h.launchRun("long", h.now/1000+1, "m")
	addShortRuns()
	awaitingRetry := h.runToEnd("retried", 1)
	addShortRuns()
	endless, _ := h.launchRun("endless", h.now/1000+1, "m")
	addShortRuns()
	longEndMillis := h.finishAfter(60, launch, 0)
	lastShort := h.runToEnd("short", 0)

	packed := h.store.View()
	if _, isUnpacked := packed.s.runs.unpacked.Get(long.Num); isUnpacked {
		t.Fatal("the long run is not packed")
	}
	unpacked, _, err := readSnapshot(bytes.NewReader(snapshotBytes(t, h.store)), noPacking)
	if err != nil {
		t.Fatal(err)
	}
	findActiveSince := func(v *View, millis int64) (nums []uint64) {
		v.FindRuns(model.RunFilter{ActiveSinceMillis: millis}, func(r *model.Run, _ *model.Target) bool {
			nums = append(nums, r.Num)
			return true
		})
		return nums
	}
	tests := []struct {
		since int64
		want  []uint64
	}{
		{longEndMillis, []uint64{lastShort, endless.Num, awaitingRetry, long.Num}},
		{longEndMillis + 1, []uint64{lastShort, endless.Num, awaitingRetry}},
		{h.now + 1, []uint64{endless.Num, awaitingRetry}},
	}
	for _, test := range tests {
		if got := findActiveSince(packed, test.since); !slices.Equal(got, test.want) {
			t.Errorf("since %d: found %v, want %v", test.since, got, test.want)
		}
	}
	for _, r := range unpacked.runs.all() {
		for _, since := range []int64{r.EndedMillis, r.EndedMillis + 1} {
			want := findActiveSince(&View{unpacked}, since)
			if got := findActiveSince(packed, since); !slices.Equal(got, want) {
				t.Errorf("since %d: found %v, but %v before packing", since, got, want)
			}
		}
	}
}
