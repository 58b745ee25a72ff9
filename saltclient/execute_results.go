package saltclient

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file fetches the results of commands that Salt ran directly, without the wrapper. It replaces Salt's less
// helpful error messages with ones that name the cause.

// slowMasterResultsWait is how long [Masters.FetchResults] waits for the other masters after the first one has
// responded.
const slowMasterResultsWait = 500 * time.Millisecond

// maxSaltErrorBytes limits how much of a Salt error is stored in the replicated state. The full text is stored as the
// machine's output.
const maxSaltErrorBytes = 200

// trimmedValue is the placeholder that Salt sends instead of a string that is too long. The minion discards the
// original string, so not even the master's job cache has it.
const trimmedValue = "VALUE_TRIMMED"

// trimmedOutputText is shown instead of a command's output if Salt has discarded the output for being too long.
const trimmedOutputText = "Salt discarded the output because it exceeds max_event_size (1 MiB by default): " +
	"print less, or raise that setting on the minion and the master"

// FetchResults returns the results that the masters have received so far for a command started by Execute. It waits
// only briefly for slow masters. If several masters have a result from the same machine, the first response wins.
func (m *Masters) FetchResults(
	ctx context.Context, launch *model.Launch, job *model.Job,
) ([]model.WrapperlessResult, error) {
	conns := m.connectionsHealthyFirst()
	if len(conns) == 0 {
		return nil, errNoMaster
	}

	// A minion's ID is the name of its machine.
	byMinion := make(map[string]Return)
	var errs []error
	fetch := func(ctx context.Context, master Master) ([]Return, error) {
		return master.Returns(ctx, launch.ID, launch.Machines, jobOutputLimit(job))
	}
	for _, reply := range queryAllMasters(ctx, conns, slowMasterResultsWait, fetch) {
		for _, r := range reply.value {
			if _, known := byMinion[r.Minion]; !known {
				byMinion[r.Minion] = r
			}
		}
		if reply.err != nil {
			errs = append(errs, reply.err)
		}
	}
	allMastersFailed := len(errs) == len(conns)
	if allMastersFailed {
		return nil, errors.Join(errs...)
	}

	var out []model.WrapperlessResult
	for _, machine := range launch.Machines {
		if r, ok := byMinion[machine]; ok {
			out = append(out, r.toWrapperlessResult(job.Shell))
		}
	}
	return out, nil
}

// toWrapperlessResult converts a minion's result, and makes Salt's messages in it easier to understand. The shell
// argument is the job's shell, for use in error messages.
func (r Return) toWrapperlessResult(shell string) model.WrapperlessResult {
	// Salt sometimes sends a message of its own instead of the command's output. r is a copy, so it can be changed.
	if r.TimedOut {
		r.Stdout = shortenTimeoutMessage(r.Stdout)
	}
	if r.Stdout == trimmedValue {
		r.Stdout = trimmedOutputText
	}

	// The minion did not run the command, because its own grains or pillar don't match the job's targets.
	if r.isTargetMismatch() {
		return model.WrapperlessResult{Machine: r.Minion, Declined: true, Unmatched: true, Text: r.errorText()}
	}

	out := model.WrapperlessResult{
		Machine:      r.Minion,
		Code:         r.Code,
		TimedOut:     r.TimedOut,
		Output:       []byte(r.Stdout + r.Stderr),
		LeftOutBytes: r.OmittedBytes, // bytes cut from the output
	}

	// r.Refused holds Salt's error message if Salt could not run the command at all. It then replaces the output.
	if shell != "" {
		r.SaltError = shortenShellStartError(shell, r.SaltError)
	}
	if r.SaltError == "" {
		return out
	}
	if out.Code == 0 {
		out.Code = 1 // the result must count as a failure
	}
	if r.IsWindowsShellMissing() { // one kind of error in r.Refused
		out.Text = missingShellMessage(shell)
		out.Output = []byte(r.SaltError + "\n" + out.Text) // summaries show the last line
	} else {
		out.Text = "salt: " + truncateSaltError(r.SaltError)
		out.Output = []byte(r.SaltError)
	}
	return out
}

// truncateSaltError returns the first line of a Salt error as valid UTF-8 of at most maxSaltErrorBytes.
func truncateSaltError(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	if len(line) > maxSaltErrorBytes {
		line = line[:maxSaltErrorBytes]
	}
	return strings.ToValidUTF8(line, "")
}
