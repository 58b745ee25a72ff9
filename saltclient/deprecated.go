package saltclient

// Sight is the former name of [MinionMatch].
//
// Deprecated: Use [MinionMatch].
type Sight = MinionMatch

// Standing is the former name of [KeyStatus].
//
// Deprecated: Use [KeyStatus].
type Standing = KeyStatus

// Marks is the former name of [KeyFingerprints].
//
// Deprecated: Use [KeyFingerprints].
type Marks = KeyFingerprints

// ErrDoubtful is the former name of [ErrOutcomeUnknown].
//
// Deprecated: Use [ErrOutcomeUnknown].
var ErrDoubtful = ErrOutcomeUnknown
