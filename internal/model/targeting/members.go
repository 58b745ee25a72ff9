package targeting

import (
	"hash/maphash"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// Members holds the machines of a job's last run, in any order.
type Members struct {
	Current []string // if the run had today's targets
	Former  []string // if the targets have been edited since

	// Picked replaces Current if the run picked its machines. It is no part of the key, so such jobs share their match.
	Picked []string
}

// MembersKey identifies [Members] within this process. Jobs with equal targets and keys can share a match.
type MembersKey [2]uint64

// Key returns the key of m.
func (m Members) Key() MembersKey { return MembersKey{hashSet(m.Current), hashSet(m.Former)} }

// heldPrefix begins the text of a target that commit 3ee0a09 kept in its job against the masters' pillar.
const heldPrefix = "the masters' pillar for it doesn't match the targets, so it runs nothing"

// IsMember reports whether a run's targets matched the machine. Only its text marks a stored target that was held.
func IsMember(t *model.Target) bool {
	isUnmatched := t.State == model.Unmatched || t.EndReason == model.ReasonNotMatched
	return !isUnmatched && !strings.HasPrefix(t.Text, heldPrefix)
}

var hashSeed = maphash.MakeSeed()

func hashSet(items []string) (sum uint64) {
	for _, item := range items {
		sum += maphash.String(hashSeed, item)
	}
	return sum
}
