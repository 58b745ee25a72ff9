package failure

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/internal/text/units"
)

// Kind is the key by which failures are grouped. Two failures have the same Kind if they have the same state and exit
// code, and their messages differ only in values such as numbers and IDs.
type Kind struct {
	State string
	Code  int
	Key   string // the message with placeholders for its values (see [ParsedLine.Key]); empty if there was none
}

// Cause is a group of failures that have the same state and exit code, and similar messages.
type Cause struct {
	Kind
	Group                  // counts the failures and summarizes their messages
	Machine         string // the machine of the first failure
	SeveralMachines bool   // the failures are not all on the same machine
}

// NewCause returns a Cause that holds a single failure. code is the exit code.
func NewCause(machine, state string, code int, message string) *Cause {
	var counter CauseCounter
	counter.Add(machine, state, code, message)
	return counter.causes[0]
}

// Merge adds the failures of another Cause to c. Unless c is empty, both must have the same failure message, apart from
// values such as numbers and IDs (see ParsedLine.Key).
func (c *Cause) Merge(other *Cause) {
	if c.Count() == 0 {
		c.Kind = other.Kind
		c.Machine = other.Machine
	}
	c.SeveralMachines = c.SeveralMachines || other.SeveralMachines || other.Machine != c.Machine
	c.Group.Merge(&other.Group)
}

// DescribeMachines says where the failures occurred. It returns the machine's name if there is only one, and otherwise
// a count such as "3 machines". All failures must be from one run, because each failure is counted as one machine.
func (c *Cause) DescribeMachines() string {
	if c.SeveralMachines {
		return units.FormatCount(c.Count(), "machine")
	}
	return c.Machine
}

// CauseCounter groups failures that have the same state, the same exit code and similar messages. The zero value is
// ready to use.
type CauseCounter struct {
	byKind  map[Kind]*Cause
	causes  []*Cause
	message ParsedLine // reused to avoid allocations
}

// Add records a machine's failure. code is the exit code.
func (t *CauseCounter) Add(machine, state string, code int, message string) {
	t.message.Parse(message, machine)
	kind := Kind{state, code, string(t.message.Key)}

	cause := t.byKind[kind]
	if cause == nil {
		if t.byKind == nil {
			t.byKind = make(map[Kind]*Cause)
		}
		cause = &Cause{Kind: kind, Machine: machine}
		t.byKind[kind] = cause
		t.causes = append(t.causes, cause)
	}

	cause.SeveralMachines = cause.SeveralMachines || machine != cause.Machine
	cause.Add(&t.message)
}

// Causes returns the causes, the most frequent one first.
func (t *CauseCounter) Causes() []*Cause {
	causes := slices.Clone(t.causes)
	UnifyEquivalentCauses(causes) // replaces elements, so that several may now have the same Kind
	causes, _ = mergeByKind(causes)
	byCount := func(a, b *Cause) int { return cmp.Compare(b.Count(), a.Count()) }
	slices.SortStableFunc(causes, byCount)
	return causes
}

// mergeByKind combines causes that have the same Kind, without modifying the originals. It returns the combined causes
// twice: in order of first appearance, and indexed by Kind.
func mergeByKind(causes []*Cause) (merged []*Cause, byKind map[Kind]*Cause) {
	byKind = make(map[Kind]*Cause, len(causes))
	for _, c := range causes {
		if byKind[c.Kind] == nil {
			byKind[c.Kind] = &Cause{}
			merged = append(merged, byKind[c.Kind])
		}
		byKind[c.Kind].Merge(c)
	}
	return merged, byKind
}
