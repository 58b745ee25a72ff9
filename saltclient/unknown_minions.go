package saltclient

import (
	"context"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/internal/plain"
)

// unknownMinionsError reports that a publish succeeded, but some machines will never start a wrapper. The run need not
// wait for those machines. The map holds each machine's reason: no master has its key, or the minion was renamed. It
// implements scheduler.UnknownMachinesError.
type unknownMinionsError map[string]string

func (e unknownMinionsError) Error() string {
	return fmt.Sprintf("%d machines can't be reached", len(e))
}

// Unknown returns the reason why each machine can't be reached.
func (e unknownMinionsError) Unknown() map[string]string { return e }

// renameDetectionWindow is how far back to look for signs that a minion was renamed. The signs are a missed ping under
// the old name, and a wrapper connection with the same key under a new name.
const renameDetectionWindow = 10 * time.Minute

// checkRenamedMinions returns an unknownMinionsError if any of the machines seem to have been renamed. A machine seems
// renamed if it recently missed a ping, and a wrapper with the same key recently connected under another name.
func (m *Masters) checkRenamedMinions(machines []string) error {
	since := time.Now().Add(-renameDetectionWindow)
	renamed := make(unknownMinionsError)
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
	return renamed
}

// checkMissingKeys checks that each machine has an accepted key on some master. A missing key explains why a publish
// did not reach a machine.
//
// It returns an unknownMinionsError that lists the machines without a key. If any master fails to answer, the check is
// inconclusive and returns nil.
func (m *Masters) checkMissingKeys(ctx context.Context, machines []string) error {
	matches, masterErrs, err := m.MatchMinions(ctx, TargetExpression{Type: "list", Text: machines})
	if err != nil || len(masterErrs) > 0 {
		return nil //nolint:nilerr // a master that did not respond may have the keys
	}
	unknown := make(unknownMinionsError)
	for _, match := range matches {
		if len(match.Masters) == 0 {
			unknown[match.Machine] = "no Salt master has accepted a key of " + match.Machine + ": " +
				plain.SpctlCommand("doctor", match.Machine) + " tells what to do"
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	return unknown
}
