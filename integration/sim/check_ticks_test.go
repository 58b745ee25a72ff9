package sim

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// secondSet is the simulation's own model of a schedule. It holds the seconds of each minute at which a job is due.
type secondSet [60]bool

func parseSeconds(text string) (s secondSet, ok bool) {
	if step, isStep := strings.CutPrefix(text, "*/"); isStep {
		n, err := strconv.Atoi(step)
		if err != nil || n < 1 {
			return s, false
		}
		for i := 0; i < 60; i += n {
			s[i] = true
		}
		return s, true
	}
	for part := range strings.SplitSeq(text, ",") {
		n, err := strconv.Atoi(part)
		if err != nil || n < 0 || n > 59 {
			return s, false
		}
		s[n] = true
	}
	return s, true
}

func (s *secondSet) isDue(tick int64) bool { return s[tick%60] }

// schedulePeriod is a period during which a job was active with an unchanged schedule.
type schedulePeriod struct {
	job     string
	seconds secondSet
	grace   time.Duration
	// startTick is the second in which the period began. Only later ticks belong to the period.
	startTick int64
	// optionalUntil is the last tick that may lack a run or a skip, because the revision was still being committed.
	// docs/changes.md: "Changes in /etc/saltpeter go live within seconds"
	optionalUntil int64
	// lastTick is the last tick of the period. It is set only if ended is true.
	lastTick int64
	ended    bool
	schedule model.Schedule
}

// schedulePeriods derives the schedule periods of all jobs from the log.
func (w *world) schedulePeriods(log []*committedEntry) []*schedulePeriod {
	var out []*schedulePeriod
	current := map[string]*schedulePeriod{}
	defs := map[model.Digest]*model.Job{}
	seen := map[string]bool{}
	// lastDecided is each job's latest decided tick. If clocks jump, that tick can be in the future.
	lastDecided := map[string]int64{}
	for _, entry := range log {
		for i, cmd := range entry.cmds {
			if _, rejected := entry.results[i].(*fsm.Refusal); rejected {
				continue
			}
			switch c := cmd.(type) {
			case *fsm.PutDefinitions:
				for _, encoded := range c.Encoded {
					if j, err := model.DecodeJob(encoded); err == nil {
						defs[model.DigestOf(encoded)] = j
					}
				}
			case *fsm.ClaimRuns:
				for _, claim := range c.Claims {
					lastDecided[claim.Job] = max(lastDecided[claim.Job], claim.Tick, claim.LastTick)
				}
			case *fsm.ApplyConfig:
				if !c.Last || c.Part != 0 {
					w.history.failf("G2", "the test does not know revisions of several parts")
				}
				if !seen[c.ID] {
					seen[c.ID] = true
					revisionTick := entry.envelopes[i].Millis / 1000
					ended := w.applyRevision(current, defs, c, revisionTick, entry.appliedAt, lastDecided)
					out = append(out, ended...)
				}
			}
		}
	}
	for _, period := range current {
		out = append(out, period)
	}
	return out
}

// applyRevision updates the current schedule periods for a new configuration revision, and returns the periods that the
// revision ended.
func (w *world) applyRevision(
	current map[string]*schedulePeriod, defs map[model.Digest]*model.Job, revision *fsm.ApplyConfig,
	revisionTick int64, committedAt time.Time, lastDecided map[string]int64,
) (ended []*schedulePeriod) {
	active := map[string]bool{}
	for _, jobDigest := range revision.Jobs {
		optionalUntil := max(revisionTick, committedAt.Add(w.plan.maxClockOffset).Unix()+1)
		// docs/promises.md: "With a wrong clock on the leader, starts can be early, late or missed."
		if w.plan.clocksJump {
			optionalUntil = max(optionalUntil, lastDecided[jobDigest.Name])
		}
		active[jobDigest.Name] = true
		def := defs[jobDigest.Digest]
		if period := current[jobDigest.Name]; period != nil {
			if period.schedule == def.Schedule {
				continue
			}
			period.lastTick, period.ended = revisionTick, true
			ended = append(ended, period)
		}
		seconds, ok := parseSeconds(def.Schedule.Sec)
		if !ok {
			w.history.failf("G2", "the test can't read schedule %q", def.Schedule.Sec)
		}
		if def.Schedule.Mon == neverMonth {
			seconds = secondSet{}
		}
		current[jobDigest.Name] = &schedulePeriod{
			job:           jobDigest.Name,
			seconds:       seconds,
			grace:         def.MisfireGrace,
			startTick:     revisionTick,
			optionalUntil: optionalUntil,
			schedule:      def.Schedule,
		}
	}
	for name, period := range current {
		if !active[name] {
			period.lastTick, period.ended = revisionTick, true
			ended = append(ended, period)
			delete(current, name)
		}
	}
	return ended
}

