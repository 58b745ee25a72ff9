package summary

import (
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// attempts gives the runs of a start that was tried again, the first one first, as far as they are kept; none where it was not.
func (sc *Summarizer) attempts(r *saltpeter.Run) (all []*saltpeter.Run) {
	if r.Attempt == nil || r.Attempt.Number == 0 && r.Attempt.Next == "" {
		return nil
	}
	for r.Cause == saltpeter.CauseRetry {
		before, ok := sc.View.RunByID(r.Parent)
		if !ok {
			break
		}
		r = before
	}
	for ok := true; ok; r, ok = sc.View.RunByID(r.Attempt.Next) {
		if all = append(all, r); r.Attempt == nil {
			break
		}
	}
	return all
}

// tellAttempts adds the other runs of the same start.
func tellAttempts(d *api.RunDetail, all []*saltpeter.Run, usual time.Duration) {
	for _, r := range all {
		d.Attempts = append(d.Attempts, runSummary(r, usual))
	}
	if len(all) == 0 {
		return
	}
	last := all[len(all)-1]
	sum := last.Tally()
	if n := sum.Counted() + sum.Unfinished() - last.Ignored; n > 0 {
		d.Together = &api.Together{Machines: n, OK: int(sum[saltpeter.OK])}
	}
}
