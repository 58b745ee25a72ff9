package saltclient

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model/targeting"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// A publish can succeed although some machines will never start a wrapper: no master has accepted their keys, or their
// minions were renamed. This file detects both cases, so that the run need not wait for those machines.

// renameDetectionWindow is how far back to look for signs that a minion was renamed. The signs are a missed ping under
// the old name, and a wrapper connection with the same key under a new name.
const renameDetectionWindow = 10 * time.Minute

// checkRenamedMinions returns a [targeting.UnknownMachinesError] if any of the machines seem to have been renamed. A
// machine seems renamed if it recently missed a ping, and a wrapper with the same key recently connected under another
// name.
func (m *Masters) checkRenamedMinions(machines []string) error {
	since := time.Now().Add(-renameDetectionWindow)
	renamed := make(map[string]string)
	for _, id := range machines {
		if !m.history.missedPingSince(id, since) {
			continue
		}
		for _, newName := range m.MachinesWithSameKey(id) {
			if m.history.wrapperSeenSince(newName, since) {
				renamed[id] = id + " does not answer, and " + newName + " has the same key: " +
					"if the minion was renamed, delete its old key: salt-key -d " + plain.ShellQuote(id)
			}
		}
	}
	if len(renamed) == 0 {
		return nil
	}
	return targeting.UnknownMachinesError{Unreachable: renamed}
}

// checkKeysAccepted returns a [targeting.UnknownMachinesError] that lists the machines whose keys no master has
// accepted. It returns nil if there are no such machines, or if any master fails to answer.
func (m *Masters) checkKeysAccepted(ctx context.Context, target TargetExpression, machines []string) error {
	matches, masterErrs, err := m.MatchMinions(ctx, TargetExpression{Type: "list", Text: machines})
	if err != nil || len(masterErrs) > 0 {
		return nil //nolint:nilerr // a master that did not respond may have the keys
	}

	unknown := make(map[string]string)
	for _, match := range matches {
		if len(match.Masters) == 0 {
			unknown[match.Machine] = "no Salt master has accepted a key of " + match.Machine + ": " +
				plain.SpctlCommand("doctor", match.Machine) + " tells what to do"
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	departed := m.findDeparted(ctx, target, slices.Collect(maps.Keys(unknown)))
	maps.DeleteFunc(unknown, func(id, _ string) bool { return departed[id] != "" })
	return targeting.UnknownMachinesError{Unreachable: unknown, Departed: departed}
}

// findDeparted returns an explanation for each of the machines that has left a job, because its key is gone.
func (m *Masters) findDeparted(ctx context.Context, target TargetExpression, machines []string) map[string]string {
	departed := make(map[string]string)
	_, gone := m.lookUpKeys(ctx, machinesExcept(machines, target.listedNames()))
	for _, id := range gone {
		departed[id] = "no Salt master has its key any more"
	}
	return departed
}
