package wsgateway

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/syscollective/saltpeter/internal/wire"
)

// mustWriteKey generates a key pair for a machine, writes the public key to dir, and returns the private key.
func mustWriteKey(t testing.TB, dir, machine string) ed25519.PrivateKey {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	b := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
	if err := os.WriteFile(filepath.Join(dir, wire.KeyFileName(machine)), b, 0o600); err != nil {
		t.Fatal(err)
	}
	return private
}

func TestFileKeys(t *testing.T) {
	dir := t.TempDir()
	keys := NewFileKeyVerifier(dir)
	transcript := wire.HandshakeTranscript(clusterID, testLaunch.String(), "web/1", []byte("nonce"),
		[]byte("challenge"), nil)
	ownKey, otherKey := mustWriteKey(t, dir, "web/1"), mustWriteKey(t, dir, "..")
	if err := os.WriteFile(filepath.Join(dir, wire.KeyFileName("broken")), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	proof := func(k ed25519.PrivateKey, signed []byte) *wire.IdentityProof {
		return &wire.IdentityProof{Kind: wire.ProofFileKey, Signature: ed25519.Sign(k, signed)}
	}
	for name, tc := range map[string]struct {
		machine string
		proof   *wire.IdentityProof
		want    error
	}{
		"right":             {"web/1", proof(ownKey, transcript), nil},
		"another's key":     {"web/1", proof(otherKey, transcript), ErrIdentityRefused},
		"another machine":   {"..", proof(ownKey, transcript), ErrIdentityRefused},
		"another challenge": {"web/1", proof(ownKey, append([]byte("x"), transcript...)), ErrIdentityRefused},
		"no proof":          {"web/1", nil, ErrIdentityRefused},
		"another kind": {"web/1", &wire.IdentityProof{Kind: "salt-key", Signature: ed25519.Sign(ownKey, transcript)},
			ErrIdentityRefused},
		"empty signature": {"web/1", &wire.IdentityProof{Kind: wire.ProofFileKey}, ErrIdentityRefused},
		"key is not here": {"web-2", proof(ownKey, transcript), ErrIdentityUnavailable},
		"key file broken": {"broken", proof(ownKey, transcript), ErrIdentityUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			if err := keys.Verify(t.Context(), tc.machine, tc.proof, transcript); !errors.Is(err, tc.want) {
				t.Fatalf("got %v, want %v", err, tc.want)
			}
		})
	}
}

// Derived keys are accepted on every node, whichever host simulates the machine. Key files from older launches still
// work on the host that has them.
func TestLocalMachineKeys(t *testing.T) {
	dir := t.TempDir()
	fileKey := mustWriteKey(t, dir, "m")
	public, derived, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	_, unknownKey, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	keys := LocalMachineKeys{LegacyKeyFiles: NewFileKeyVerifier(dir),
		DeriveKeys: func(machine string) []ed25519.PublicKey {
			if machine == "other" {
				return nil
			}
			return []ed25519.PublicKey{public}
		}}
	transcript := []byte("transcript")
	for name, tc := range map[string]struct {
		machine string
		key     ed25519.PrivateKey
		want    error
	}{
		"derived":            {"m", derived, nil},
		"of an older launch": {"m", fileKey, nil},
		"a stranger's":       {"m", unknownKey, ErrIdentityRefused},
		"another machine's":  {"other", derived, ErrIdentityUnavailable},
	} {
		proof := &wire.IdentityProof{Kind: wire.ProofFileKey, Signature: ed25519.Sign(tc.key, transcript)}
		if err := keys.Verify(t.Context(), tc.machine, proof, transcript); !errors.Is(err, tc.want) {
			t.Errorf("%s: %v, want %v", name, err, tc.want)
		}
	}
	if err := keys.Verify(t.Context(), "m", nil, transcript); !errors.Is(err, ErrIdentityRefused) {
		t.Errorf("Verify without a proof = %v, want ErrIdentityRefused", err)
	}
}
