package api

import "time"

// minReportedWait is the shortest launch delay that is reported as waiting time. Shorter delays are normal, and count
// as part of the run's duration.
const minReportedWait = 10 * time.Second

// RunTimes holds a run's three timestamps: its creation, its first launch on a machine, and its end. See [Run].
type RunTimes struct{ Claimed, Started, Ended Time }

// Times returns the run's times.
func (r *Run) Times() RunTimes { return RunTimes{r.Claimed, r.Started, r.Ended} }

// Wait returns how long the run waited before its first machine was launched, for example for a resource. It returns 0
// if the launch was not delayed, or if no machine was launched.
func (t RunTimes) Wait() time.Duration {
	wait := time.Duration(t.Started-t.Claimed) * time.Millisecond
	if wait < minReportedWait {
		return 0
	}
	return wait
}

// Duration returns how long a finished run took. Like a job's usual duration, it excludes [RunTimes.Wait].
func (t RunTimes) Duration() time.Duration {
	return time.Duration(t.Ended-t.Claimed)*time.Millisecond - t.Wait()
}
