package optional

import (
	"hash/maphash"

	"github.com/syscollective/saltpeter"
)

// MemberReader is implemented by launchers whose matches also depend on the machines that a job had last.
type MemberReader interface {
	Members(job *saltpeter.Job) Members
}

// Members holds the machines of a job's last run, in any order.
type Members struct {
	Current   []string       // if the run had today's targets
	Former    []string       // if the targets have been edited since
	Unreached []string       // the former members on which the run tried to start the command, but didn't
	FormerJob *saltpeter.Job // the definition before the edit

	// Picked replaces Current if the run picked its machines. It is no part of the key, so such jobs share their match.
	Picked []string
}

// MembersKey identifies [Members] within this process. Jobs with equal targets and keys can share a match.
type MembersKey [4]uint64

// Key returns the key of m.
func (m Members) Key() MembersKey {
	if m.FormerJob == nil {
		return MembersKey{hashSet(m.Current)}
	}
	return MembersKey{hashSet(m.Current), hashSet(m.Former), hashSet(m.Unreached), hashSet(m.FormerJob.Targets)}
}

var hashSeed = maphash.MakeSeed()

func hashSet(items []string) (sum uint64) {
	for _, item := range items {
		sum += maphash.String(hashSeed, item)
	}
	return sum
}
