package index

import (
	"cmp"
	"context"
	"slices"

	"github.com/syscollective/saltpeter"
)

// MinutesBack is how many whole minutes before the present one are counted.
const MinutesBack = 60

// maxMarks bounds the runs that are counted, the newest.
const maxMarks = 500_000

// Minute counts the runs that began in one minute.
type Minute struct{ OK, Failed int }

// minutes counts the runs of the last hour by the minute of their claim and by group.
type minutes struct {
	marks  []mark // by number of the run
	counts map[minuteOf]*Minute
}

type minuteOf struct {
	minute int64 // Unix
	group  string
}

// mark is a run that is counted.
type mark struct {
	num    uint64
	of     minuteOf
	failed bool
}

// Minutes gives how the runs of a group did that began in the minutes up to the one of now; which says of which groups.
func (x *Index) Minutes(ctx context.Context, now int64, index uint64, which func(group string) bool) ([MinutesBack + 1]Minute, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	var out [MinutesBack + 1]Minute
	v, err := x.sync(ctx, index)
	if err != nil {
		return out, err
	}
	first := now/60 - MinutesBack
	x.minutes.follow(v, first)
	for at, n := range x.minutes.counts {
		if i := at.minute - first; i >= 0 && i <= MinutesBack && which(at.group) {
			out[i].OK += n.OK
			out[i].Failed += n.Failed
		}
	}
	return out, nil
}

// follow adds the runs that are new, and forgets those of before the first minute.
func (m *minutes) follow(v View, first int64) {
	if m.counts == nil {
		m.counts = map[minuteOf]*Minute{}
	}
	newest := uint64(0)
	if n := len(m.marks); n > 0 {
		newest = m.marks[n-1].num
	}
	old := len(m.marks)
	v.Runs(0, func(r *saltpeter.Run) bool {
		minute := r.ClaimedMillis / 60_000
		if r.Num <= newest || minute < first || len(m.marks)-old == maxMarks {
			return false
		}
		m.marks = append(m.marks, mark{r.Num, minuteOf{minute, r.Group}, false})
		m.count(&m.marks[len(m.marks)-1], 1)
		m.set(&m.marks[len(m.marks)-1], r)
		return true
	})
	slices.Reverse(m.marks[old:])
	m.trim(first)
}

// trim forgets what lies before the first minute, or is too much.
func (m *minutes) trim(first int64) {
	gone := 0
	for gone < len(m.marks) && (m.marks[gone].of.minute < first || len(m.marks)-gone > maxMarks) {
		m.count(&m.marks[gone], -1)
		gone++
	}
	if gone > len(m.marks)/2 {
		m.marks = slices.Clone(m.marks[gone:]) // gives the memory back
	} else {
		m.marks = m.marks[gone:]
	}
	for at := range m.counts {
		if at.minute < first {
			delete(m.counts, at)
		}
	}
}

func (m *minutes) count(k *mark, by int) {
	n := m.counts[k.of]
	if n == nil {
		n = new(Minute)
		m.counts[k.of] = n
	}
	if k.failed {
		n.Failed += by
	} else {
		n.OK += by
	}
}

// change counts a run that is known already as it is now.
func (m *minutes) change(r *saltpeter.Run) {
	if i, found := slices.BinarySearchFunc(m.marks, r.Num, func(k mark, num uint64) int { return cmp.Compare(k.num, num) }); found {
		m.set(&m.marks[i], r)
	}
}

func (m *minutes) set(k *mark, r *saltpeter.Run) {
	if failed := Failed(r.State); failed != k.failed {
		m.count(k, -1)
		k.failed = failed
		m.count(k, 1)
	}
}
