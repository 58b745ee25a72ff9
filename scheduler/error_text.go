package scheduler

import (
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter"
)

const (
	// maxExpressionBytes limits how much of a target expression is quoted in a run's text. An expression can list
	// thousands of machines, and the text is stored with every run.
	maxExpressionBytes = 200
	// maxReasonBytes limits how much of a launcher's error is stored. Each Salt master repeats an invalid expression in
	// its error, so the full text may not fit in a log entry.
	maxReasonBytes = 1000
)

// truncate shortens text to at most maxBytes of valid UTF-8, and appends an ellipsis if it was too long.
func truncate(text string, maxBytes int) string {
	if len(text) <= maxBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxBytes], "") + "…"
}

// errorText returns err's message, truncated so that it can be stored in the replicated state.
func errorText(err error) string { return truncate(err.Error(), maxReasonBytes) }

// noMatchText returns the explanation for a run whose job matched no machines.
func noMatchText(run *saltpeter.Run, job *saltpeter.Job) string {
	expression := truncate(strings.Join(job.Targets, ","), maxExpressionBytes)
	if len(run.Machines) > 0 {
		requested := truncate(strings.Join(run.Machines, ","), maxExpressionBytes)
		return fmt.Sprintf("%s %q matches none of the machines asked for: %s", job.TargetType, expression, requested)
	}
	return fmt.Sprintf("no machine matches %s %q", job.TargetType, expression)
}
