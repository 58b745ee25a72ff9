// Package shadow compares the starts that were due, as a cluster has noted them, with those that the Python Saltpeter made. It reads that
// program's job logs, or its documents on a search server, and owns no goroutine.
package shadow

import (
	"slices"
	"sort"
	"time"
)

// Kind says what the Python program wrote down.
type Kind uint8

// The kinds.
const (
	Started    Kind = iota + 1 // a run
	Launched                   // on a machine
	Overlapped                 // no run, since the last one went on
	Empty                      // the run reached no machine
)

// Entry is something that the Python program wrote down about a job.
type Entry struct {
	Kind Kind
	Run  string // "<job>_<unix seconds>"; two runs of one second have the same
	At   time.Time
}

// Records is what that program wrote down, by job, each in order of time.
type Records struct {
	Jobs        map[string][]Entry
	First, Last time.Time // of all entries
}

func (r *Records) add(job string, e Entry) {
	if r.Jobs == nil {
		r.Jobs = map[string][]Entry{}
	}
	r.Jobs[job] = append(r.Jobs[job], e)
}

func (r *Records) sort() {
	for _, entries := range r.Jobs {
		slices.SortStableFunc(entries, func(a, b Entry) int { return a.At.Compare(b.At) })
	}
	r.bound()
}

// bound finds the first and the last entry.
func (r *Records) bound() {
	r.First, r.Last = time.Time{}, time.Time{}
	for _, entries := range r.Jobs {
		if len(entries) == 0 {
			continue
		}
		if first := entries[0].At; r.First.IsZero() || first.Before(r.First) {
			r.First = first
		}
		if last := entries[len(entries)-1].At; last.After(r.Last) {
			r.Last = last
		}
	}
}

// Whose says who was to start a job when it was due.
type Whose uint8

// The answers.
const (
	Theirs Whose = iota + 1 // the Python program: this is compared
	Ours                    // this cluster did
	Nobody                  // a maintenance or a pause was on, or this cluster was away
)

// Due is a second at which a job was due.
type Due struct {
	At    int64 // Unix
	Whose Whose
}

// Options bound a comparison.
type Options struct {
	Until      time.Time     // what was due later is not looked at: its start may still be written down
	Begin, End time.Time     // of what is written down: nothing is known of what was due before or later
	Late       time.Duration // a start that comes later after its time is a late one
}

// What went wrong with a start.
const (
	Missed = "missed"     // nothing was started
	Late   = "late"       // its machines were started long after it was due
	Twice  = "twice"      // a second run was started
	Both   = "by both"    // this cluster has started it, too
	Extra  = "by hand"    // a start at a time at which nothing was due
	NoOne  = "no machine" // the run reached no machine
)

// Finding is a start that did not go as it should have, or several in a row.
type Finding struct {
	Job   string    `json:"job"`
	What  string    `json:"what"`
	Times int       `json:"times"`
	First time.Time `json:"first"` // when they were due
	Last  time.Time `json:"last"`
	Late  float64   `json:"late,omitempty"` // seconds, at most

	slot int // of the last
}

// Result is how the Python program did with a job.
type Result struct {
	Due        int       // starts that it had to make
	Made       int       // of them
	Overlapped int       // that it left out, since the last run went on
	Unknown    int       // that were due after all that is written down
	Findings   []Finding // in order of time
}

const (
	// catchUp is how late a start may be and still belong to its time. The Python program makes up for nothing, but may be slow.
	catchUp = 10 * time.Minute
	// twiceWithin is how near to a start another one is a second of the same: later ones were made by people.
	twiceWithin = time.Minute
	// slack is by how much the clocks of the two may differ.
	slack = time.Second
)

// start is a run that the Python program began.
type start struct {
	run       string
	at, first time.Time // it, and its first machine
	empty     bool
}

// begun is when the run's commands began, as far as that is written down.
func (s *start) begun() time.Time {
	if s.first.IsZero() {
		return s.at
	}
	return s.first
}

// slot is a time at which a job was due, with what was started for it.
type slot struct {
	Due
	starts     []*start
	overlapped bool
}

func (s *slot) due() time.Time { return time.Unix(s.At, 0) }

