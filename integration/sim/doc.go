// Package sim is a seeded simulation of a whole cluster. It runs one or three real nodes from package app, and real
// sessions from package wrapper on simulated machines. The nodes use the real Salt client, with two fake masters from
// package salttest. The network and the disks are in memory. Everything runs in a testing/synctest bubble, so simulated
// minutes take milliseconds.
//
// The seed determines a plan, which lists the jobs, the faults and the operator actions. The faults are those that the
// guarantees in docs/promises.md (G1 to G8) cover:
//
//   - leaders that are partitioned, paused, or killed with or without a power loss
//   - clocks that are skewed or jump
//   - configuration files that are outdated or invalid on one node
//   - broken connections
//   - Salt masters that publish twice, late, or with an error
//   - wrappers that are killed or paused, and machines that reboot or are off at a scheduled time
//
// A world runs one plan. It owns the nodes, the machines and their goroutines, and waits for them when it shuts down.
// What really happened is recorded at the source: executionLog records what the commands did, commitLog records every
// committed entry as each node applied it, and operator records the acknowledged writes. After the faults have stopped
// and the cluster has become idle, the guarantees are checked against these records. The checks have their own model of
// schedules, state transitions and maintenance windows, and don't rely on the product's code for them.
//
// TestTwoNodesAreEnough checks G10 in the same world, with slow links and one lasting fault.
//
// TestSimRollingReboot adds a job with the key "reboot". Its commands take simulated machines down, some of which stay
// up, stay down or fail their check.
//
// TestSimSalt adds dead and hanging masters, failover minions, lost caches, broken pillars, changed roles, edited
// targets and jobs without a wrapper. It also checks which machines each run has.
//
// TestWeek runs for SIM_HOURS, with one fault in each hour. It checks that every start happens once, and that
// goroutines and memory level off.
//
// These environment variables select the seeds:
//
//   - SIM_SEEDS is the number of seeds to run.
//   - SIM_FROM is the first seed.
//   - SIM_SEED selects a single seed.
//   - SIM_LOG=1 prints the history of passing seeds too. A failing seed always prints its history.
//   - SIM_LOG=debug also includes the logs of the nodes and wrappers.
//
// By default, TestSim runs the first 16 seeds, or 250 with the build tag "system".
//
// A seed reproduces the jobs and faults, but not the order of goroutines that become ready at the same time. To
// reproduce a failure, you may have to run its seed several times, or use a deterministic runtime (see
// TestSameSeedSameRun).
package sim