// tickClaim describes the claim that turned a tick into a run.
type tickClaim struct {
	run   uint64
	at    time.Time
	index uint64
}

// collectClaims returns the claims in the log that created runs, by job and tick. It also checks that no tick is
// claimed twice (G7) or early.
func (w *world) collectClaims(log []*committedEntry) map[string]map[int64]tickClaim {
	out := map[string]map[int64]tickClaim{}
	seenRuns := map[uint64]bool{}
	for _, entry := range log {
		for i, cmd := range entry.cmds {
			claimRuns, ok := cmd.(*fsm.ClaimRuns)
			res, accepted := entry.results[i].(fsm.ClaimRunsResult)
			if !ok || !accepted {
				continue
			}
			for n, result := range res.Results {
				if result.Outcome != model.ClaimRun || seenRuns[result.Run] {
					continue
				}
				seenRuns[result.Run] = true
				w.checkAndAddClaim(out, entry, entry.envelopes[i].Millis, &claimRuns.Claims[n], result.Run)
			}
		}
	}
	return out
}

func (w *world) checkAndAddClaim(
	claims map[string]map[int64]tickClaim, entry *committedEntry, millis int64, claim *model.Claim, run uint64,
) {
	if claims[claim.Job] == nil {
		claims[claim.Job] = map[int64]tickClaim{}
	}
	if first, duplicate := claims[claim.Job][claim.Tick]; duplicate {
		w.history.failf("G7", "tick %d of %s has run %d and run %d", claim.Tick, claim.Job, first.run, run)
	}
	claims[claim.Job][claim.Tick] = tickClaim{run, entry.appliedAt, entry.index}
	if millis < claim.Tick*1000 {
		w.history.failf("G7", "tick %d of %s was claimed at %d ms", claim.Tick, claim.Job, millis)
	}
	// docs/promises.md: "With a wrong clock on the leader, starts can be early, late or missed."
	if early := time.Unix(claim.Tick, 0).Sub(entry.appliedAt); early > w.plan.maxClockOffset && !w.plan.clocksJump {
		w.history.failf("G7", "tick %d of %s was claimed %s before its time", claim.Tick, claim.Job, early)
	}
	if claim.Skip != 0 {
		w.history.failf("G2", "tick %d of %s has a run though it was planned as skipped", claim.Tick, claim.Job)
	}
}

// checkTicks goes through every tick of every job, and checks that it has either a run or a recorded skip (G2).
func (w *world) checkTicks(log []*committedEntry, view *fsm.View) {
	claims := w.collectClaims(log)
	end := time.Now().Add(-w.plan.maxClockOffset).Unix() - 3
	// The leader's clock may be behind by the largest skew allowed for a leader, or by twice that if only two nodes are
	// up.
	if w.plan.clocksJump {
		end -= 11
	}
	periods := w.schedulePeriods(log)
	for _, period := range periods {
		until := end
		if period.ended {
			until = min(until, period.lastTick)
		}
		skips := scheduledSkips(view.Skips(period.job))
		for tick := period.optionalUntil + 1; tick <= until; tick++ {
			if !period.seconds.isDue(tick) {
				continue
			}
			_, ran := claims[period.job][tick]
			skipped := slices.ContainsFunc(skips, func(s model.Skip) bool {
				return s.First <= tick && tick <= s.Last
			})
			if !ran && !skipped {
				w.history.failf("G2", "tick %d (%s) of %s has no run and no skip",
					tick, w.history.formatTime(time.Unix(tick, 0)), period.job)
			}
			// docs/promises.md: "After the clock is corrected, a time can have both a skip and a run, but never two
			// runs."
			if ran && skipped && !w.plan.clocksJump {
				w.history.failf("G2", "tick %d of %s has a run and is recorded as skipped", tick, period.job)
			}
		}
	}
	w.checkClaimsWereDue(claims, periods)
	w.checkMissedTicks(log)
	w.checkSkipCounts(view, periods)
}

