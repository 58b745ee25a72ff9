package spawn

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/internal/saltstate"
)

// A job can call a Salt function, such as "state.apply web", instead of a shell command. Its command is then sp_wrapper
// itself in SaltFunctionMode, which runs salt-call. If the function applies Salt states, sp_wrapper turns salt-call's
// JSON output into a readable summary.

// SaltFunctionMode is the subcommand that makes sp_wrapper call a job's Salt function. The binary must call
// SaltFunctionMain when this is its first argument.
const SaltFunctionMode = "function"

// saltOutputWait is how long to wait for more output after salt-call has exited. A Salt state may have started a daemon
// that keeps the output open forever.
const saltOutputWait = 2 * time.Second

// saltFunctionArgv returns the command line that runs SaltFunctionMain for a job. The function argument holds the name
// and arguments of the job's Salt function, such as "state.apply web".
func saltFunctionArgv(function, saltConfigDir string, secrets map[string]string) []string {
	// A shell splits the function's text into words and expands its variables, and then replaces itself with this
	// program. The arguments after the script become $0, $1 and $2.
	self := "/proc/" + strconv.Itoa(os.Getpid()) + "/exe" // works even if the binary has been replaced on disk
	script := `exec "$0" ` + SaltFunctionMode + ` "$1" "$2" ` + function
	secretNames := strings.Join(slices.Sorted(maps.Keys(secrets)), " ")
	return []string{"/bin/sh", "-fc", script, self, saltConfigDir, secretNames}
}

// SaltFunctionMain calls a Salt function through salt-call, and returns the job's exit code. The elements of args are:
//
//   - the minion's configuration directory, or "" for Salt's default
//   - the names of the environment variables that hold secrets, separated by spaces
//   - the function's name, followed by its arguments
//
// If the function applies Salt states, SaltFunctionMain writes a summary of the result to out. For any other function,
// salt-call replaces this process.
func SaltFunctionMain(args []string, out io.Writer) int {
	if len(args) < 3 {
		fmt.Fprintln(out, saltstate.ErrorLine("no Salt function was given"))
		return saltstate.ExitNoResult
	}
	configDir := args[0]
	secretNames := strings.Fields(args[1])
	call := saltstate.CallArgs(args[2:])

	options := append(saltConfigOptions(configDir), "--retcode-passthrough")
	program, err := exec.LookPath("salt-call")
	if err == nil && !call.AppliesStates() {
		argv := slices.Concat([]string{program}, options, call)
		err = syscall.Exec(program, argv, os.Environ()) // returns only if it fails
	}
	if err != nil {
		fmt.Fprintln(out, formatSaltCallStartError(err))
		return saltstate.ExitNoResult
	}

	// The function applies states. Run salt-call as a child process, so that its output can be summarized.
	options = append(options, "--out=json", "--out-indent=-1")
	stateArgs := call.WithWaitInQueue().WithoutFullReturn()
	saltCall := exec.Command(program, append(options, stateArgs...)...)
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	defer signal.Stop(terminated)
	results := make(chan saltStateRunResult, 1)
	secrets := newSecretMatcher(secretNames)
	go func() { results <- applySaltStates(saltCall, call.IsTest(), secrets) }()
	result := interruptedResult
	select {
	case result = <-results:
	case <-terminated: // a kill or timeout, which signals salt-call too
	}

	w := bufio.NewWriter(out)
	for _, line := range result.lines {
		fmt.Fprintln(w, line)
	}
	_ = w.Flush() // the exit code matters even if nobody reads the output
	return result.exitCode
}

// saltStateRunResult is the output and exit code of a job that applies Salt states.
type saltStateRunResult struct {
	lines    []string
	exitCode int
}

// interruptedResult is the result of a job that was stopped while applying Salt states. It contains an error message,
// because empty output would suggest that nothing was changed.
var interruptedResult = saltStateRunResult{
	lines: []string{saltstate.ErrorLine("stopped before Salt answered: " +
		"it was applying states, or waiting for another state run or for the master")},
	exitCode: 128 + int(syscall.SIGTERM),
}

// applySaltStates runs a salt-call command that applies Salt states, and returns a summary of the result with all
// secrets masked. isTest is true if Salt only reports what it would change.
func applySaltStates(saltCall *exec.Cmd, isTest bool, secrets *patternMatcher) saltStateRunResult {
	// Mask the secrets before building the summary. The job's output is masked again later, but that pass can't
	// recognize a secret that the summary has shortened or reformatted.
	stdout, stdoutWriter := io.Pipe()
	stderr := new(saltstate.StderrErrorExtractor)
	maskedStderr := &secretMaskingWriter{secretMasker: secretMasker{matcher: secrets}, out: stderr}
	mask := func(text string) string { return maskText(secrets, text) }
	saltCall.Stdout = stdoutWriter
	saltCall.Stderr = maskedStderr
	saltCall.WaitDelay = saltOutputWait

	answers := make(chan saltstate.CallResult)
	go func() { answers <- saltstate.ReadCallResult(stdout, mask) }()
	err := saltCall.Run()
	_ = stdoutWriter.Close() // closing a pipe in memory never fails
	_ = maskedStderr.flush() // the filter never fails
	answer := <-answers
	if saltCall.ProcessState == nil {
		return saltStateRunResult{[]string{formatSaltCallStartError(err)}, saltstate.ExitNoResult}
	}

	process := saltstate.SaltCallExit{ExitCode: saltCall.ProcessState.ExitCode(), Stderr: stderr.Messages()}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && !exit.Exited() {
		process.Stderr = append(process.Stderr, exit.Error()) // names the signal
	}
	lines, exitCode := answer.Summarize(process, isTest)
	return saltStateRunResult{lines, exitCode}
}

// newSecretMatcher returns a matcher for the secrets in the named environment variables.
func newSecretMatcher(names []string) *patternMatcher {
	secrets := make(map[string]string, len(names))
	for _, name := range names {
		secrets[name] = os.Getenv(name)
	}
	return newPatternMatcher(maskableLines(secrets))
}

func formatSaltCallStartError(err error) string {
	return saltstate.ErrorLine("can't run salt-call: " + err.Error())
}

// saltConfigOptions returns the options that make salt-call use the given configuration directory, if any.
func saltConfigOptions(dir string) []string {
	if dir == "" {
		return nil
	}
	return []string{"-c", dir}
}
