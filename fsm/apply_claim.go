package fsm

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
	"strconv"

	"github.com/syscollective/saltpeter"
)

// Of a job's series of skips the last keepSkips are kept, and all of the last hour: a command of 1.5 s that is due each second makes 1,800
// in it. More than maxSkips are never kept. Since Rules4 they are kept for history_age, up to the job's share of allSkips.
const (
	allSkips     = 1_000_000
	monthOfSkips = 10_000 // the most that this share is: one series every five minutes
	keepSkips    = 100
	maxSkips     = 4000
)

func (c *ClaimRuns) apply(a *applier) any {
	if r := a.stale(); r != nil {
		return r
	}
	a.s.liftNow(a.env.Tick() * 1000)
	out := Claimed{Results: make([]saltpeter.ClaimResult, len(c.Claims))}
	a.late = make(map[string]bool)
	for i := range c.Claims {
		out.Results[i] = a.claim(&c.Claims[i])
	}
	return out
}

// claim decides one tick from replicated state alone.
func (a *applier) claim(c *saltpeter.Claim) saltpeter.ClaimResult {
	s := a.s
	known, ok := s.jobs.Get(c.Job)
	if !ok || !known.Active || known.Digest != c.Digest {
		return saltpeter.ClaimResult{Outcome: saltpeter.ClaimStale}
	}
	if res, ok := s.decided(known, c.Tick); ok {
		if c.Tick > known.Mark && c.Tick <= a.env.Tick() { // its run comes from a clock that was ahead
			s.mutJob(c.Job).Mark = c.Tick
		}
		return res
	}
	last, count := c.Tick, uint64(1)
	if a.s.given(c.Skip) { // only a skip may stand for more than its own tick
		last = max(c.Tick, c.Last)
		count = min(max(c.Count, 1), uint64(last-c.Tick)+1)
	}
	if last > a.env.Tick() {
		return saltpeter.ClaimResult{Outcome: saltpeter.ClaimEarly}
	}
	j := s.mutJob(c.Job)
	before := j.Mark
	j.Mark = last
	a.s.forgetSkips(j, a.env.Tick())
	def := s.definition(j.Digest).job
	a.late[j.Name] = a.late[j.Name] || c.Cause == saltpeter.CauseMisfire
	if reason, detail := a.whyNot(j, def, c, last); reason != 0 {
		if reason == saltpeter.SkipOverlap && a.missedInstead(j, c, before) {
			reason, detail = saltpeter.SkipMissed, "nobody led in time, and "+detail+" was in progress afterwards"
		}
		a.skip(j, saltpeter.Skip{Reason: reason, First: c.Tick, Last: last, Count: count, Detail: detail})
		return saltpeter.ClaimResult{Outcome: saltpeter.ClaimSkipped, Skip: reason}
	}
	r := a.newRun(j, def, c.Tick)
	r.Tick, r.Cause, r.Actor, r.Origin = c.Tick, c.Cause, a.env.Actor, a.env.Origin
	a.begin(j, r)
	return saltpeter.ClaimResult{Outcome: saltpeter.ClaimRun, Run: r.Num, RunID: r.ID}
}

// decided gives the answer to a tick about which the replicated state has decided before.
func (s *state) decided(j *job, tick int64) (saltpeter.ClaimResult, bool) {
	if tick <= 0 {
		return saltpeter.ClaimResult{Outcome: saltpeter.ClaimDecided}, true
	}
	if r := s.runOfTick(j, tick); r != nil {
		return saltpeter.ClaimResult{Outcome: saltpeter.ClaimRun, Run: r.Num, RunID: r.ID}, true
	}
	if tick > j.Mark {
		return saltpeter.ClaimResult{}, false
	}
	for _, sk := range slices.Backward(j.series()) {
		if sk.First <= tick && tick <= sk.Last {
			return saltpeter.ClaimResult{Outcome: saltpeter.ClaimSkipped, Skip: sk.Reason}, true
		}
	}
	return saltpeter.ClaimResult{Outcome: saltpeter.ClaimDecided}, true
}

// given reports whether a claim brings its reason with it, since only the planner can know that one. Any other is for the replicated state to find.
func (s *state) given(r saltpeter.SkipReason) bool {
	return unstarted(r) || r == saltpeter.SkipChanged && s.follows(CodeRules3)
}

// unstarted reports whether a start that was wanted didn't happen, for no reason that people have set.
func unstarted(r saltpeter.SkipReason) bool {
	return r == saltpeter.SkipMissed || r == saltpeter.SkipNoLauncher
}

