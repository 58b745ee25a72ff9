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
	Current []string
	// Former holds them instead if the targets have been edited since. FormerJob is then the definition of that run,
	// and Unreached holds the machines on which it was due, but started nothing.
	Former, Unreached []string
	FormerJob         *saltpeter.Job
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
