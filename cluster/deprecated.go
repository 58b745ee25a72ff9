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