// Compare says how the Python program did with a job that was due at these seconds, in order.
func Compare(job string, due []Due, entries []Entry, o Options) Result {
	slots := make([]slot, len(due))
	for i := range due {
		slots[i].Due = due[i]
	}
	fill(slots, entries)
	catchUpMissed(slots)
	var r Result
	for i := range slots {
		if due := slots[i].due(); !due.Before(o.Begin.Add(-slack)) && !due.After(o.Until) {
			r.judge(job, i, &slots[i], &o)
		}
	}
	return r
}

// fill puts each entry to the time before it at which the job was due.
func fill(slots []slot, entries []Entry) {
	var last *start
	for _, e := range entries {
		i := sort.Search(len(slots), func(i int) bool { return slots[i].due().After(e.At.Add(slack)) }) - 1
		switch {
		case (e.Kind == Launched || e.Kind == Empty) && last != nil && last.run == e.Run:
			if e.Kind == Empty {
				last.empty = true
			} else if last.first.IsZero() {
				last.first = e.At
			}
		case e.Kind == Started:
			last = &start{run: e.Run, at: e.At}
			if i >= 0 {
				slots[i].starts = append(slots[i].starts, last)
			}
		case e.Kind == Overlapped && i >= 0:
			slots[i].overlapped = true
		}
	}
}

// catchUpMissed gives a second start to the time before, if that has none: it was made late, after the job was due again.
func catchUpMissed(slots []slot) {
	for i := 1; i < len(slots); i++ {
		s, before := &slots[i], &slots[i-1]
		if len(s.starts) > 1 && before.Whose == Theirs && len(before.starts) == 0 && !before.overlapped && s.starts[0].at.Sub(before.due()) <= catchUp {
			before.starts, s.starts = s.starts[:1:1], s.starts[1:]
		}
	}
}

// find notes a finding. One that was made of the start before, too, is one with that.
func (r *Result) find(f Finding) {
	for i := range r.Findings {
		if before := &r.Findings[len(r.Findings)-1-i]; before.slot < f.slot-1 {
			break
		} else if before.What == f.What {
			before.Times, before.Last, before.Late, before.slot = before.Times+1, f.Last, max(before.Late, f.Late), f.slot
			return
		}
	}
	r.Findings = append(r.Findings, f)
}

// judge says how the Python program did at the i-th time.
func (r *Result) judge(job string, i int, s *slot, o *Options) {
	find := func(what string, late time.Duration) {
		due := s.due().UTC()
		r.find(Finding{Job: job, What: what, Times: 1, First: due, Last: due, Late: late.Seconds(), slot: i})
	}
	for i, st := range s.starts {
		switch after := st.at.Sub(s.due()); {
		case s.Whose == Ours && after <= twiceWithin:
			find(Both, 0)
		case s.Whose != Theirs || after > catchUp || i > 0 && st.at.Sub(s.starts[0].at) > twiceWithin:
			find(Extra, after)
		case i > 0:
			find(Twice, 0)
		}
	}
	if s.Whose != Theirs {
		return
	}
	r.Due++
	switch made := len(s.starts) > 0 && s.starts[0].at.Sub(s.due()) <= catchUp; {
	case made:
		r.Made++
		st := s.starts[0]
		if late := st.begun().Sub(s.due()); late > o.Late {
			find(Late, late)
		}
		if st.empty {
			find(NoOne, 0)
		}
	case s.overlapped:
		r.Overlapped++
	case s.due().After(o.End):
		r.Unknown++
	default:
		find(Missed, 0)
	}
}

// Count counts the starts of which a finding was made.
func (r *Result) Count(what string) (n int) {
	for i := range r.Findings {
		if r.Findings[i].What == what {
			n += r.Findings[i].Times
		}
	}
	return n
}

// Latest gives by how much the latest start was late.
func (r *Result) Latest() (most time.Duration) {
	for i := range r.Findings {
		if f := &r.Findings[i]; f.What == Late {
			most = max(most, time.Duration(f.Late*float64(time.Second)))
		}
	}
	return most
}

// Drop takes out entries: those that this cluster has written to the same place, or that can't be compared.
func (r *Records) Drop(which func(job string, e *Entry) bool) {
	for job, entries := range r.Jobs {
		r.Jobs[job] = slices.DeleteFunc(entries, func(e Entry) bool { return which(job, &e) })
	}
	r.bound()
}
