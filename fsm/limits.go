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

// setLimits takes the limits from the settings. Since Rules4 all nodes pack their history, and the limits that no file sets keep a month. These
// numbers belong to the rules, so that all nodes drop the same runs whatever their programs are: other numbers need new rules.
func (s *state) setLimits() {
	set, low := &s.revision.Settings, saltpeter.DefaultSettings()
	s.limits = HistoryLimits{set.HistoryAge.Milliseconds(), set.HistoryRuns, set.HistoryTargets, math.MaxInt}
	if !s.follows(CodeRules4) {
		return
	}
	if set.HistoryAge == low.HistoryAge && !set.Sets("history_age") {
		s.limits.AgeMillis = 35 * 24 * 3600 * 1000
	}
	if set.HistoryRuns == low.HistoryRuns && !set.Sets("history_runs") {
		s.limits.Runs = 60_000
	}
	if set.HistoryTargets == low.HistoryTargets && !set.Sets("history_targets") {
		s.limits.Targets = 50_000_000
	}
	// A limit that is meant for runs on many machines must not admit as many runs on one, each of which takes far more room than a result.
	s.limits.AllRuns = max(2_000_000, s.limits.Targets/25)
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
	case s.named+len(req.Machines) > s.limits.Targets:
		return refuse(saltpeter.CodeTooMany, "runs that have no machines yet, or never had any, name %d, and no more than %d may be named (history_targets)",
			s.named, s.limits.Targets).hint("find out why they have none: spctl runs; spctl doctor")
	default:
		return nil
	}
}

// mostUnfinished is how many runs of a job may be unfinished: together as many machines as the history holds.
func (s *state) mostUnfinished(j *job) int {
	machines := 1
	if last, ok := s.runs.Get(j.LastEnd); ok {
		machines = max(int(last.size()), 1)
	}
	return min(max(s.limits.Targets/machines, minUnfinished), maxUnfinished)
}
