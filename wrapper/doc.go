// Package wrapper implements sp_wrapper, which runs on each machine. It requests permission to start a job's command,
// runs the command, and reports its output and result. [Main] is the entry point, and [Session] implements the protocol
// that internal/wire/PROTOCOL.md describes.
//
// A wrapper connects to a gateway, which is the part of a cluster node that serves wrappers. It takes these steps:
//
//  1. The cluster starts the wrapper with a launch ID, the gateways' URLs and a token. The wrapper moves to the
//     background and generates a random secret, which identifies it from then on.
//  2. It sends a hello message to the first gateway that responds. The response lists the wrapper's runs.
//  3. For each run, it acquires the job's lock and asks for permission to start. That permission is called the grant.
//  4. With the grant, it starts a process that does not run the command yet. It writes that process's PID to a journal
//     on disk, and only then lets the command run.
//  5. It sends the output in numbered frames, and keeps each frame until the cluster has committed it.
//
// A standby wrapper is started ahead of time. It stays connected, and takes steps 3 to 5 for each launch it receives.
//
// # Goroutines
//
// [Session.Run] is an event loop that owns all state about connections, runs and output. Every other goroutine waits
// for one thing and passes it to that loop. There is a reader and a writer for each connection, and a goroutine each
// for dialing, waiting for a lock, executing a command and reading its output. Session.Run starts them all and waits
// for them to exit. The only exception is a goroutine that hangs while writing to a job log.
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
//   - A command is executed at most 20 s after the wrapper asked for its grant, as measured by CLOCK_BOOTTIME.
//   - The secret is never stored or logged.
//   - A frame's sequence number and bytes never change after it was sent.
//   - The wrapper never blocks the command. Output that can't be kept is counted and dropped.
//   - A connection failure never ends a command. Only its timeout or a kill request does.
package wrapper
