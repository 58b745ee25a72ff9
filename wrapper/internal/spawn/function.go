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
	// program. The arguments after the script become $0, $1 and $2. The option -f turns off globbing.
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
	if err != nil {
		fmt.Fprintln(out, formatSaltCallStartError(err))
		return saltstate.ExitNoResult
	}

	if !call.AppliesStates() {
		argv := slices.Concat([]string{program}, options, call)
		err := syscall.Exec(program, argv, os.Environ()) // returns only if it fails
		fmt.Fprintln(out, formatSaltCallStartError(err))
		return saltstate.ExitNoResult
	}

	// Run salt-call as a child process, so that its output can be summarized. It must wait for other state runs on the
	// machine, and print the state results as JSON without extra data around them.
	options = append(options, "--out=json", "--out-indent=-1")
	stateArgs := call.WithWaitInQueue().WithoutFullReturn()
	saltCall := exec.Command(program, append(options, stateArgs...)...)
	return applyStatesAndPrintSummary(saltCall, call.IsTest(), secretNames, out)
}

// applyStatesAndPrintSummary calls applySaltStates, writes the summary to out, and returns the job's exit code. It
// stops waiting for salt-call on SIGTERM.
func applyStatesAndPrintSummary(saltCall *exec.Cmd, isTest bool, secretNames []string, out io.Writer) int {
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	defer signal.Stop(terminated)

	results := make(chan saltStateRunResult, 1)
	secrets := newSecretMatcher(secretNames)
	go func() { results <- applySaltStates(saltCall, isTest, secrets) }()

	var result saltStateRunResult
	select {
	case result = <-results:
	case <-terminated: // a kill or timeout, which signals salt-call too
		result = interruptedResult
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
	stderrErrors := new(saltstate.StderrErrorExtractor) // keeps the error messages that are written to it
	maskedStderr := &secretMaskingWriter{secretMasker: secretMasker{matcher: secrets}, out: stderrErrors}
	maskStdout := func(text string) string { return maskText(secrets, text) }
	saltCall.Stdout = stdoutWriter
	saltCall.Stderr = maskedStderr
	saltCall.WaitDelay = saltOutputWait

	// Parse the JSON output while salt-call runs. ReadCallResult returns once stdoutWriter is closed.
	parsed := make(chan saltstate.CallResult)
	go func() { parsed <- saltstate.ReadCallResult(stdout, maskStdout) }()
	err := saltCall.Run()
	_ = stdoutWriter.Close() // closing a pipe in memory never fails
	_ = maskedStderr.flush() // writing to stderrErrors never fails
	output := <-parsed
	if saltCall.ProcessState == nil { // salt-call did not start
		return saltStateRunResult{[]string{formatSaltCallStartError(err)}, saltstate.ExitNoResult}
	}

	exit := saltstate.SaltCallExit{ExitCode: saltCall.ProcessState.ExitCode(), Stderr: stderrErrors.Messages()}
	if exitErr, ok := errors.AsType[*exec.ExitError](err); ok && !exitErr.Exited() {
		exit.Stderr = append(exit.Stderr, exitErr.Error()) // names the signal that killed salt-call
	}
	lines, exitCode := output.Summarize(exit, isTest)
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
