package saltclient

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// LaunchFailures returns a failure for each of the given machines on which the wrapper could not be started. A failure
// appears only after the minion has reported it to a master. A decline appears only once, because the launch may then
// be sent again. LaunchFailures implements scheduler.Launcher.
func (m *Masters) LaunchFailures(
	ctx context.Context, launch model.LaunchID, machines []string,
) (failures []model.WrapperlessResult) {
	// Several masters may have a result from the same machine. Report each machine only once.
	reported := make(map[string]bool)
	addIfFailed := func(r *Return) {
		failed := r.Code != 0 || r.SaltError != "" // r.Refused is Salt's error if it could not run the command at all
		if !failed || reported[r.Minion] {
			return
		}
		reported[r.Minion] = true
		failures = append(failures, model.WrapperlessResult{
			Machine:   r.Minion,
			Declined:  true, // the machine did not run the command and never will
			Unmatched: r.isTargetMismatch(),
			Text:      r.Minion + " started no wrapper: " + r.errorText(),
		})
	}

	readJob := func(jobID model.LaunchID, outputLimit int, visit func(*Return)) {
		if unread := m.history.withoutDeclined(launch, jobID, machines); len(unread) > 0 {
			m.forEachReturn(ctx, jobID, unread, outputLimit, visit)
		}
	}

	// The launch may have been sent in a bundle, a Salt job that starts several launches and has its own job ID.
	_, bundleIDs := m.history.mastersAndBundleIDs(launch)
	for _, bundleID := range bundleIDs {
		readJob(bundleID, maxBundleOutputBytes, func(r *Return) {
			if failure := r.extractLaunchFailure(launch); failure != nil {
				addIfFailed(failure)
			}
		})
	}

	// It may also have been sent on its own.
	if len(failures) == 0 {
		for _, jobID := range m.history.ownJobIDs(launch) {
			readJob(jobID, maxErrorTextBytes, addIfFailed)
		}
	}

	var declined []string
	for i := range failures {
		if failures[i].Unmatched {
			declined = append(declined, failures[i].Machine)
		}
	}
	if len(declined) > 0 && m.opts.NewSaltJobID != nil {
		m.history.recordDeclines(launch, m.opts.NewSaltJobID(machines), declined)
	}
	return failures
}

// forEachReturn fetches the machines' results of a Salt job from all masters, and calls visit for each result. It
// ignores errors from the masters.
func (m *Masters) forEachReturn(
	ctx context.Context, id model.LaunchID, machines []string, outputLimit int, visit func(*Return),
) {
	fetch := func(ctx context.Context, master Master) ([]Return, error) {
		return master.Returns(ctx, id, machines, outputLimit)
	}
	for _, reply := range queryAllMasters(ctx, m.connectionsHealthyFirst(), slowMasterMatchWait, fetch) {
		for i := range reply.value {
			visit(&reply.value[i])
		}
	}
}

// errorText returns the minion's error message as one line.
func (r *Return) errorText() string {
	if r.IsWindowsShellMissing() {
		return windowsHint
	}
	text := cmp.Or(r.SaltError, r.Stderr+r.Stdout)
	if text == "" {
		text = fmt.Sprintf("exit code %d", r.Code)
	}
	text = summarizeError(text)

	// Some messages suggest a command such as "salt MINION state.apply ...". Fill in the minion's ID.
	return strings.ReplaceAll(text, "salt MINION ", "salt "+shellQuote(r.Minion)+" ")
}
