package fsm

import (
	"fmt"
	"math"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// What retention keeps whatever the limits by age and number say, in ms: nothing younger than an hour, and nothing with a
// assumed outcome younger than a day. Only the totals win over these.
const (
	keepAlways    = 3600 * 1000
	keepAssumed   = 24 * 3600 * 1000
	keepKeys      = 24 * 3600 * 1000
	keepRestoring = 3600 * 1000 // after its last part
	keepGone      = 25 * 3600   // s; a clock that goes back by less repeats no tick of a job that is removed and added again
)

// retainTargets and retainLook bound what one Retain drops and looks at, so that its apply stays short (some ms,
// BenchmarkRetain).
const (
	retainTargets = 2000
	retainLook    = 50_000
)

func (c *Retain) apply(a *applier) any {
	s := a.s
	if c.Round != 0 && c.Round == s.Retained.Round {
		return s.Retained.Retained
	}
	if c.Round != 0 && c.Round != s.Retained.Round+1 {
		return Retained{} // from a plan that others have overtaken
	}
	now := a.env.Millis
	if c.Round != 0 {
		now = s.age(now, c.Doubt)
	}
	if s.follows(CodeRules5) {
		s.Disk = c.Disk
	}
	s.endDelay(now)
	s.pruneWindows(now)
	s.pruneKeys(now)
	s.pruneGone(now / 1000)
	if s.restoring != nil && s.restoring.millis < now-keepRestoring {
		a.dropRestoring() // who brought it is gone: it may be as much as all the rest
	}
	if c.Feed > 0 && s.follows(CodeRules3) {
		a.out.trimFeed(c.Feed)
	}
	d := retention{a: a, s: s, now: now, output: s.mostOutput(c)}
	d.out.More = d.totals() || d.jobs() || d.age()
	if c.Round != 0 {
		s.Retained = lastRetain{Round: c.Round, Retained: d.out}
	}
	return d.out
}

// agePace is by how much the replicated state grows older in one look of a leader, in ms. Looks come every few seconds, so that a state
// from before a long stop is soon up to date; and a clock that jumps ahead by a month costs minutes of history, until somebody
// has noticed.
const agePace = 10 * 60 * 1000

// excessPace is how long a job may have more runs than history_runs, in ms.
const excessPace = 60 * 1000

// mostOutput gives how much output may stay by a round of retention.
func (s *state) mostOutput(c *Retain) int64 {
	most := s.activeLimits.Output
	if c.Output > 0 && s.follows(CodeRules3) && (c.Output < most || s.activeLimits.ByDisk) {
		most = c.Output
	}
	return most
}

// OutputByDisk reports whether large disks raise output_total: no file sets it.
func (v *View) OutputByDisk() bool { return v.s.activeLimits.ByDisk }

// OutputBytes gives how many bytes count against output_total.
func (v *View) OutputBytes() int64 { return int64(v.s.output) }

// RetainDue reports whether a round of retention may have something to do at an instant. A round is an entry: where nothing is beyond its
// total, and no job has too many runs, it is due as often as the replicated state grows older by agePace.
func (v *View) RetainDue(millis int64, next *Retain) bool {
	s := v.s
	since := millis - s.Aged
	switch {
	case s.Retained.Retained.More, s.tooMany(), int64(s.output) > s.mostOutput(next):
		return true
	case next.Disk.differsFrom(s.Disk), !next.Doubt && s.delayEnds() != 0 && millis >= s.delayEnds():
		return true
	case next.Doubt: // then nothing grows older
		return s.overfull.Len() > 0
	default:
		return since < 0 || since >= agePace || since >= excessPace && s.overfull.Len() > 0
	}
}

// age lets the replicated state grow older, and gives the time by which this round judges. Where the last round left something to do, this
// one goes on with it: rounds in a row are one look.
func (s *state) age(millis int64, doubt bool) int64 {
	switch {
	case doubt || s.Retained.Retained.More:
	case s.Aged == 0:
		s.Aged = millis
	default: // towards that clock, also back: the one before it may have been ahead
		s.Aged = min(max(millis, s.Aged-agePace), s.Aged+agePace)
	}
	return min(millis, s.Aged)
}

// retention is the work of one Retain.
type retention struct {
	a   *applier
	s   *state
	now int64 // ms
	out Retained

	output  int64 // that may stay, in bytes
	trimmed int   // targets whose output was dropped
}

// drop drops a run and says whether another may follow.
func (d *retention) drop(num uint64) bool {
	r, _ := d.s.runs.Get(num)
	d.out.Runs++
	d.out.Targets += int(r.size())
	if !d.mayGo(r) {
		d.out.Early++
		d.s.Early++
	}
	d.a.dropRun(r)
	return d.out.Targets < retainTargets && d.out.Runs < retainTargets
}

// mayGo reports whether the limits by age and number may drop a run.
func (d *retention) mayGo(r *run) bool {
	age := d.now - r.EndedMillis
	return age >= keepAlways && (r.assumed == 0 || age >= keepAssumed) && !d.s.keptLonger(r) && !d.lives(r)
}

// lives reports whether a run must stay whatever any limit says: it is not finished, the command of a machine that came
// back still runs, it is to be tried again, or its tick would be claimed again, because a wrong clock's marks were pulled back below it.
func (d *retention) lives(r *run) bool {
	j, ok := d.s.jobs.Get(r.Job)
	return !r.State.Final() || r.Backs > 0 || r.awaitsRetry() || ok && r.Tick > j.Mark
}

func (s *state) tooMany() bool {
	return s.targets+s.empty > s.limits.Targets || s.runs.Len() > s.limits.AllRuns
}

func (d *retention) tooMuch() bool { return int64(d.s.output) > d.output }

// totals keeps the hard limits. Before Rules4, too much output costs the oldest runs that have some.
func (d *retention) totals() (more bool) {
	if d.s.follows(CodeRules5) {
		return d.total(false, d.s.tooMany) || d.dropOutputNewestLast()
	}
	if d.s.follows(CodeRules4) {
		return d.total(false, d.s.tooMany) ||
			d.shareOutput(nothingReserved, d.s.keptLonger, func(*run) bool { return false })
	}
	return d.total(false, d.s.tooMany) || d.total(true, d.tooMuch)
}

// total enforces one hard limit, oldest runs first: those that the limits by age and number may drop too, then younger ones, and
// each job's newest success and failure last. What lives stays.
func (d *retention) total(withOutput bool, exceeded func() bool) (more bool) {
	passes := [...]func(*run) bool{
		d.mayGo,
		func(r *run) bool { return !d.s.keptLonger(r) && !d.lives(r) },
		func(r *run) bool { return !d.lives(r) },
	}
	until := d.now - keepAlways
	for _, may := range passes {
		if !exceeded() {
			return false
		}
		for _, num := range d.oldest(withOutput, may, until) {
			if !exceeded() {
				return false
			}
			if !d.drop(num) {
				return true
			}
		}
		until = math.MaxInt64
	}
	return false
}

// oldest gives those of all finished runs, or of those with output, that may go, oldest finished first. The first one that ended after until ends the
// search.
func (d *retention) oldest(withOutput bool, may func(*run) bool, until int64) []uint64 {
	var nums []uint64
	looked := 0
	d.s.runs.byEnd(withOutput, func(r *run) bool {
		if r.EndedMillis > until {
			return false
		}
		if may(r) {
			nums = append(nums, r.Num)
		}
		looked++
		return looked < retainLook && len(nums) < retainTargets
	})
	return nums
}

// jobs keeps history_runs per job. It goes on at the job where the last one stopped, so that no job starves.
func (d *retention) jobs() (more bool) {
	s := d.s
	var names []string
	s.overfull.Ascend(s.RetainNext, func(name string, _ struct{}) bool {
		names = append(names, name)
		return len(names) <= retainTargets
	})
	looked := 0
	for _, name := range names {
		s.RetainNext = name
		if looked >= retainLook {
			return false
		}
		nums, seen := d.excess(name)
		looked += seen
		for _, num := range nums {
			if !d.drop(num) {
				return true
			}
		}
	}
	if len(names) <= retainTargets {
		s.RetainNext = "" // that was the last: from the first again
	}
	return false
}

// excess gives the runs that a job has too many, oldest claimed first, and how many it looked at. Runs that were claimed
// within the hour ended within it too, and so did all after them; not so those that a wrong clock has claimed in the future.
func (d *retention) excess(name string) (nums []uint64, looked int) {
	j, ok := d.s.jobs.Get(name)
	if !ok || len(j.Runs) <= d.s.limits.Runs {
		d.s.overfull.Delete(name)
		return nil, 1
	}
	n := len(j.Runs) - d.s.limits.Runs
	for _, num := range j.Runs {
		r, ok := d.s.runs.Get(num)
		looked++
		if len(nums) == n || !ok || r.ClaimedMillis > d.now-keepAlways && r.ClaimedMillis <= d.a.env.Millis {
			break
		}
		if d.mayGo(r) {
			nums = append(nums, num)
		}
	}
	return nums, looked
}

// age drops what is older than history_age.
func (d *retention) age() (more bool) {
	for _, num := range d.oldest(false, d.mayGo, d.now-d.s.limits.AgeMillis-1) {
		if !d.drop(num) {
			return true
		}
	}
	return false
}

// dropRun forgets a finished run and its output.
func (a *applier) dropRun(r *run) {
	s := a.s
	s.runs.remove(r)
	s.doubtful.Delete(r.ended())
	s.targets -= int(r.size())
	if r.size() == 0 {
		s.named -= len(r.names())
		s.empty--
	}
	s.output -= r.takes()
	s.ref(r.Digest, -1)
	a.out.dropOutput(r.storedAs())
	if j := s.mutJob(r.Job); j != nil {
		j.dropRun(r.Num, s.gen)
		j.output -= r.takes()
		s.noteGone(j)
	}
}

// dropRun takes a run out of the job's list, which views may share. It is near the list's beginning: what stands before it
// moves, not what follows.
func (j *job) dropRun(num, gen uint64) {
	if i := slices.Index(j.Runs, num); i >= 0 {
		if i > 0 && j.runsGen != gen {
			j.Runs, j.runsGen = slices.Clone(j.Runs), gen
		}
		copy(j.Runs[1:i+1], j.Runs[:i])
		j.Runs = j.Runs[1:]
	}
	if j.LastOK == num {
		j.LastOK = 0
	}
	if j.LastFail == num {
		j.LastFail = 0
	}
	if j.LastEnd == num {
		j.LastEnd = 0
	}
}

// pruneKeys forgets idempotency keys after a day.
func (s *state) pruneKeys(millis int64) {
	for range retainTargets {
		oldest, ok := s.keyAges.Min()
		if !ok || oldest.millis >= millis-keepKeys {
			return
		}
		s.keyAges.Delete(oldest)
		s.keys.Delete(oldest.what)
	}
}

// pruneGone forgets jobs that are not active and have no runs, a while after their last tick.
func (s *state) pruneGone(tick int64) {
	var names []string
	s.gone.Scan(func(name string, _ struct{}) bool {
		if j, ok := s.jobs.Get(name); !ok || j.Mark < tick-keepGone {
			names = append(names, name)
		}
		return true
	})
	for _, name := range names {
		s.forgetOwed(name)
		s.jobs.Delete(name)
		s.gone.Delete(name)
	}
}

func (c *LoseSegments) apply(a *applier) any {
	if r := a.stale(); r != nil { // only who leads asks the members
		return r
	}
	if len(c.Segments) == 0 || c.Round != a.s.Losses+1 {
		return Done{}
	}
	a.s.Losses = c.Round
	lost := make([]outlog.SegmentInfo, len(c.Segments))
	for i, g := range c.Segments {
		lost[i] = outlog.SegmentInfo{No: g.No, Last: g.Last, Gen: g.Gen}
	}
	what := "output"
	if c.Feed {
		what = "the change feed"
	}
	a.out.lose(c.Feed, lost)
	// The event is also the one that a feed needs after this.
	a.event(saltpeter.Event{Type: saltpeter.EventNodeChanged, Actor: a.env.Actor,
		Text: fmt.Sprintf("%d segments of %s are on no node any more", len(lost), what)})
	return Done{}
}

func (c *CompactOutput) apply(a *applier) any {
	a.out.compact(c.From, c.To)
	return Done{}
}
