package fsm

import (
	"cmp"
	"slices"
)

// countOutput notes that the output of a run takes another number of bytes than before.
func (s *state) countOutput(r *run, before uint64) {
	s.output += r.takes() - before
	j := s.mutJob(r.Job)
	if j == nil {
		return
	}
	j.output += r.takes() - before
	if i, listed := slices.BinarySearch(j.spared, r.Num); !listed && r.Num < j.outputFrom && r.takes() > 0 {
		j.spared = slices.Insert(slices.Clone(j.spared), i, r.Num)
	}
}

// leaveOut says of a run's output that nobody has it, and gives its size.
func (s *state) leaveOut(r *run) (bytes uint64) {
	for i := uint32(0); i < r.size() && r.stored > 0; i++ {
		t := r.mutAt(i)
		t.LeftOut += t.Stored
		t.Stored = 0
	}
	before := r.takes()
	bytes, r.stored, r.InPack, r.Framing = r.stored, 0, 0, 0
	s.countOutput(r, before)
	return bytes
}

// shareOutput deletes output while there is too much, and keeps the runs. Only jobs above their fair share lose any,
// the largest first. reserved returns the bytes of a job that stay outside the shares. There is one pass over a job's
// runs for each of spares, which returns true for the runs to leave.
func (d *retention) shareOutput(reserved func(*job) uint64, spares ...func(*run) bool) (more bool) {
	if !d.tooMuch() {
		return false
	}
	type user struct {
		name             string
		shared, reserved uint64
	}
	var users []user
	room := uint64(d.output)
	d.s.jobs.Scan(func(name string, j *job) bool {
		if j.output > 0 {
			kept := reserved(j)
			users, room = append(users, user{name, j.output - kept, kept}), room-min(room, kept)
		}
		return true
	})
	slices.SortStableFunc(users, func(a, b user) int { return cmp.Compare(a.shared, b.shared) })
	// What small jobs leave of an equal share goes to the others.
	for len(users) > 1 && users[0].shared <= room/uint64(len(users)) {
		room, users = room-users[0].shared, users[1:]
	}
	for _, u := range slices.Backward(users) {
		for _, spare := range spares {
			if d.trimOutput(u.name, u.reserved+room/uint64(len(users)), spare) {
				return true
			}
		}
	}
	return false
}

func nothingReserved(*job) uint64 { return 0 }

// trimOutput drops the output of a job's oldest runs until the job is within its share, or the total is kept.
func (d *retention) trimOutput(name string, share uint64, spare func(*run) bool) (more bool) {
	j := d.s.mutJob(name)
	from, _ := slices.BinarySearch(j.Runs, j.outputFrom)
	waiting, spared := j.spared, []uint64(nil)
	for j.output > share && d.tooMuch() && !more && (len(waiting) > 0 || from < len(j.Runs)) {
		var num uint64
		if len(waiting) > 0 {
			num, waiting = waiting[0], waiting[1:]
		} else {
			num, from = j.Runs[from], from+1
			j.outputFrom = num + 1
		}
		if !d.s.runs.hasOutput(num) {
			continue
		}
		if r, _ := d.s.runs.Get(num); !r.settled() || spare(r) {
			spared = append(spared, num)
			continue
		}
		more = d.dropOutput(num)
	}
	j.spared = append(spared, waiting...) //nolint:gocritic // the old list is shared with views
	return more
}

// dropOutput deletes a run's output, and reports whether this round has done enough.
func (d *retention) dropOutput(num uint64) (enough bool) {
	r := d.s.mutRun(num)
	d.s.leaveOut(r)
	r.OutputDropped = true
	d.a.out.dropOutput(r.storedAs())
	d.trimmed += max(int(r.size()), 4)
	return d.trimmed >= 10*retainTargets
}
