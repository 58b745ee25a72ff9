package wsgateway

// PlayedKeys is the former name of [LocalMachineKeys].
//
// Deprecated: Use [LocalMachineKeys].
type PlayedKeys = LocalMachineKeys

// Contact is the former name of [LeaderContactFunc].
//
// Deprecated: Use [LeaderContactFunc].
type Contact = LeaderContactFunc

// Tokens is the former name of [TokenVerifier].
//
// Deprecated: Use [TokenVerifier].
type Tokens = TokenVerifier

// Identity is the former name of [IdentityVerifier].
//
// Deprecated: Use [IdentityVerifier].
type Identity = IdentityVerifier

// Sessions is the former name of [Gateway.Stats].
//
// Deprecated: Use [Gateway.Stats].
func (g *Gateway) Sessions() Stats {
	return g.Stats()
}

// ReadKeys is the former name of [SaltKeySource].
//
// Deprecated: Use [SaltKeySource].
type ReadKeys = SaltKeySource

// Waiters is the former name of [StandbyRegistry].
//
// Deprecated: Use [StandbyRegistry].
type Waiters = StandbyRegistry

// Waiter is the former name of [StandbyWrapper].
//
// Deprecated: Use [StandbyWrapper].
type Waiter = StandbyWrapper

// AnyMachine is the former name of [TrustAllVerifier].
//
// Deprecated: Use [TrustAllVerifier].
type AnyMachine = TrustAllVerifier

// Reset is the former name of [Gateway.DisconnectWrappers].
//
// Deprecated: Use [Gateway.DisconnectWrappers].
func (g *Gateway) Reset() {
	g.DisconnectWrappers()
}

// SaltKeys is the former name of [SaltKeyVerifier].
//
// Deprecated: Use [SaltKeyVerifier].
type SaltKeys = SaltKeyVerifier

// NewSaltKeys is the former name of [NewSaltKeyVerifier].
//
// Deprecated: Use [NewSaltKeyVerifier].
func NewSaltKeys(read SaltKeySource) *SaltKeyVerifier {
	return NewSaltKeyVerifier(read)
}

// FileKeys is the former name of [FileKeyVerifier].
//
// Deprecated: Use [FileKeyVerifier].
type FileKeys = FileKeyVerifier

// NewFileKeys is the former name of [NewFileKeyVerifier].
//
// Deprecated: Use [NewFileKeyVerifier].
func NewFileKeys(dir string) FileKeyVerifier {
	return NewFileKeyVerifier(dir)
}
