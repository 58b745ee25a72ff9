package sim

import (
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/fsm"
)

// configReadDelay is the time within which a node reads a change to its files. It allows for two polls that find no
// further change, plus one more poll.
const configReadDelay = 10 * time.Second

// checkConfig checks that a leader with outdated files never reverts the configuration. The contents of an earlier
// revision may become active again only if the leader's files changed during its term, or if all nodes have gone back
// to those files.
// docs/changes.md: "Its own files apply once you edit them"
// docs/changes.md: "To go back to an earlier configuration, put it on all nodes"
func (w *world) checkConfig(log []*committedEntry) {
	termStart := map[uint64]time.Time{}
	var digests []string // file digests of all revisions so far, in order
	seenIDs := map[string]bool{}
	var lastActivation time.Time // when a configuration last became active
	for _, entry := range log {
		if termStart[entry.term].IsZero() {
			termStart[entry.term] = entry.appliedAt
		}
		for i, cmd := range entry.cmds {
			apply, ok := cmd.(*fsm.ApplyConfig)
			_, applied := entry.results[i].(fsm.Done)
			if !ok || !applied || seenIDs[apply.ID] {
				continue
			}
			seenIDs[apply.ID] = true
			leader := strings.TrimPrefix(entry.envelopes[i].Origin, "node ")
			filesChangedAt := w.files.lastChange(leader, entry.appliedAt)
			// A single node's files may have changed while the node was down, and no other node has newer files.
			singleNodeEdit := len(w.nodes) == 1 && filesChangedAt.After(lastActivation)
			isRollback := singleNodeEdit || w.files.becameEqual(lastActivation, entry.appliedAt)
			lastActivation = entry.appliedAt
			changedBeforeTerm := filesChangedAt.Before(termStart[entry.term].Add(-configReadDelay))
			if slices.Contains(digests, apply.FilesDigest) && changedBeforeTerm && !isRollback {
				w.history.failf("config",
					"%s put a configuration of an earlier revision into force at %d, in its term since %s; "+
						"its files are those of %s",
					leader, entry.index, w.history.formatTime(termStart[entry.term]),
					w.history.formatTime(filesChangedAt))
			}
			digests = append(digests, apply.FilesDigest)
		}
	}
}
