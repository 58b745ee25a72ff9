package wire

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"fmt"
)

// A machine proves its identity by signing a transcript: a record of the connection's handshake that both sides can
// compute (see HandshakeTranscript). A Salt minion signs with its Salt key. A simulated machine, which runs on a node's
// own host, signs with a key from a file.

// The values of IdentityProof.Kind. The node's settings determine which kind it accepts; the wrapper cannot choose.
const (
	// ProofFileKey is the kind of proof that simulated machines use: an Ed25519 signature made with a key from a file.
	ProofFileKey = "ed25519-file"
	// ProofSaltKey marks an RSA-PSS signature made with the minion's own Salt key. The hash is SHA-256, and the PSS
	// salt has the same length as the hash.
	ProofSaltKey = "salt-rsa-pss-sha256"
)

// MinSaltKeyBits is the size of the smallest RSA key with which a machine may prove its identity.
const MinSaltKeyBits = 2048

// IdentityProof is a machine's proof of identity: its signature of the connection's handshake (see
// HandshakeTranscript). The Key field is only a debugging aid and is never used for verification.
type IdentityProof struct {
	Kind      string      `json:"kind"`
	Key       Base64Bytes `json:"key,omitempty"`
	Signature Base64Bytes `json:"signature"`
}

// SignWithFileKey signs the handshake transcript with the key from a simulated machine's key file.
func SignWithFileKey(key ed25519.PrivateKey, transcript []byte) *IdentityProof {
	return &IdentityProof{
		Kind:      ProofFileKey,
		Key:       Base64Bytes(key.Public().(ed25519.PublicKey)),
		Signature: ed25519.Sign(key, transcript),
	}
}

// SignWithSaltKey proves a minion's identity by signing the handshake transcript with its Salt key.
func SignWithSaltKey(key *rsa.PrivateKey, transcript []byte) (*IdentityProof, error) {
	// Salt's own protocol signs with the same key. The signatures can't be confused, because Salt uses PKCS #1 v1.5
	// rather than PSS, and because the transcript starts with a label of its own.
	digest := sha256.Sum256(transcript)
	signature, err := rsa.SignPSS(rand.Reader, key, crypto.SHA256, digest[:], pssOptions())
	if err != nil {
		return nil, fmt.Errorf("sign transcript: %w", err)
	}
	return &IdentityProof{Kind: ProofSaltKey, Signature: signature}, nil
}

// VerifySaltSignature reports whether signature is a valid signature of transcript by a minion's Salt key.
func VerifySaltSignature(key *rsa.PublicKey, transcript, signature []byte) bool {
	digest := sha256.Sum256(transcript)
	return rsa.VerifyPSS(key, crypto.SHA256, digest[:], signature, pssOptions()) == nil
}

func pssOptions() *rsa.PSSOptions {
	return &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash, Hash: crypto.SHA256}
}