// runOfTick finds the run of a tick. Ticks above the high-water mark have none, unless marks were pulled back (PullMarks) after a
// clock that ran ahead had claimed them: those are in ahead.
func (s *state) runOfTick(j *job, tick int64) (found *run) {
	if tick > j.Mark {
		i, ok := slices.BinarySearchFunc(j.ahead, tick, func(c claimed, tick int64) int { return cmp.Compare(c.tick, tick) })
		if !ok {
			return nil
		}
		r, _ := s.runs.Get(j.ahead[i].run)
		return r
	}
	s.runs.ofTicks(j.Runs, tick, tick, func(r *run) bool {
		found = r
		return false
	})
	return found
}

// noteAhead finds the runs of ticks above a job's mark. There are none until marks are pulled back.
func (s *state) noteAhead(j *job) {
	j.ahead = nil
	s.runs.ofTicks(j.Runs, max(j.Mark, 0)+1, math.MaxInt64, func(r *run) bool { // 0 is a manual start
		j.ahead = append(j.ahead, claimed{r.Tick, r.Num})
		return true
	})
	sortByTick(j.ahead)
}

func sortByTick(list []claimed) {
	slices.SortFunc(list, func(a, b claimed) int { return cmp.Compare(a.tick, b.tick) })
}

// whyNot gives the reason for which the ticks of a claim, up to last, have no run, 0 for none. Where the planner gives one it counts
// unless all of them lie in one window: they would not have run anyway.
func (a *applier) whyNot(j *job, def *saltpeter.Job, c *saltpeter.Claim, last int64) (saltpeter.SkipReason, string) {
	w := a.s.windows.keeping(j.Name, j.Group, func(w *saltpeter.Window) bool {
		if a.s.given(c.Skip) {
			return w.ActiveAt(c.Tick*1000) && w.ActiveAt(last*1000)
		}
		return keepsTick(w, c.Tick, a.env.Millis)
	})
	switch {
	case w != nil && w.Pause:
		return saltpeter.SkipPaused, describeWindow(w)
	case w != nil:
		return saltpeter.SkipMaintenance, describeWindow(w)
	case c.Skip != saltpeter.SkipMissed && a.s.shadowed(j.Group): // without a launcher, too
		return saltpeter.SkipShadow, ""
	case a.s.given(c.Skip):
		return c.Skip, ""
	}
	if by := a.s.inTheWay(j, def, nil, nil, a.env.Millis); by != "" && !a.s.mayQueue(j, def) {
		return saltpeter.SkipOverlap, by
	}
	if j.Going > 0 && a.s.follows(CodeRules1) && j.Going >= a.s.mostUnfinished(j) {
		return saltpeter.SkipOverlap, a.s.activeRun(j)
	}
	return 0, ""
}

// shadowed reports whether another scheduler still starts the jobs of a group. There is no run then, so that nothing overlaps, fails or is
// written anywhere; the ticks of a series say when one would have been.
func (s *state) shadowed(group string) bool {
	return s.follows(CodeRules2) && s.revision.Settings.Shadows(group)
}

// missedInstead reports whether a tick that nobody claimed in time, and whose run is not made up since another goes on, was missed rather
// than in the way of that one: the job's runs are over before the next tick, so without the gap there would have been no overlap. Before is
// the tick that was decided last.
func (a *applier) missedInstead(j *job, c *saltpeter.Claim, before int64) bool {
	if !a.s.follows(CodeRules1) || !a.late[j.Name] {
		return false
	}
	last, ok := a.s.runs.Get(j.LastEnd)
	return !ok || last.EndedMillis-last.ClaimedMillis < (c.Tick-before)*1000
}

// activeRun names the newest run that counts for overlap.
func (s *state) activeRun(j *job) (id string) {
	s.going.Descend(runOf{j.Name, math.MaxUint64}, func(o runOf) bool {
		if r, ok := s.runs.Get(o.num); ok && o.job == j.Name {
			id = r.ID
		}
		return false
	})
	return id
}

func describeWindow(w *saltpeter.Window) string {
	what := "maintenance"
	if w.Pause {
		what = "pause"
	}
	if w.File {
		return what + " of the configuration files"
	}
	text := fmt.Sprintf("%s of %s", what, w.Scope)
	if w.Name != "" {
		text += " " + strconv.Quote(w.Name)
	}
	if w.Actor != "" {
		text += " by " + w.Actor
	}
	if w.Reason != "" {
		text += " (" + w.Reason + ")"
	}
	return text
}

// series gives the series of skips, oldest first.
func (j *job) series() []saltpeter.Skip {
	if j.lastSkip.Count == 0 {
		return nil
	}
	return append(slices.Clip(j.skips), j.lastSkip)
}

