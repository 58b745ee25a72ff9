package ingest

import (
	"context"
	"crypto/ed25519"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/wsgateway"
)

// Together is the former name of [SharedBarrier].
//
// Deprecated: Use [SharedBarrier].
func Together(barrier func(context.Context) error) func(context.Context) error {
	return SharedBarrier(barrier)
}

// OfJob is the former name of [Gateways.URLsForJob].
//
// Deprecated: Use [Gateways.URLsForJob].
func (g *Gateways) OfJob(job *saltpeter.Job) []string {
	return g.URLsForJob(job)
}

// Name is the former name of [LaunchKeys.RecordNewestKey].
//
// Deprecated: Use [LaunchKeys.RecordNewestKey].
func (k *LaunchKeys) Name(ctx context.Context, lead *commit.Leadership) error {
	return k.RecordNewestKey(ctx, lead)
}

// PlayedKey is the former name of [LaunchKeys.LocalMachineKey].
//
// Deprecated: Use [LaunchKeys.LocalMachineKey].
func (k *LaunchKeys) PlayedKey(
	launch saltpeter.LaunchID, machine string,
) (name string, key ed25519.PrivateKey, ok bool) {
	return k.LocalMachineKey(launch, machine)
}

// Watch is the former name of [LaunchKeys.CheckKeyFile].
//
// Deprecated: Use [LaunchKeys.CheckKeyFile].
func (k *LaunchKeys) Watch(ctx context.Context) error {
	return k.CheckKeyFile(ctx)
}

// Link is the former name of [LeaderClient].
//
// Deprecated: Use [LeaderClient].
type Link = LeaderClient

// Proofs is the former name of [ProofVerifier].
//
// Deprecated: Use [ProofVerifier].
type Proofs = ProofVerifier

// NewProofs is the former name of [NewProofVerifier].
//
// Deprecated: Use [NewProofVerifier].
func NewProofs(
	settings func() *saltpeter.Settings, barrier func(context.Context) error,
	fileKeys, saltKeys wsgateway.IdentityVerifier,
) *ProofVerifier {
	return NewProofVerifier(settings, barrier, fileKeys, saltKeys)
}
