package wsgateway

import (
	"context"
	"crypto/ed25519"
	"fmt"

	"github.com/syscollective/saltpeter/internal/wire"
)

// This file has the identity verifiers that don't use Salt keys.

// TrustAllVerifier is an IdentityVerifier that trusts every machine's claimed name. It is for clusters with the setting
// "wrapper_identity: token", where only the start token is checked.
type TrustAllVerifier struct{}

// Verify always returns nil.
func (TrustAllVerifier) Verify(context.Context, string, *wire.IdentityProof, []byte) error {
	return nil
}

// LocalMachineKeys verifies the identity of simulated machines, which run on a node's own host. It returns a machine's
// public keys, which every node derives from the cluster keys.
type LocalMachineKeys func(machine string) []ed25519.PublicKey

// Verify checks the machine's signature. If no key fits, it returns ErrIdentityUnavailable rather than
// ErrIdentityRefused, because another node may have a cluster key that this one lacks.
func (keysOf LocalMachineKeys) Verify(
	_ context.Context, machine string, proof *wire.IdentityProof, transcript []byte,
) error {
	if proof == nil || proof.Kind != wire.ProofFileKey {
		return fmt.Errorf("verify %q: %w: want a proof of kind %s", machine, ErrIdentityRefused, wire.ProofFileKey)
	}
	for _, key := range keysOf(machine) {
		if ed25519.Verify(key, transcript, proof.Signature) {
			return nil
		}
	}
	return fmt.Errorf("verify %q: %w: the signature fits none of this node's keys", machine, ErrIdentityUnavailable)
}
