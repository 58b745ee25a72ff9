package api

import "time"

// minReportedWait is the shortest launch delay that is reported as waiting time. Shorter delays are normal, and count
// as part of the run's duration.
const minReportedWait = 10 * time.Second

// RunTimes holds the times at which a run was created (Claimed), first launched on a machine (Started), and ended.
type RunTimes struct{ Claimed, Started, Ended Time }

// Times returns when the run was created, started and ended.
func (r *Run) Times() RunTimes { return RunTimes{r.Claimed, r.Started, r.Ended} }

// Wait returns how long the run had to wait before it launched its first machine, for example because a shared resource
// was busy. It returns 0 if the wait was short, or if no machine was launched.
func (t RunTimes) Wait() time.Duration {
	wait := time.Duration(t.Started-t.Claimed) * time.Millisecond
	if wait < minReportedWait {
		return 0
	}
	return wait
}

// Duration returns how long a finished run took, not counting [RunTimes.Wait]. A job's usual duration excludes that
// wait too, so the two can be compared.
func (t RunTimes) Duration() time.Duration {
	return time.Duration(t.Ended-t.Claimed)*time.Millisecond - t.Wait()
}
