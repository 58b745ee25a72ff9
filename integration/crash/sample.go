package crash

// Sample returns a fixed selection of the most important single-node cases. It returns as many as two clusters, working
// in parallel, can run in about the given number of seconds.
//
// The cases that kill a wrapper come first. The cluster notices a dead wrapper only after a timeout, which can then
// pass while the other cases run.
func Sample(seconds int) []Case {
	all := []Case{
		{"journal.after", "kill", 1, false},
		{"claim.before", "kill", 1, true},
		{"exec.after", "kill", 1, false},
		{"grant.after", "stop", 1, true},
		{"propose.before.ClaimRuns", "kill", 1, false},
		{"commit.after.StartTarget", "kill", 1, true},
		{"exec.before", "stop", 1, false},
		{"reply.before.start", "kill", 1, true},
		{"apply.before.Report", "kill", 1, false},
		{"result.before", "stop", 1, true},
		{"publish.before", "kill", 1, false},
		{"commit.before.LaunchBatch", "kill", 1, true},
		{"commit.after.CatchUp", "kill", 1, false},
		{"apply.after.StartPlanned", "kill", 1, true},
		{"propose.after.StartRun", "stop", 1, false},
		{"commit.after.CancelPlannedStart", "kill", 1, true},
		{"publish.after", "kill", 1, false},
		{"reply.before.report", "kill", 1, false},
		{"apply.after.StartTarget", "stop", 1, true},
		{"reply.after.change", "kill", 1, false},
		{"persist.before", "kill", 1, true},
		{"commit.after.Kill", "kill", 1, false},
		{"apply.after.EndTargets", "kill", 1, true},
		{"reply.before.resume", "kill", 1, false},
		{"commit.before.ApplyConfig", "kill", 1, true},
	}
	const chainOverhead, perCase = 24, 6 // in seconds
	n := 2 * max(1, (seconds-chainOverhead)/perCase)
	return all[:min(n, len(all))]
}
