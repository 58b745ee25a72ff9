package main

import (
	"fmt"

	"github.com/syscollective/saltpeter/integration/rig"
)

const (
	// longRunCount is the number of runs that end within a second after a fault hits the leader.
	longRunCount = 40
	// outputJobCount is the number of jobs that write output continuously.
	outputJobCount = 4
	// jobTick is the job that the operator puts under maintenance.
	jobTick = "tick"
	// jobWait is the job of the long runs.
	jobWait = "wait"
	// releaseFile is the file that the long runs wait for.
	releaseFile = "release"

	// jobEdited is the job whose definition changes.
	jobEdited = "edited"
)

// workload returns the jobs of the stress test. There are jobs that are due every second on one machine each, jobs that
// write output continuously, a job whose runs end during elections, and the jobs that the operator needs. At full size,
// they start 60 to 70 commands per second.
func workload(jobsPerSecond int) []*rig.Job {
	machine := func(i int) string { return fmt.Sprintf("m%d", i) }
	jobs := []*rig.Job{
		{Name: jobTick, Every: 1, Targets: "m1", Machines: 1, OutputBytes: 100, AllowOverlap: true},
		{Name: "no-grace", Every: 3, Targets: "m3", Machines: 1, OutputBytes: 10, AllowOverlap: true, NoGrace: true},
		{Name: "alone", Every: 5, Targets: "m2", Machines: 1, OutputBytes: 2000, Seconds: 3},
		{Name: jobWait, Targets: "m4", Machines: 1, OutputBytes: 5000, UntilFile: releaseFile, AllowOverlap: true},
		{Name: jobEdited, Every: 3, Targets: "m2", Machines: 1, OutputBytes: 100, AllowOverlap: true, Edited: true},
		{Name: rig.JobManual, Targets: "m1,m3", Machines: 2, OutputBytes: 2000, Seconds: 0.5, AllowOverlap: true},
		{Name: rig.JobLong, Targets: "m2", Machines: 1, OutputBytes: 400, Seconds: 300, AllowOverlap: true},
	}
	for i := 2; i <= jobsPerSecond; i++ {
		jobs = append(jobs, &rig.Job{
			Name:         fmt.Sprintf("every-%d", i),
			Every:        1,
			Targets:      machine(i),
			Machines:     1,
			OutputBytes:  100,
			AllowOverlap: true,
		})
	}
	for i := range outputJobCount {
		jobs = append(jobs, &rig.Job{
			Name:         fmt.Sprintf("push-%d", i+1),
			Every:        5,
			Targets:      machine(i + 5),
			Machines:     1,
			OutputBytes:  400_000,
			Seconds:      5,
			AllowOverlap: true,
		})
	}
	return jobs
}

// machineCount returns the number of simulated machines that the workload needs.
func machineCount(jobsPerSecond int) int { return max(jobsPerSecond, outputJobCount+4) }
