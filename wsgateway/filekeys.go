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

// FileKeyVerifier verifies proofs of kind wire.ProofFileKey against Ed25519 public keys in a local directory. Each
// machine has one PEM file ("PUBLIC KEY", PKIX), named by wire.KeyFileName. FileKeyVerifier is for the machines that
// this host simulates.
type FileKeyVerifier struct{ dir string }

// NewFileKeyVerifier returns an IdentityVerifier that uses the keys in dir. The files are read on demand.
func NewFileKeyVerifier(dir string) FileKeyVerifier { return FileKeyVerifier{dir: dir} }

// Verify checks the machine's signature. If the key cannot be read, it returns ErrIdentityUnavailable, because another
// node may have the key.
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

// LocalMachineKeys verifies the identity of simulated machines on any node's host. It checks proofs of kind
// wire.ProofFileKey against two sources of keys, in order:
//   - The Derived function computes keys, and works on every node.
//   - The Made field reads key files. Older versions of Saltpeter generated these files on this host.
type LocalMachineKeys struct {
	Derived func(machine string) []ed25519.PublicKey
	Made    FileKeyVerifier
}

// Verify checks the machine's signature.
func (k LocalMachineKeys) Verify(
	ctx context.Context, machine string, proof *wire.IdentityProof, transcript []byte,
) error {
	if proof != nil && proof.Kind == wire.ProofFileKey {
		for _, key := range k.Derived(machine) {
			if ed25519.Verify(key, transcript, proof.Signature) {
				return nil
			}
		}
	}
	return k.Made.Verify(ctx, machine, proof, transcript)
}
