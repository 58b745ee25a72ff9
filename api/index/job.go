package index

import (
	"cmp"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
)

// summarize looks back over the runs of a job.
func summarize(v View, name string) *Job {
	j := &Job{}
	var last saltpeter.RunState
	rowEnded := false
	v.RunsOfJob(name, 0, func(r *saltpeter.Run) bool {
		if r.Attempt != nil && r.Attempt.Next != "" {
			return true // the attempt after it stands for both
		}
		if len(j.Recent) < keepRecent {
			j.Recent = append(j.Recent, startOf(r))
		}
		switch {
		case rowEnded || !r.State.Final() || r.TriedAgain():
		case j.InARow == 0:
			last, j.InARow = r.State, 1
		case Failed(r.State) != Failed(last):
			rowEnded = true
		default:
			j.InARow++
		}
		return len(j.Recent) < keepRecent || !rowEnded && j.InARow < MaxInARow
	})
	slices.Reverse(j.Recent)
	j.Usual = usual(j.Recent)
	return j
}

func startOf(r *saltpeter.Run) Start {
	s := Start{ID: r.ID, At: cmp.Or(r.Tick*1000, r.ClaimedMillis), State: r.State}
	if r.State.Final() {
		s.Took = r.EndedMillis - Began(r)
	}
	return s
}

// Failed reports whether a run in this state went wrong by itself: one that a person killed did not, nor one that matched no machine.
func Failed(s saltpeter.RunState) bool {
	return s == saltpeter.RunFailed || s == saltpeter.RunLaunchFailed
}

// usual gives the median of what the runs took that were ok.
func usual(runs []Start) time.Duration {
	var took []int64
	for _, r := range runs {
		if r.State == saltpeter.RunOK {
			took = append(took, max(r.Took, 1))
		}
	}
	if len(took) == 0 {
		return 0
	}
	slices.Sort(took)
	return time.Duration(took[len(took)/2]) * time.Millisecond
}

// Began gives when a run's first machine was launched, or else when the run was claimed, in ms.
func Began(r *saltpeter.Run) int64 { return cmp.Or(r.StartedMillis, r.ClaimedMillis) }
