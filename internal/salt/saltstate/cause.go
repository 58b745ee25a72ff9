package saltstate

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// This file explains in one line why a Salt state failed. Salt's result for a state has a "comment", which is a message
// for people, and "changes", which holds data such as a command's output. Either may contain secrets.

// describeFailure returns the most specific explanation of why the state failed. function is its Salt function, such as
// cmd.run, and name is its "name" argument. comment is Salt's comment, with its secrets already masked.
func (s *rawState) describeFailure(function, name, comment string, mask MaskSecretsFunc) string {
	return cmp.Or(
		describeCommandFailure(s.Changes, mask),
		s.describeOrchestrationFailure(function, name, mask),
		describeFirstFailedFile(comment, name),
		condenseMessage(comment),
	)
}

// describeCommandFailure returns the exit code and the last output lines of a failed command. It reads them from the
// "changes" field of the command's Salt state, and returns "" if that field describes no failed command.
func describeCommandFailure(changes json.RawMessage, mask MaskSecretsFunc) string {
	// The state's comment is of no use here. It only repeats the command, which may contain a secret.
	var command struct {
		Retcode        int
		Stdout, Stderr string
		CacheError     bool `json:"cache_error"` // cmd.script couldn't get its source
	}
	if json.Unmarshal(changes, &command) != nil || command.Retcode == 0 || command.CacheError {
		return ""
	}

	cause := fmt.Sprintf("exit code %d", command.Retcode)
	stdout := strings.TrimSpace(mask(command.Stdout))
	if timeout := commandTimeoutPattern.FindString(stdout); timeout != "" {
		return cause + ": " + timeout // the text before it is the command
	}

	output := strings.TrimSpace(stdout + "\n" + strings.TrimSpace(mask(command.Stderr)))
	if output == "" {
		return cause
	}
	return cause + ": " + joinLastOutputLines(output)
}

var commandTimeoutPattern = regexp.MustCompile(`Timed out after [0-9.]+ seconds$`)

// maxCommandLines is the maximum number of lines shown from the end of a failed command's output.
const maxCommandLines = 2

// joinLastOutputLines joins the last lines of a failed command's output into one short line. The last line alone often
// says too little. For example, systemctl prints the problem and then a line of advice.
func joinLastOutputLines(output string) string {
	lines := strings.Split(output, "\n")
	last := len(lines) - 1
	text := condenseMessage(lines[last])

	// Prepend the lines before it, nearest first.
	first := max(len(lines)-maxCommandLines, 0)
	for _, line := range slices.Backward(lines[first:last]) {
		// Stop at an empty or indented line. Indented lines are source code or details.
		if line == "" || unicode.IsSpace(rune(line[0])) || len(line)+len(text) > maxCauseBytes {
			break
		}
		text = condenseMessage(line) + " / " + text
	}
	return text
}

// describeFirstFailedFile explains why Salt's file.recurse state failed to copy files to dir. It returns the error of
// the alphabetically first file, followed by a count such as "(and 2 more)". It returns "" if the comment doesn't have
// the format that file.recurse uses.
func describeFirstFailedFile(comment, dir string) string {
	// The comment has a section for each file. Each section starts with "#### " and the file's path.
	heading := "#### " + strings.TrimRight(dir, "/")
	if dir == "" || !strings.HasPrefix(comment, heading) {
		return ""
	}
	sections := strings.Split(comment[len(heading):], "\n\n"+heading)

	// A dry run also lists the files that it would change. Those did not fail.
	isPendingChange := func(section string) bool { return strings.Contains(section, " is set to be changed") }
	sections = slices.DeleteFunc(sections, isPendingChange)
	if len(sections) == 0 {
		return ""
	}

	cause := condenseMessage(heading + slices.Min(sections)) // Salt's order varies between runs
	if len(sections) > 1 {
		cause += fmt.Sprintf(" (and %d more)", len(sections)-1)
	}
	return cause
}
