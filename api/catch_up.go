package api

// CatchUpStatus reports on the machines that missed a scheduled run because they were unreachable. A job with the
// catch_up setting waits a limited time for these machines. A machine that comes back in time runs the job late, in a
// catch-up run.
type CatchUpStatus struct {
	// Run is the ID of the scheduled run that the machines missed. Killing that run ends the wait.
	Run string `json:"run"`
	// Awaited names up to 200 of the machines that the job is waiting for. AwaitedCount is their total number.
	Awaited      []string `json:"awaited"`
	AwaitedCount int      `json:"awaited_count"`
	// Until is when the wait ends. It is null if no machine is awaited.
	Until Time `json:"until"`
	// EndText says why the job has stopped waiting. It is empty while the job still waits.
	EndText string `json:"end_text,omitempty"`
	// Runs lists the IDs of up to 20 catch-up runs, newest first. RunCount is their total number in the history.
	Runs     []string `json:"runs"`
	RunCount int      `json:"run_count"`
}

// IsWaiting reports whether the job is still waiting for machines that missed the scheduled run. It returns false if c
// is nil.
func (c *CatchUpStatus) IsWaiting() bool { return c != nil && c.AwaitedCount > 0 }
