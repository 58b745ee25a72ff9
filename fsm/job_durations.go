package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

const (
	millisPerDay = 24 * 3600 * 1000
	// durationLogDays is how far a job's durations go back from its last run. That includes any monthly peak.
	durationLogDays = 35
	// unusualFactor is how many times longer than usual an unusually long run takes.
	unusualFactor = 2
)

// durationLog remembers how long a job's longest runs took, however short its history is.
type durationLog struct {
	// Longest holds the runs that no later one has exceeded, oldest first, and at most one for each day. So the first
	// is the longest. The slice is never modified in place.
	Longest []datedDuration `cbor:"1,keyasint,omitempty"`
	// Hang is the longest run that was unusually long. It doesn't count, but a second such run does.
	Hang datedDuration `cbor:"2,keyasint,omitzero"`
}

type datedDuration struct {
	Day    int64 `cbor:"1,keyasint,omitempty"` // since 1970
	Millis int64 `cbor:"2,keyasint,omitempty"`
}

// durationStartMillis returns the time from which r's duration counts. Waiting for the job's previous run is not part
// of it, or else one hang would make the next run look long too.
func (s *state) durationStartMillis(r *run) int64 {
	if s.definitionOfRun(r).OverlapAction != "" {
		return max(r.ClaimedMillis, r.StartedMillis)
	}
	return r.ClaimedMillis
}

// recordDuration adds the finished run r to the job's durations, unless a kill or a timeout has cut it short.
func (s *state) recordDuration(j *job, r *run) {
	wasCutShort := r.Counts[model.Killed]+r.Counts[model.TimedOut] > 0
	if !s.leavesHangsToLeader() || wasCutShort || !r.commandEndedOnAnyMachine() {
		return
	}
	log := &j.Durations
	added := datedDuration{Day: r.EndedMillis / millisPerDay, Millis: r.EndedMillis - s.durationStartMillis(r)}
	isExpired := func(d datedDuration) bool { return d.Day < added.Day-durationLogDays || d.Day > added.Day+1 }

	if s.isUnusuallyLong(j, r, added.Millis) {
		earlier := log.Hang
		if isExpired(earlier) {
			earlier.Millis = 0
		}
		if added.Millis >= earlier.Millis {
			log.Hang = added
		}
		added.Millis = min(added.Millis, earlier.Millis)
		isExpired = func(datedDuration) bool { return false } // the last usual run must remain
	}

	if n := len(log.Longest); n > 0 && log.Longest[n-1].Day == added.Day && log.Longest[n-1].Millis >= added.Millis {
		return
	}
	isObsolete := func(d datedDuration) bool { return isExpired(d) || d.Millis <= added.Millis }
	log.Longest = append(slices.DeleteFunc(slices.Clone(log.Longest), isObsolete), added)
}

// isUnusuallyLong reports whether the finished run r took far longer than the job's earlier ones. A first success has
// nothing to be compared with.
func (s *state) isUnusuallyLong(j *job, r *run, durationMillis int64) bool {
	if !s.detectsOutliersByDuration() {
		return j.blockerOf(r).Hangs || j.isBlockedBy(r)
	}
	usual := j.usualDurationMillis()
	isFirstSuccess := r.State == model.RunOK && j.LastOK == 0 && j.LastSuccessMillis == 0
	isFirstResult := r.Counts[model.OK] > 0 && len(j.Durations.Longest) == 0 && usual == 0
	return !isFirstSuccess && !isFirstResult && durationMillis >= unusualFactor*usual
}

func (j *job) usualDurationMillis() int64 {
	if len(j.Durations.Longest) == 0 {
		return j.SuccessDurationMillis // from before Rules7
	}
	return j.Durations.Longest[0].Millis
}
