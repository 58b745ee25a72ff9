package scheduler

import (
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

const (
	// maxQuotedExpressionBytes limits how much of a target expression is quoted in the message that explains a run's
	// outcome. An expression can list thousands of machines, and the message is stored with every run.
	maxQuotedExpressionBytes = 200
	// maxLauncherErrorBytes limits how much of a launcher's error message is stored. The full message may not fit in a
	// Raft log entry. For example, if a target expression is invalid, the message quotes it once for every Salt master.
	maxLauncherErrorBytes = 1000
)

// truncatedErrorText returns err's message, shortened so that it can be stored in the replicated state.
func truncatedErrorText(err error) string { return plain.Truncate(err.Error(), maxLauncherErrorBytes) }

// noMachinesMatchedMessage returns the explanation for a run whose job matched no machines.
func noMachinesMatchedMessage(run *model.Run, job *model.Job) string {
	expression := plain.Truncate(strings.Join(job.Targets, ","), maxQuotedExpressionBytes)
	if len(run.Machines) > 0 {
		requested := plain.Truncate(strings.Join(run.Machines, ","), maxQuotedExpressionBytes)
		return fmt.Sprintf("%s %q matches none of the machines asked for: %s", job.TargetType, expression, requested)
	}
	return fmt.Sprintf("no machine matches %s %q", job.TargetType, expression)
}
