package wsgateway

import (
	"crypto/ed25519"
	"errors"
	"testing"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/wire"
)

func TestLocalMachineKeys(t *testing.T) {
	ring, err := keys.NewKeyring(keys.Generate())
	if err != nil {
		t.Fatal(err)
	}
	verifier := LocalMachineKeys(func(machine string) []ed25519.PublicKey { return ring.MachineKeys("c", machine) })
	transcript := wire.HandshakeTranscript(clusterID, testLaunch.String(), "web/1", []byte("nonce"),
		[]byte("challenge"), nil)
	ownKey, _ := ring.MachineKey("", "c", "web/1")
	otherKey, _ := ring.MachineKey("", "c", "web-2")
	proof := func(k ed25519.PrivateKey, signed []byte) *wire.IdentityProof {
		return &wire.IdentityProof{Kind: wire.ProofFileKey, Signature: ed25519.Sign(k, signed)}
	}
	for name, tc := range map[string]struct {
		machine string
		proof   *wire.IdentityProof
		want    error
	}{
		"right":             {"web/1", proof(ownKey, transcript), nil},
		"another's key":     {"web/1", proof(otherKey, transcript), ErrIdentityUnavailable},
		"another machine":   {"web-2", proof(ownKey, transcript), ErrIdentityUnavailable},
		"another challenge": {"web/1", proof(ownKey, append([]byte("x"), transcript...)), ErrIdentityUnavailable},
		"no proof":          {"web/1", nil, ErrIdentityRefused},
		"another kind": {"web/1", &wire.IdentityProof{Kind: "salt-key", Signature: ed25519.Sign(ownKey, transcript)},
			ErrIdentityRefused},
		"empty signature": {"web/1", &wire.IdentityProof{Kind: wire.ProofFileKey}, ErrIdentityUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			if err := verifier.Verify(t.Context(), tc.machine, tc.proof, transcript); !errors.Is(err, tc.want) {
				t.Fatalf("got %v, want %v", err, tc.want)
			}
		})
	}
}
