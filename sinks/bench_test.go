package sinks

import (
	"fmt"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// BenchmarkRecords measures writing and syncing short records, to one file and to many.
func BenchmarkRecords(b *testing.B) {
	for _, jobs := range []int{1, 100, 1000} {
		b.Run(fmt.Sprintf("jobs=%d", jobs), func(b *testing.B) {
			n, l := setUpLogFiles(b)
			for i := range b.N {
				n.events = append(n.events, claimedEvent(fmt.Sprintf("job-%d", i%jobs)))
				n.events[i].Seq = uint64(i) + 1
			}
			l.opts.Feed = &indexedFeed{n}
			b.ReportAllocs()
			b.ResetTimer()
			drain(b, l)
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "records/s")
		})
	}
}

// indexedFeed seeks to the first requested event in constant time, like the real feed on disk.
type indexedFeed struct{ *fakeNode }

func (n *indexedFeed) Events(from uint64, yield func(model.Event) bool) error {
	for _, e := range n.events[from-n.first:] {
		if !yield(e) {
			break
		}
	}
	return nil
}

// BenchmarkOutput measures writing results that have 1 MiB of output each.
func BenchmarkOutput(b *testing.B) {
	for name, line := range map[string]string{
		"lines":    strings.Repeat("x", 79) + "\n",
		"progress": strings.Repeat("x", 19) + "\r" + strings.Repeat("y", 59) + "\n",
	} {
		b.Run(name, func(b *testing.B) {
			n, l := setUpLogFiles(b)
			ref := model.TargetRef{Run: 1}
			n.outputs[ref] = strings.Repeat(line, 1<<20/len(line))
			result := model.Event{
				Type: model.EventMachineResult, Job: "a", Run: "a_1", Machine: "m", Ref: ref, State: "ok",
			}
			b.SetBytes(int64(len(n.outputs[ref])))
			b.ReportAllocs()
			for b.Loop() {
				n.add(result)
				n.dropOldest(len(n.events) - 1)
				drain(b, l)
			}
		})
	}
}
