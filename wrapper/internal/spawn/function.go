package spawn

import (
	"cmp"
	"context"
	_ "embed" // for the Salt executor
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/salt/saltstate"
)

// A job can call a Salt function, such as "state.apply web", instead of a shell command. Its command is then sp_wrapper
// itself in SaltFunctionMode, which runs salt-call. salt-call skips some checks that the minion makes for its own jobs,
// so it is given an executor (salt_executor.py) that makes them. State runs need more: see state_run.go.

// SaltFunctionMode is the subcommand that makes sp_wrapper call a job's Salt function. The binary must call
// SaltFunctionMain when this is its first argument.
const SaltFunctionMode = "function"

//go:embed salt_executor.py
var saltExecutorSource []byte

// functionJob holds what SaltFunctionMain needs to know besides the function and its arguments.
type functionJob struct {
	Run          string
	Minion       SaltMinion
	SecretNames  []string // the environment variables that hold secrets
	LockPath     string   // the file that the minion's state jobs lock in turn
	FailsOnFalse bool
}

// executorSettings lists what salt_executor.py must check.
type executorSettings struct {
	MinionID          string `json:"minion_id"` // the ID that salt-call's configuration must have; empty for any
	NeedsTestArgument bool   `json:"needs_test_argument"`
	FailsOnFalse      bool   `json:"fails_on_false"`
	Waits             bool   `json:"waits"`          // wait for other state runs
	ProgressInode     uint64 `json:"progress_inode"` // identifies the progress file; 0 if there is none
}

// saltFunctionArgv returns the command line that runs SaltFunctionMain for a job.
func (e *LocalExecutor) saltFunctionArgv(spec *model.CommandSpec) []string {
	job, _ := json.Marshal(functionJob{ // encoding strings can't fail
		Run:          spec.Run,
		Minion:       e.minion,
		SecretNames:  slices.Sorted(maps.Keys(spec.Secrets)),
		LockPath:     filepath.Join(e.stateDir, "salt-states.lock"),
		FailsOnFalse: spec.FailsOnFalse,
	})

	// A shell splits the function's text into words and expands its variables, and then replaces itself with this
	// program. The arguments after the script become $0 and $1. The option -f turns off globbing, and +B
	// the expansion of braces where /bin/sh is Bash. Other shells reject +B.
	self := "/proc/" + strconv.Itoa(os.Getpid()) + "/exe" // works even if the binary has been replaced on disk
	script := `command set +B 2> /dev/null; exec "$0" ` + SaltFunctionMode + ` "$1" ` + spec.Function
	return []string{"/bin/sh", "-fc", script, self, string(job)}
}

// SaltFunctionMain calls a Salt function through salt-call, and returns the job's exit code. args holds a functionJob
// as JSON, the function's name, and its arguments. If the function applies Salt states, out gets a summary of the
// result. For any other function, it gets salt-call's output.
func SaltFunctionMain(args []string, out io.Writer) int {
	var job functionJob
	if len(args) < 2 || json.Unmarshal([]byte(args[0]), &job) != nil {
		fmt.Fprintln(out, saltstate.ErrorLine("no Salt function was given"))
		return saltstate.ExitNoResult
	}

	// A kill or timeout signals salt-call too. This process has to outlive the signal, to report and to clean up.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	exitCode, err := job.callFunction(ctx, args[1:], out)
	if err != nil {
		fmt.Fprintln(out, saltstate.ErrorLine("can't run salt-call: "+err.Error()))
		return saltstate.ExitNoResult
	}
	return exitCode
}

// callFunction returns the job's exit code. An error means that salt-call was not started.
func (j *functionJob) callFunction(ctx context.Context, call saltstate.CallArgs, out io.Writer) (int, error) {
	if call.AppliesStates() {
		return j.applyStates(ctx, call, out)
	}

	saltCall, cleanUp, err := j.prepareSaltCall(ctx, call, executorSettings{FailsOnFalse: j.FailsOnFalse})
	if err != nil {
		return 0, err
	}
	defer cleanUp()
	saltCall.Stdout = out
	saltCall.Stderr = out
	if err := saltCall.Run(); saltCall.ProcessState == nil {
		return 0, err
	}
	if status := saltCall.ProcessState.Sys().(syscall.WaitStatus); status.Signaled() {
		return exitCodeForSignal(status.Signal()), nil
	}
	return saltCall.ProcessState.ExitCode(), nil
}

// prepareSaltCall returns a salt-call command that calls the function through the Salt executor. The options that the
// job itself writes come last, so they take precedence. cleanUp deletes the executor's files.
func (j *functionJob) prepareSaltCall(
	ctx context.Context, call saltstate.CallArgs, settings executorSettings, extraOptions ...string,
) (saltCall *exec.Cmd, cleanUp func(), err error) {
	program, options, err := j.Minion.saltCallCommandLine(ctx)
	if err != nil {
		return nil, nil, err
	}
	if !call.SelectsMinion() {
		settings.MinionID = j.Minion.ID
	}
	settings.NeedsTestArgument = call.HasTestArgument()

	dir, err := j.makeExecutorDir(settings)
	if err != nil {
		return nil, nil, err
	}
	cleanUp = func() { _ = os.RemoveAll(dir) } // a leftover is harmless

	metadata, _ := json.Marshal(map[string]string{"saltpeter_run": j.Run}) // encoding strings can't fail
	options = append(options, "--retcode-passthrough", "--module-dirs="+dir, "--module-executors=saltpeter",
		"--set-metadata="+string(metadata))
	return exec.Command(program, slices.Concat(options, extraOptions, call)...), cleanUp, nil
}

// makeExecutorDir returns a new temporary directory that holds the Salt executor. It tries several places, because a
// full /tmp must not stop the state that would clean it. The wrapper's directory is last: other users can't enter it.
func (j *functionJob) makeExecutorDir(settings executorSettings) (string, error) {
	var firstErr error
	for _, parent := range []string{os.TempDir(), "/var/tmp", "/dev/shm", filepath.Dir(j.LockPath)} {
		dir, err := os.MkdirTemp(parent, "sp_wrapper-")
		if err == nil {
			err = writeSaltExecutor(dir, settings)
		}
		if err == nil {
			return dir, nil
		}
		_ = os.RemoveAll(dir) // does nothing for ""
		firstErr = cmp.Or(firstErr, err)
	}
	return "", firstErr
}

// writeSaltExecutor makes dir a directory of Salt modules that holds the executor "saltpeter". All users can read it,
// because salt-call may switch to the user in its configuration.
func writeSaltExecutor(dir string, settings executorSettings) error {
	encoded, _ := json.Marshal(settings) // encoding strings and numbers can't fail
	umask := syscall.Umask(0)
	defer syscall.Umask(umask)
	return errors.Join(
		os.Chmod(dir, 0o755),
		os.Mkdir(filepath.Join(dir, "executors"), 0o755),
		os.WriteFile(filepath.Join(dir, "executors", "saltpeter.py"), saltExecutorSource, 0o644),
		os.WriteFile(filepath.Join(dir, "settings.json"), encoded, 0o644),
	)
}

// exitCodeForSignal returns the exit code that a shell reports for a process that the signal ended.
func exitCodeForSignal(sig syscall.Signal) int { return 128 + int(sig) }
