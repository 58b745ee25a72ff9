package fsm

import (
	"math"
	"slices"

	"github.com/syscollective/saltpeter"
)

// What people and programs can make grow has a limit, above what any fleet needs (docs/limits.md). History has its own: see Retain.
const (
	maxStanding   = 20_000  // maintenances and pauses that are on or planned, but for the files'
	maxStartKeys  = 500_000 // idempotency keys, which are kept for a day
	maxUnfinished = 10_000  // runs of one job that may overlap
	minUnfinished = 100     // of them, however many machines each has
)

// HistoryLimits says how much history is kept.
type HistoryLimits struct {
	AgeMillis int64 // history_age
	Runs      int   // history_runs: of each job
	Targets   int   // history_targets
	AllRuns   int   // of all jobs
}

// HistoryLimits gives the limits that apply.
func (v *View) HistoryLimits() HistoryLimits { return v.s.limits }

// setLimits works out the limits that are in force.
func (s *state) setLimits() {
	s.activeLimits = s.limitsOf(s.revision.Settings).atLeast(s.Delayed.Limits)
	s.limits = HistoryLimits{s.activeLimits.AgeMillis, s.activeLimits.Runs, s.activeLimits.Targets, math.MaxInt}
	if !s.follows(CodeRules4) {
		return
	}
	// A limit that is meant for runs on many machines must not admit as many runs on one, each of which takes far more room than a result.
	s.limits.AllRuns = max(2_000_000, s.limits.Targets/25)
}

// mostUnpacked is how many machines may stand in runs that can't be packed. It doesn't rise with the limits of history.
func (s *state) mostUnpacked() int {
	if s.follows(CodeRules4) {
		return min(s.limits.Targets, 1_000_000)
	}
	return s.limits.Targets
}

// MostStored gives how many bytes of a machine's output are stored in one run of a job. An honest wrapper sends one and a half times its
// output_limit at most.
func MostStored(job *saltpeter.Job) uint64 { return 3 * uint64(job.OutputLimit) }

// mostPieces gives how many pieces of a machine's output are stored in one run of a job. Those of an honest wrapper hold a byte each at least,
// and what it leaves out comes in few.
func mostPieces(job *saltpeter.Job) uint64 { return 2*uint64(job.OutputLimit) + 1000 }

// roomForWindows refuses more maintenances and pauses than there may be. Those that take another's place need none.
func (a *applier) roomForWindows(list ...saltpeter.Window) *Refusal {
	if !a.s.follows(CodeRules1) {
		return nil
	}
	more, standing := 0, 0
	for i := range list {
		w := &list[i]
		more += btoi(!slices.ContainsFunc(a.s.windows.of(w.Scope, w.Name), func(old *saltpeter.Window) bool {
			return !old.File && old.Pause == w.Pause && stands(old, a.env.Millis) && (!w.Planned || old.FromMillis == w.FromMillis)
		}))
	}
	if more == 0 {
		return nil
	}
	for _, w := range a.s.windows.list {
		standing += btoi(!w.File && stands(w, a.env.Millis))
	}
	if standing+more <= maxStanding {
		return nil
	}
	return refuse(saltpeter.CodeTooMany, "%d maintenances and pauses are on or planned, and no more than %d may be", standing, maxStanding).
		hint("end some: spctl maintenance off; one for a group, or a pattern such as web-*, covers many")
}

// roomForStart refuses a start by hand while there are too many of a kind.
func (a *applier) roomForStart(j *job, req *saltpeter.StartRequest) *Refusal {
	s := a.s
	switch most := s.mostUnfinished(j); {
	case !s.follows(CodeRules1):
		return nil
	case j.Going >= most:
		return refuse(saltpeter.CodeTooMany, "not started: %d runs of the job are unfinished, and no more than %d may be", j.Going, most).
			hint("see: spctl runs %s; a timeout ends commands that hang", j.Name)
	case s.keys.Len() >= maxStartKeys:
		return refuse(saltpeter.CodeTooMany, "%d runs were started by hand within a day, and no more may be", s.keys.Len()).
			hint("give the job a schedule, or start one run for many machines")
	case s.named+len(req.Machines) > s.mostUnpacked():
		return refuse(saltpeter.CodeTooMany, "runs that have no machines yet, or never had any, name %d, and no more than %d may be named",
			s.named, s.mostUnpacked()).hint("find out why they have none: spctl runs; spctl doctor")
	default:
		return nil
	}
}

// mostUnfinished is how many runs of a job may be unfinished: together mostUnpacked machines.
func (s *state) mostUnfinished(j *job) int {
	machines := 1
	if last, ok := s.runs.Get(j.LastEnd); ok {
		machines = max(int(last.size()), 1)
	}
	return min(max(s.mostUnpacked()/machines, minUnfinished), maxUnfinished)
}