// skipsKept gives how many of a job's series of skips are kept once they are an hour old.
func (s *state) skipsKept() int {
	if !s.follows(CodeRules4) {
		return keepSkips
	}
	return min(max(allSkips/max(len(s.revision.Jobs), 1), keepSkips), monthOfSkips)
}

// forgetSkips makes room for another series at a tick.
func (s *state) forgetSkips(j *job, now int64) {
	kept := s.skipsKept()
	for n := len(j.skips) + 1; n >= keepSkips; n-- {
		last := j.skips[0].Last
		if n < max(maxSkips, kept) && (last >= now-keepAlways/1000 || n < kept && last >= now-s.limits.AgeMillis/1000) {
			return
		}
		j.skips = j.skips[1:]
	}
}

// skip records ticks without a run. A series with one reason is one record.
func (a *applier) skip(j *job, sk saltpeter.Skip) {
	j.Skipped += sk.Count
	a.tellMissed(j, &sk)
	if sk.Reason == saltpeter.SkipOverlap {
		by := sk.Detail
		if a.s.follows(CodeRules3) {
			by = sk.Blocker()
		}
		a.event(saltpeter.Event{Type: saltpeter.EventOverlap, Job: j.Name, Group: j.Group, Run: by, Text: by})
	}
	same := !a.s.follows(CodeRules1) || j.lastSkip.Detail == sk.Detail || // before, the last detail stood for all
		a.s.follows(CodeRules3) && sk.Reason == saltpeter.SkipOverlap && j.lastSkip.Blocker() == sk.Blocker()
	if j.InRow && j.lastSkip.Reason == sk.Reason && same {
		j.lastSkip.Last, j.lastSkip.Detail = sk.Last, sk.Detail
		j.lastSkip.Count += sk.Count
		return
	}
	if j.lastSkip.Count > 0 {
		j.skips = append(j.skips, j.lastSkip)
	}
	j.lastSkip, j.InRow = sk, true
	if sk.Reason != saltpeter.SkipOverlap {
		a.event(saltpeter.Event{Type: saltpeter.EventSkipped, Job: j.Name, Group: j.Group, State: sk.Reason.String(), Text: sk.Detail, Code: int(sk.First)})
	}
}

// newRun makes a run that is not in the replicated state yet; at is the second that its name begins with.
func (a *applier) newRun(j *job, def *saltpeter.Job, at int64) *run {
	s := a.s
	s.LastRun++
	set := &s.revision.Settings
	return &run{gen: s.gen, Run: saltpeter.Run{
		Num: s.LastRun, ID: s.freeName(j.Name, at), Job: j.Name, Group: def.Group, Digest: j.Digest,
		ClaimedMillis: a.env.Millis, Term: a.term,
		HeartbeatMillis: set.Heartbeat.Milliseconds(), LostAfterMillis: set.LostAfter.Milliseconds(),
	}}
}

// freeName gives a run its name: that of its second or, where a run has it, of the next free one. A job that is started more often than
// once a second takes all names up to far ahead, so that the end of those that are taken is searched in steps that double.
func (s *state) freeName(job string, at int64) string {
	name := func(later int) string { return runID(job, at+int64(later)) }
	free := func(later int) bool { return s.runs.named(name(later)) == nil }
	span := 0
	for !free(span) {
		span = max(2*span, 1)
	}
	return name(sort.Search(span, free))
}

func runID(job string, second int64) string {
	var buf [96]byte
	return string(strconv.AppendInt(append(append(buf[:0], job...), '_'), second, 10))
}

// begin puts a new run into the replicated state.
func (a *applier) begin(j *job, r *run) {
	s := a.s
	s.runs.add(r)
	s.unfinished.Set(r.Num, struct{}{})
	s.noteGoing(r)
	s.ref(r.Digest, +1)
	a.overtake(j, r)
	j.Runs = append(j.Runs, r.Num)
	j.Going++
	j.InRow = false
	if s.follows(CodeRules5) && s.whole(r) && r.retries() == 0 {
		j.Ready = nil // the jobs in its after list must all succeed again
	}
	if len(j.Runs) > s.limits.Runs {
		s.overfull.Set(j.Name, struct{}{})
	}
	a.touch(r.Num)
	a.runEvent(r, saltpeter.Event{Type: saltpeter.EventRunClaimed, Actor: r.Actor})
	a.replaceAtClaim(r)
}

func liftHint(w *saltpeter.Window) string {
	if w.File {
		return "take it out of saltpeter_maintenance in the configuration files"
	}
	switch w.Scope {
	case saltpeter.ScopeGroup:
		return "lift it: spctl maintenance off --group " + w.Name
	case saltpeter.ScopeJob:
		return "lift it: spctl maintenance off --job " + w.Name
	default:
		return "lift it: spctl maintenance off --all"
	}
}
