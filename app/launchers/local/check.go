package local

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/syscollective/saltpeter/internal/sys/bounded"
)

// Check runs "sp_wrapper check" as the given simulated machine, and returns its JSON report. path is the wrapper
// binary, and urls and pin tell it how to reach and verify the cluster.
//
// A report that shows problems is not an error. Check fails only if it could not get a report.
func (l *Launcher) Check(ctx context.Context, path, machine string, urls []string, pin string) ([]byte, error) {
	const maxReportBytes = 1 << 20
	args := []string{
		"check", "--json", "--machine", machine, "--cluster", l.options.ClusterID,
		"--urls", strings.Join(urls, ","), "--pin", pin, "--state", l.stateDir(machine),
	}
	report, err := bounded.Output(l.wrapperCommand(ctx, path, args), maxReportBytes)
	if err == nil {
		return report, nil
	}

	// A failed check exits with an error status, but its report explains the problem.
	_, exited := errors.AsType[*exec.ExitError](err)
	if exited && len(report) > 0 {
		return report, nil
	}

	if unusableErr := l.asUnusableWrapperError(path, err); unusableErr != nil {
		return nil, unusableErr
	}
	return nil, fmt.Errorf("run %s on the host of %s: %w", path, l.options.NodeName, err)
}
