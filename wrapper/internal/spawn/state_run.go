package spawn

import (
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/internal/salt/saltstate"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// Salt applies one set of states at a time on a minion, and refuses other state runs meanwhile. A state job waits for
// its turn in two steps. It first takes a lock that the minion's other state jobs take too, so that only one of them
// runs salt-call. The Salt executor then waits for all other state runs, such as the minion's startup_states.
//
// The job never uses Salt's own queue. Depending on the version, the queue ignores some runs, or deadlocks.

const (
	// saltOutputWait is how long to wait for more output after salt-call has exited. A Salt state may have started a
	// daemon that keeps the output open forever.
	saltOutputWait = 2 * time.Second
	// maxBusyDelay bounds the random delay before salt-call is started again. The delay separates two callers that
	// have yielded to each other.
	maxBusyDelay = time.Second
	// progressTailSize is how many bytes at the end of the progress file are searched for the last record.
	progressTailSize = 64 << 10
)

// stateRun runs a function job that applies Salt states.
type stateRun struct {
	job          *functionJob
	call         saltstate.CallArgs
	settings     executorSettings
	secrets      *patternMatcher
	progressFile *os.File // the Salt executor appends saltstate.Progress records
}

// stateRunResult is the output and exit code of a job that applies Salt states.
type stateRunResult struct {
	lines    []string
	exitCode int
	isBusy   bool // nothing was applied, because another state run was active
}

// newStoppedResult returns the result of a job that was killed or timed out during the given activity.
func newStoppedResult(activity string) stateRunResult {
	return stateRunResult{
		lines:    []string{saltstate.ErrorLine("stopped while " + activity)},
		exitCode: exitCodeForSignal(syscall.SIGTERM),
	}
}

// applyStates calls a function that applies Salt states, writes a summary to out, and returns the job's exit code. If
// ctx ends first, it writes what Salt was doing instead. An error means that salt-call was not started.
func (j *functionJob) applyStates(ctx context.Context, call saltstate.CallArgs, out io.Writer) (int, error) {
	// An empty file can be created even on a full disk, so use a place that has room for the executor.
	dir, err := j.makeExecutorDir(executorSettings{})
	if err != nil {
		return 0, err
	}
	progressFile, err := os.CreateTemp(dir, "")
	_ = os.RemoveAll(dir) // a leftover is harmless
	if err != nil {
		return 0, err
	}
	defer progressFile.Close()
	info, err := progressFile.Stat()
	if err != nil {
		return 0, err
	}

	run := stateRun{
		job:  j,
		call: call.WithoutQueue().WithoutFullReturn(),
		settings: executorSettings{
			Waits:         call.WaitsForOtherStateRuns(),
			ProgressInode: info.Sys().(*syscall.Stat_t).Ino,
		},
		secrets:      newSecretMatcher(j.SecretNames),
		progressFile: progressFile,
	}
	result, err := run.applyInTurn(ctx)
	if len(result.lines) > 0 {
		// The exit code matters even if nobody reads the output.
		_, _ = io.WriteString(out, strings.Join(result.lines, "\n")+"\n")
	}
	return result.exitCode, err
}

// applyInTurn runs salt-call until it is no longer refused because of another state run.
func (r *stateRun) applyInTurn(ctx context.Context) (stateRunResult, error) {
	if !r.settings.Waits {
		return r.applyOnce(ctx)
	}

	// Without the lock file, the jobs still take turns, but each keeps a salt-call waiting.
	if lock, err := os.OpenFile(r.job.LockPath, os.O_WRONLY|os.O_CREATE, 0o600); err == nil {
		defer lock.Close()
		if !acquireStateJobLock(ctx, lock, r.job.Run) {
			holder, _ := os.ReadFile(r.job.LockPath) // the message works without it
			return newStoppedResult(strings.TrimSpace("waiting for another state job " + string(holder))), nil
		}
	}

	for {
		result, err := r.applyOnce(ctx)
		if !result.isBusy {
			return result, err
		}
		if !sleep.For(ctx, rand.N(maxBusyDelay)) {
			return newStoppedResult("waiting for another state run"), nil
		}
	}
}

// acquireStateJobLock locks the file, and writes the run's ID to it. It returns false if ctx ends first.
func acquireStateJobLock(ctx context.Context, lock *os.File, run string) bool {
	fd := int(lock.Fd())
	locked := make(chan struct{})
	go func() {
		defer close(locked)
		_ = syscall.Flock(fd, syscall.LOCK_EX) // fails only on a file system without locks
	}()
	select {
	case <-locked:
	case <-ctx.Done():
		return false
	}

	// The ID is only for the messages of other jobs.
	_ = lock.Truncate(0)
	_, _ = lock.WriteString(run)
	return true
}

// applyOnce runs salt-call, and returns a summary of the result with all secrets masked.
func (r *stateRun) applyOnce(ctx context.Context) (stateRunResult, error) {
	saltCall, cleanUp, err := r.job.prepareSaltCall(ctx, r.call, r.settings, "--out=json", "--out-indent=-1")
	if err != nil {
		return stateRunResult{}, err
	}
	defer cleanUp()
	saltCall.ExtraFiles = []*os.File{r.progressFile} // becomes file descriptor 3
	saltCall.WaitDelay = saltOutputWait

	// Mask the secrets before building the summary. The job's output is masked again later, but that pass can't
	// recognize a secret that the summary has shortened or reformatted.
	stdout, stdoutWriter := io.Pipe()
	stderrErrors := new(saltstate.StderrErrorExtractor) // keeps the error messages that are written to it
	maskedStderr := &secretMaskingWriter{matcher: r.secrets, out: stderrErrors}
	saltCall.Stdout = stdoutWriter
	saltCall.Stderr = maskedStderr
	if err := saltCall.Start(); err != nil {
		return stateRunResult{}, err
	}

	// Parse the JSON output while salt-call runs. ReadCallResult returns once stdoutWriter is closed.
	var waitErr error
	go func() {
		waitErr = saltCall.Wait()
		_ = maskedStderr.flush() // writing to stderrErrors never fails
		_ = stdoutWriter.Close() // closing a pipe in memory never fails
	}()
	parsed := make(chan saltstate.CallResult, 1)
	go func() { parsed <- saltstate.ReadCallResult(stdout, r.mask) }()
	var output saltstate.CallResult
	select {
	case output = <-parsed:
	case <-ctx.Done():
		result := newStoppedResult(r.readProgress().Describe(r.mask))
		result.lines = append(r.summarizeFinishedStates(), result.lines...)
		return result, nil
	}

	progress := r.readProgress()
	exit := saltstate.SaltCallExit{
		ExitCode:        saltCall.ProcessState.ExitCode(),
		Stderr:          stderrErrors.Messages(),
		HandlesFailures: progress.HandlesFailures && r.call.ExitCodeReflectsStates(),
	}
	if progress.Stage == "applying" {
		exit.InterruptedWhile = progress.Describe(r.mask)
	}
	if exitErr, ok := errors.AsType[*exec.ExitError](waitErr); ok && !exitErr.Exited() {
		exit.Stderr = append(exit.Stderr, exitErr.Error()) // names the signal that killed salt-call
	}
	lines, exitCode := output.Summarize(exit, r.call.IsTest())
	if exit.InterruptedWhile != "" {
		lines = append(r.summarizeFinishedStates(), lines...)
	}
	isBusy := output.IsBusy() && exit.InterruptedWhile == "" // a state's own salt-call can print the same answer
	return stateRunResult{lines: lines, exitCode: exitCode, isBusy: isBusy}, nil
}

// readProgress returns the Salt executor's last report, or the zero value if there is none.
func (r *stateRun) readProgress() saltstate.Progress {
	info, err := r.progressFile.Stat()
	if err != nil {
		return saltstate.Progress{}
	}
	tail := make([]byte, min(info.Size(), progressTailSize))
	n, _ := r.progressFile.ReadAt(tail, info.Size()-int64(len(tail)))
	return saltstate.LastProgress(tail[:n])
}

// summarizeFinishedStates lists what an interrupted salt-call had done, because salt-call itself prints nothing then.
func (r *stateRun) summarizeFinishedStates() []string {
	records := io.NewSectionReader(r.progressFile, 0, math.MaxInt64)
	return saltstate.SummarizeFinishedStates(records, r.mask, r.call.IsTest())
}

func (r *stateRun) mask(text string) string { return maskText(r.secrets, text) }

// newSecretMatcher returns a matcher for the secrets in the named environment variables.
func newSecretMatcher(names []string) *patternMatcher {
	secrets := make(map[string]string, len(names))
	for _, name := range names {
		secrets[name] = os.Getenv(name)
	}
	return newPatternMatcher(maskableLines(secrets))
}
