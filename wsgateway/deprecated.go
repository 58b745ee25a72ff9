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
