// Package spawn starts a job's command as a process on this machine, with the job's user, directory, environment,
// secrets and limits. It also masks the secrets in the command's output.
//
// A start has two steps, so that the wrapper can write the PID to its journal before the command runs.
// [Executor.Prepare] returns a [Process] that waits, and [Process.Exec] lets it run. [LocalExecutor] makes the process
// wait by stopping it with ptrace. Where that fails or is unsafe, it starts a copy of sp_wrapper as a child, which
// waits in [ChildProcessMain] and then replaces itself with the command.
//
// The package starts these goroutines:
//   - One for each process that is stopped with ptrace. It exits when Exec or Close is called.
//   - A few for each request to systemd, as in [NewLocalExecutor]. They exit within two seconds.
//   - One for each read of a secret or check of a directory. It is abandoned if the file system hangs.
//   - A few in [SaltFunctionMain], which end with its process.
package spawn
