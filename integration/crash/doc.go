// Package crash kills and stops real nodes and wrappers at named crash points while they run real jobs. It uses package
// rig for the clusters, the execution logs and the checker.
//
// A [Case] arms one crash point (see packages seams and wrapperseams) and makes a process reach it. It then restarts or
// resumes that process and lets the jobs run for a few seconds. A chain is a sequence of cases on one cluster. At the
// end of a chain, no new runs start, the active runs finish, and the checker verifies the whole history. Each violation
// is attributed to the case that was running at the time. A [Sweep] splits a list of cases into chains and runs them.
//
// Goroutines belong to the function or chain that starts them, which also waits for them. The exceptions are the short
// operator requests that trigger the maintenance and token points. A failed chain keeps its data, logs and execution
// logs, and [Report] prints the command that repeats it.
package crash
