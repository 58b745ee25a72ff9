package cluster

// Applicant is the former name of [JoinRequest].
//
// Deprecated: Use [JoinRequest].
type Applicant = JoinRequest

// Place is the former name of [AddressStatus].
//
// Deprecated: Use [AddressStatus].
type Place = AddressStatus

// Pace is the former name of [LinkStats].
//
// Deprecated: Use [LinkStats].
type Pace = LinkStats

// Later is the former name of [RetryLater].
//
// Deprecated: Use [RetryLater].
const Later = RetryLater

// Verdict is the former name of [JoinResponse].
//
// Deprecated: Use [JoinResponse].
type Verdict = JoinResponse

// CanLose is the former name of [FailureTolerance].
//
// Deprecated: Use [FailureTolerance].
func CanLose(members []Member, alive map[string]bool) int {
	return FailureTolerance(members, alive)
}

// Worker is the former name of [ProgressReporter].
//
// Deprecated: Use [ProgressReporter].
type Worker = ProgressReporter

// Sized is the former name of [SnapshotSizer].
//
// Deprecated: Use [SnapshotSizer].
type Sized = SnapshotSizer

// PlaceKnown is the former name of [AddressKnown].
//
// Deprecated: Use [AddressKnown].
const PlaceKnown = AddressKnown

// PlaceFree is the former name of [AddressFree].
//
// Deprecated: Use [AddressFree].
const PlaceFree = AddressFree

// PlaceTaken is the former name of [AddressConfirmed].
//
// Deprecated: Use [AddressConfirmed].
const PlaceTaken = AddressConfirmed

// Pace is the former name of [Node.LinkStats].
//
// Deprecated: Use [Node.LinkStats].
func (n *Node) Pace() LinkStats {
	return n.LinkStats()
}

// Outcome is the former name of [JoinOutcome].
//
// Deprecated: Use [JoinOutcome].
type Outcome = JoinOutcome

// Lead is the former name of [LeaderFunc].
//
// Deprecated: Use [LeaderFunc].
type Lead = LeaderFunc

// Memory is the former name of [MemoryStorage].
//
// Deprecated: Use [MemoryStorage].
type Memory = MemoryStorage

// NewMemory is the former name of [NewMemoryStorage].
//
// Deprecated: Use [NewMemoryStorage].
func NewMemory() *MemoryStorage {
	return NewMemoryStorage()
}

// Inspect is the former name of [InspectDataDir].
//
// Deprecated: Use [InspectDataDir].
func Inspect(dir, id string) (Lost, error) {
	return InspectDataDir(dir, id)
}

// Result is the former name of [ProposalResult].
//
// Deprecated: Use [ProposalResult].
type Result = ProposalResult
