package wsgateway

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/syscollective/saltpeter/internal/wire"
)

// This file has the identity verifiers that don't use Salt keys. Two of them are for simulated machines, which run
// their commands on a node's own host instead of on a Salt minion.

// FileKeyVerifier verifies the identity of the machines that this host simulates. It reads their Ed25519 public keys
// from a local directory. Each machine has one PEM file in PKIX format, named by wire.KeyFileName.
type FileKeyVerifier struct{ dir string }

// NewFileKeyVerifier returns an IdentityVerifier that uses the keys in dir. The files are read on demand.
func NewFileKeyVerifier(dir string) FileKeyVerifier { return FileKeyVerifier{dir: dir} }

// Verify checks the machine's signature. If this node cannot read the machine's key, Verify returns
// ErrIdentityUnavailable rather than ErrIdentityRefused, because another node may have the key.
func (k FileKeyVerifier) Verify(_ context.Context, machine string, proof *wire.IdentityProof, transcript []byte) error {
	if proof == nil || proof.Kind != wire.ProofFileKey {
		return fmt.Errorf("verify %q: %w: want a proof of kind %s", machine, ErrIdentityRefused, wire.ProofFileKey)
	}
	key, err := k.readKey(machine)
	if err != nil {
		return fmt.Errorf("verify %q: %w: %w", machine, ErrIdentityUnavailable, err)
	}
	if !ed25519.Verify(key, transcript, proof.Signature) {
		return fmt.Errorf("verify %q: %w: bad signature", machine, ErrIdentityRefused)
	}
	return nil
}

var errInvalidKeyFile = errors.New("not an Ed25519 public key in PEM")

func (k FileKeyVerifier) readKey(machine string) (ed25519.PublicKey, error) {
	data, err := os.ReadFile(filepath.Join(k.dir, wire.KeyFileName(machine)))
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(data)
	if block == nil || block.Type != "PUBLIC KEY" {
		return nil, errInvalidKeyFile
	}
	parsed, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errInvalidKeyFile, err)
	}
	key, ok := parsed.(ed25519.PublicKey)
	if !ok {
		return nil, errInvalidKeyFile
	}
	return key, nil
}

// TrustAllVerifier is an IdentityVerifier that trusts every machine's claimed name. It is for clusters with the setting
// "wrapper_identity: token", where only the start token is checked.
type TrustAllVerifier struct{}

// Verify always returns nil.
func (TrustAllVerifier) Verify(context.Context, string, *wire.IdentityProof, []byte) error {
	return nil
}

// LocalMachineKeys verifies the identity of simulated machines, which run on a node's own host. It first tries the keys
// that every node can derive, and then the key files on this host.
type LocalMachineKeys struct {
	// DeriveKeys computes a machine's public keys. It gives the same result on every node.
	DeriveKeys func(machine string) []ed25519.PublicKey
	// LegacyKeyFiles verifies with the key files that older versions of Saltpeter generated on this host.
	LegacyKeyFiles FileKeyVerifier
}

// Verify checks the machine's signature against the derived keys, and then against its key file.
func (k LocalMachineKeys) Verify(
	ctx context.Context, machine string, proof *wire.IdentityProof, transcript []byte,
) error {
	if proof != nil && proof.Kind == wire.ProofFileKey {
		for _, key := range k.DeriveKeys(machine) {
			if ed25519.Verify(key, transcript, proof.Signature) {
				return nil
			}
		}
	}
	return k.LegacyKeyFiles.Verify(ctx, machine, proof, transcript)
}
