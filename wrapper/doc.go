// Package wrapper implements sp_wrapper, which runs on each machine. It requests permission to start a job's command,
// runs the command, and reports its output and result. [Main] is the entry point, and [Session] implements the protocol
// that internal/wire/PROTOCOL.md describes.
//
// A launcher starts the wrapper with a launch ID, the gateways' URLs and a token. The wrapper detaches, generates a
// secret, and sends hello to the first gateway that responds. The response lists the wrapper's runs. For each run, the
// wrapper acquires the job's lock and sends a start request. When it receives the grant, it starts a process that does
// not run the command yet, writes that process's PID to a journal on disk, and only then lets the command run. Output
// is sent in numbered frames, which are kept until they are in the replicated state.
//
// # Goroutines
//
// The goroutine that calls [Session.Run] owns all state about connections, runs and output. Every other goroutine waits
// for one thing and passes it to that loop. There is a reader and a writer for each connection, and a goroutine each
// for dialing, waiting for a lock, executing a command and reading its output. Session.Run starts them all and waits
// for them to exit, except for a write to a job log that hangs.
//
// A session reaches gateways, locks, the journal and processes only through the interfaces [Dialer], [Locker],
// [Journal] and [Executor], so that tests can run it without processes or a network.
//
// # Internal packages
//
// This package mainly implements the protocol. The rest is in the packages below wrapper/internal:
//
//   - spawn starts processes.
//   - runfiles implements the job locks and the journal.
//   - output buffers a command's output.
//   - procfs reads /proc.
//   - envfile parses files that contain secrets.
//
// # Invariants
//
//   - A command is executed only with a grant for this wrapper's secret, and only after its journal entry is on disk.
//   - A command is executed at most 20 s of CLOCK_BOOTTIME after the start request that the grant answers.
//   - The secret is never stored or logged.
//   - A frame's sequence number and bytes never change after it was sent.
//   - The wrapper never blocks the command. Output that can't be kept is counted and dropped.
//   - A connection failure never ends a command. Only its timeout or a kill request does.
package wrapper