// checkClaimsWereDue checks that every claimed tick was due under one of its job's schedules.
func (w *world) checkClaimsWereDue(claims map[string]map[int64]tickClaim, periods []*schedulePeriod) {
	for job, ticks := range claims {
		for tick, c := range ticks {
			due := slices.ContainsFunc(periods, func(period *schedulePeriod) bool {
				return period.job == job && period.seconds.isDue(tick) && (tick > period.startTick || w.plan.clocksJump)
			})
			if !due {
				w.history.failf("G2", "tick %d of %s has run %d and was not due", tick, job, c.run)
			}
		}
	}
}

// checkMissedTicks checks that a tick is recorded as missed only if it was older than the misfire grace at the time of
// the decision, and no maintenance window or pause covered it. With "overlap: replace", a due next tick is enough.
func (w *world) checkMissedTicks(log []*committedEntry) {
	defs := map[model.Digest]*model.Job{}
	windows := &windowModel{}
	for _, entry := range log {
		for i, cmd := range entry.cmds {
			windows.apply(cmd, entry.results[i], entry.envelopes[i].Millis)
			if put, ok := cmd.(*fsm.PutDefinitions); ok {
				for _, encoded := range put.Encoded {
					if j, err := model.DecodeJob(encoded); err == nil {
						defs[model.DigestOf(encoded)] = j
					}
				}
			}
			claimRuns, ok := cmd.(*fsm.ClaimRuns)
			res, accepted := entry.results[i].(fsm.ClaimRunsResult)
			if !ok || !accepted {
				continue
			}
			for n, claim := range claimRuns.Claims {
				if res.Results[n].Skip != model.SkipMissed || claim.Skip != model.SkipMissed {
					continue
				}
				if win := windows.findCoveringTicks(claim.Job, claim.Tick,
					max(claim.Tick, claim.LastTick)); win != nil {
					w.history.failf("G2", "ticks %d to %d of %s are recorded as missed, and lay in %+v",
						claim.Tick, max(claim.Tick, claim.LastTick), claim.Job, *win)
				}
				age := time.Duration(entry.envelopes[i].Millis)*time.Millisecond -
					time.Duration(max(claim.Tick, claim.LastTick))*time.Second
				// docs/schedules.md: "The others are reported as missed, as are older starts."
				if j := defs[claim.Digest]; j != nil && age < graceOfTick(j, max(claim.Tick, claim.LastTick)) {
					w.history.failf("G2", "ticks up to %d of %s were given up at an age of %s, the grace is %s",
						max(claim.Tick, claim.LastTick), claim.Job, age, j.MisfireGrace)
				}
			}
		}
	}
}

// graceOfTick returns the age up to which a tick of the job must still be started.
// docs/schedules.md: "With overlap: replace, only the last one runs. The others are reported as missed"
func graceOfTick(j *model.Job, tick int64) time.Duration {
	grace := j.MisfireGrace
	if seconds, _ := parseSeconds(j.Schedule.Sec); j.OverlapAction == model.QueueReplace &&
		j.Schedule.Mon != neverMonth {
		next := tick + 1
		for next < tick+60 && !seconds.isDue(next) {
			next++
		}
		grace = min(grace, time.Duration(next-tick)*time.Second)
	}
	return max(grace, 2*time.Second)
}

// checkSkipCounts checks that the count in each skip record equals the number of ticks that were due in its range.
func (w *world) checkSkipCounts(view *fsm.View, periods []*schedulePeriod) {
	// docs/promises.md: "After the clock is corrected, a time can have both a skip and a run, but never two runs."
	if w.plan.clocksJump {
		return
	}
	perJob := map[string][]*schedulePeriod{}
	for _, period := range periods {
		perJob[period.job] = append(perJob[period.job], period)
	}
	for job, jobPeriods := range perJob {
		// A tick at the boundary of two schedule periods may belong to either.
		if len(jobPeriods) > 1 {
			continue
		}
		for _, skip := range scheduledSkips(view.Skips(job)) {
			dueTicks := uint64(0)
			for tick := skip.First; tick <= skip.Last; tick++ {
				if jobPeriods[0].seconds.isDue(tick) {
					dueTicks++
				}
			}
			if dueTicks != skip.Count {
				w.history.failf("G2", "skips of %s %+v: %d ticks were due in them", job, skip, dueTicks)
			}
		}
	}
}
