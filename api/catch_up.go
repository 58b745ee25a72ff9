package api

// CatchUpStatus reports on the machines that missed a scheduled run because they were unreachable. A job with the
// catch_up setting waits a limited time for these machines. Each machine that comes back runs the job late.
type CatchUpStatus struct {
	// Run is the ID of the scheduled run. Killing it ends the wait.
	Run string `json:"run"`
	// Awaited names the first 200 machines that run the job if they are back in time. AwaitedCount counts all of them.
	Awaited      []string `json:"awaited"`
	AwaitedCount int      `json:"awaited_count"`
	// Until is when the wait ends. It is null if no machine is awaited.
	Until Time `json:"until"`
	// EndText says why no more machines catch up. It is empty while some are awaited.
	EndText string `json:"end_text,omitempty"`
	// Runs lists the IDs of the newest 20 catch-up runs, newest first. RunCount counts all that are in the history.
	Runs     []string `json:"runs"`
	RunCount int      `json:"run_count"`
}

// IsWaiting reports whether the job is still waiting for an unreachable machine to come back and run it. c may be nil.
func (c *CatchUpStatus) IsWaiting() bool { return c != nil && c.AwaitedCount > 0 }
