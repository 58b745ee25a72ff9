package saltclient

import (
	"context"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/internal/plain"
)

// unknownMinionsError lists the machines that will never start a wrapper although the publish succeeded, so that the
// run need not wait for them. It maps each machine to the reason: no master has its key, or the minion was renamed. It
// implements scheduler.UnknownMachinesError.
type unknownMinionsError map[string]string

func (e unknownMinionsError) Error() string {
	return fmt.Sprintf("%d machines can't be reached", len(e))
}

// Unknown returns the reason why each machine can't be reached.
func (e unknownMinionsError) Unknown() map[string]string { return e }

// renameDetectionWindow is how long after a missed ping a machine can be treated as the old name of another machine
// with the same key.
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
				renamed[id] = id + " does not answer, and " + newName +
					" has the same key: if the minion was renamed, delete its old key: salt-key -d " +
					plain.ShellQuote(id)
			}
		}
	}
	if len(renamed) == 0 {
		return nil
	}
	return renamed
}

// checkMissingKeys returns an unknownMinionsError for those of the given machines whose key no master has accepted. It
// returns nil if there are none, or if any master fails to answer. It is used to explain why a publish did not reach
// machines that its target listed by ID.
func (m *Masters) checkMissingKeys(ctx context.Context, machines []string) error {
	matches, masterErrs, err := m.MatchMinions(ctx, Expression{Type: "list", Text: machines})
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
