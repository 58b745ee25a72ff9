package crash

import (
	"math/rand/v2"

	"github.com/syscollective/saltpeter/integration/rig"
)

// Names of the jobs that the triggers use.
const (
	jobBulk = "bulk" // started manually to produce a lot of output
	jobTick = "tick" // due every second

	jobCatchUp = "laptops" // due once on a machine that is off
)

// clockWorkload returns the jobs for chains that skew the clocks. There are few of them, because setting a clock ahead
// makes all ticks in between due at once.
func clockWorkload() []*rig.Job {
	return []*rig.Job{
		{Name: jobTick, Every: 1, Targets: "m1", Machines: 1, OutputBytes: 100, AllowOverlap: true},
		{Name: "slow", Every: 2, Targets: "m1,m2", Machines: 2, OutputBytes: 3000, Seconds: 2.5},
		{Name: "nograce", Every: 5, Targets: "m3", Machines: 1, OutputBytes: 10, AllowOverlap: true, NoGrace: true},
		{Name: rig.JobManual, Targets: "m1,m3", Machines: 2, OutputBytes: 2000, Seconds: 0.5, AllowOverlap: true},
		{Name: rig.JobLong, Targets: "m2", Machines: 1, OutputBytes: 400, Seconds: 300, AllowOverlap: true},
	}
}

// epochWorkload returns the jobs for chains that restore or recover the state. All commands end by themselves, because
// a run that a restore discards can't be killed.
func epochWorkload() []*rig.Job {
	return []*rig.Job{
		{Name: jobTick, Every: 1, Targets: "m1", Machines: 1, OutputBytes: 100, AllowOverlap: true},
		{Name: "slow", Every: 2, Targets: "m1,m2", Machines: 2, OutputBytes: 3000, Seconds: 2.5},
		{
			Name:         "chatty",
			Every:        5,
			Targets:      "m2",
			Machines:     1,
			OutputBytes:  150_000,
			Seconds:      1.5,
			ExitCode:     3,
			AllowOverlap: true,
		},
		{Name: "nograce", Every: 3, Targets: "m3", Machines: 1, OutputBytes: 10, AllowOverlap: true, NoGrace: true},
		{
			Name:         "batched",
			Every:        6,
			Targets:      "m1,m2,m3",
			Machines:     3,
			OutputBytes:  700,
			Seconds:      0.2,
			BatchSize:    1,
			AllowOverlap: true,
		},
		{Name: rig.JobManual, Targets: "m1,m3", Machines: 2, OutputBytes: 2000, Seconds: 0.5, AllowOverlap: true},
		{Name: rig.JobLong, Targets: "m2", Machines: 1, OutputBytes: 400, Seconds: 3, AllowOverlap: true},
	}
}

// outputLossWorkload returns the jobs for tests that delete stored output. They write their output in chunks that are
// long enough for the checker to recognize in a deleted file.
func outputLossWorkload() []*rig.Job {
	jobs := epochWorkload()
	for _, job := range jobs {
		job.OutputBytes = max(job.OutputBytes, 400)
	}
	return jobs
}

// defaultWorkload returns jobs that together exercise every command of the state machine. There are short and long
// jobs, and jobs that write output, fail, find a lock held, match no machine, time out or only start manually. Together
// they need less than one core.
func defaultWorkload(rng *rand.Rand) []*rig.Job {
	return []*rig.Job{
		{Name: jobTick, Every: 1, Targets: "m1", Machines: 1, OutputBytes: 100, AllowOverlap: true},
		{Name: "slow", Every: 2, Targets: "m1,m2", Machines: 2, OutputBytes: 3000 + rng.IntN(3000), Seconds: 2.5},
		{
			Name:         "chatty",
			Every:        5,
			Targets:      "m2",
			Machines:     1,
			OutputBytes:  150_000,
			Seconds:      1.5,
			ExitCode:     3,
			AllowOverlap: true,
		},
		{Name: "nograce", Every: 3, Targets: "m3", Machines: 1, OutputBytes: 10, AllowOverlap: true, NoGrace: true},
		{Name: "edited", Every: 3, Targets: "m2", Machines: 1, OutputBytes: 500, AllowOverlap: true, Edited: true},
		{
			Name:         "batched",
			Every:        6,
			Targets:      "m1,m2,m3",
			Machines:     3,
			OutputBytes:  700,
			Seconds:      0.2,
			BatchSize:    1,
			AllowOverlap: true,
		},
		{Name: "again", Every: 20, Targets: "m1,m3", Machines: 2, OutputBytes: 60, ExitCode: 3, Retries: 2},
		{
			Name:        "careful",
			Every:       20,
			Targets:     "m1,m2,m3",
			Machines:    3,
			OutputBytes: 40,
			ExitCode:    3,
			BatchSize:   1,
			StopAfter:   2,
			Retries:     1,
		},
		{
			Name:             "uneven",
			Every:            6,
			Targets:          "m2,m3",
			Machines:         2,
			OutputBytes:      40,
			Seconds:          8,
			SlowMachine:      "m3",
			OverlapByMachine: true,
		},
		{Name: "next", After: "slow", Targets: "m3", Machines: 1, OutputBytes: 80},
		{Name: "spread", Every: 12, Targets: "m1,m2,m3", Machines: 3, OutputBytes: 40, Splay: 6},
		{Name: "hold", Every: 10, Targets: "m3", Machines: 1, OutputBytes: 50, Seconds: 8, Lockfile: "shared.lock"},
		{Name: "want", Every: 10, Targets: "m3", Machines: 1, OutputBytes: 50, Seconds: 8, Lockfile: "shared.lock"},
		// This job starts no process. Its runs show the checker how late the leader was in each second.
		{Name: "nobody", Every: 1, TargetType: "glob", Targets: "elsewhere*", AllowOverlap: true},
		{
			Name:         "late",
			Every:        15,
			Targets:      "m3",
			Machines:     1,
			OutputBytes:  100,
			Seconds:      10,
			Timeout:      1,
			AllowOverlap: true,
		},
		{Name: rig.JobManual, Targets: "m1,m3", Machines: 2, OutputBytes: 2000, Seconds: 0.5, AllowOverlap: true},
		{Name: rig.JobLong, Targets: "m2", Machines: 1, OutputBytes: 400, Seconds: 15, AllowOverlap: true},
		{Name: jobBulk, Targets: "m3", Machines: 1, OutputBytes: 240_000, AllowOverlap: true},
		newCatchUpJob(),
	}
}
