package wsgateway

import (
	"context"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

// A machine proves its identity by signing its connection's handshake (the transcript) with its Salt key. This file
// checks the signature against the public keys that the Salt masters have accepted for the machine.
//
// There are two kinds of failure. ErrIdentityRefused is final: the signature or the key is bad. ErrIdentityUnavailable
// means that this node could not get the key, so the wrapper should try another node.

const (
	maxKeyPEMBytes = 64 << 10
	// maxKeyBits is the size of the largest RSA key that is accepted. Larger keys would only waste CPU time.
	maxKeyBits = 16384
)

// SaltKeySource returns an iterator over the public keys, in PEM format, that the Salt masters have accepted for a
// machine. Keys are fetched only as needed. Cached keys may come first, but the current keys must follow.
//
// The iterator yields an error if a master does not respond, or if no master has accepted a key.
type SaltKeySource func(ctx context.Context, machine string) iter.Seq2[[]byte, error]

const (
	// keyCacheTTL is how long the gateway remembers the key that last verified a machine's signature. The remembered
	// key is used only while no Salt master responds.
	keyCacheTTL   = time.Hour
	maxCachedKeys = 50_000
)

// SaltKeyVerifier verifies a machine's signature against the keys that the Salt masters have accepted for it. One
// matching key is enough.
//
// While no master responds, it uses the key that matched last time. Wrappers can therefore connect and start jobs
// during an outage of the masters.
type SaltKeyVerifier struct {
	read SaltKeySource

	mu    sync.Mutex // guards cache
	cache map[string]cachedKey
}

type cachedKey struct {
	pem        []byte
	verifiedAt time.Time
}

// NewSaltKeyVerifier returns an IdentityVerifier that gets the accepted Salt keys from the given source.
func NewSaltKeyVerifier(read SaltKeySource) *SaltKeyVerifier {
	return &SaltKeyVerifier{read: read, cache: make(map[string]cachedKey)}
}

// Verify returns nil if proof is a signature of transcript by one of the machine's accepted Salt keys.
func (k *SaltKeyVerifier) Verify(
	ctx context.Context, machine string, proof *wire.IdentityProof, transcript []byte,
) error {
	if proof == nil || proof.Kind != wire.ProofSaltKey {
		return fmt.Errorf("verify %q: %w: want a proof of kind %s", machine, ErrIdentityRefused, wire.ProofSaltKey)
	}
	if err := k.verifyWithAcceptedKeys(ctx, machine, transcript, proof.Signature); err != nil {
		return fmt.Errorf("verify %q: %w", machine, err)
	}
	return nil
}

// verifyWithAcceptedKeys returns nil if one of the machine's accepted keys made the signature.
func (k *SaltKeyVerifier) verifyWithAcceptedKeys(
	ctx context.Context, machine string, transcript, signature []byte,
) error {
	var rejected, unavailable []error
	for keyPEM, err := range k.read(ctx, machine) {
		if err == nil {
			err = verifySignature(keyPEM, transcript, signature)
		} else {
			err = fmt.Errorf("%w: %w", ErrIdentityUnavailable, err)
		}
		switch {
		case err == nil:
			k.storeKeyInCache(machine, keyPEM)
			return nil
		case errors.Is(err, ErrIdentityRefused):
			rejected = append(rejected, err)
		default:
			unavailable = append(unavailable, err)
		}
	}

	// No key matched. The proof is rejected only if every key could be read, because an unavailable key might match.
	if len(unavailable) == 0 {
		if len(rejected) > 0 {
			return rejected[0]
		}
		return fmt.Errorf("%w: no master has accepted a key", ErrIdentityUnavailable)
	}

	// Fall back to the key that last matched, unless the masters say that the machine has another key or none.
	err := errors.Join(unavailable...)
	cachedPEM := k.lookupCachedKey(machine)
	cacheIsOutdated := len(rejected) > 0 || errors.Is(err, ErrNoKey)
	if cachedPEM == nil || cacheIsOutdated {
		return err
	}
	if verifySignature(cachedPEM, transcript, signature) == nil {
		return nil
	}
	return err
}

func (k *SaltKeyVerifier) storeKeyInCache(machine string, keyPEM []byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, isCached := k.cache[machine]
	if !isCached && len(k.cache) >= maxCachedKeys {
		clear(k.cache)
	}
	k.cache[machine] = cachedKey{pem: keyPEM, verifiedAt: time.Now()}
}

func (k *SaltKeyVerifier) lookupCachedKey(machine string) []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	if entry := k.cache[machine]; time.Since(entry.verifiedAt) < keyCacheTTL {
		return entry.pem
	}
	return nil
}

// verifySignature checks that the transcript was signed with the key in keyPEM. If the key can't be parsed, the error
// wraps ErrIdentityUnavailable. If the signature is invalid, the error wraps ErrIdentityRefused.
func verifySignature(keyPEM, transcript, signature []byte) error {
	key, err := parseSaltKey(keyPEM)
	if err != nil {
		return err
	}
	if !wire.VerifySaltSignature(key, transcript, signature) {
		return fmt.Errorf("%w: the signature is not by the key that the master has accepted", ErrIdentityRefused)
	}
	return nil
}

var errInvalidSaltKey = errors.New("not a public key in PEM")

// parseSaltKey parses a public key in PEM format. Depending on its version, Salt writes the key as PKIX or as PKCS #1.
func parseSaltKey(keyPEM []byte) (*rsa.PublicKey, error) {
	if len(keyPEM) > maxKeyPEMBytes {
		return nil, fmt.Errorf("%w: %w: %d bytes", ErrIdentityUnavailable, errInvalidSaltKey, len(keyPEM))
	}
	block, _ := pem.Decode(keyPEM)
	if block == nil {
		return nil, fmt.Errorf("%w: %w", ErrIdentityUnavailable, errInvalidSaltKey)
	}

	var parsed any
	var err error
	switch block.Type {
	case "PUBLIC KEY":
		parsed, err = x509.ParsePKIXPublicKey(block.Bytes)
	case "RSA PUBLIC KEY":
		parsed, err = x509.ParsePKCS1PublicKey(block.Bytes)
	default:
		return nil, fmt.Errorf("%w: %w but %q", ErrIdentityUnavailable, errInvalidSaltKey, block.Type)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w: %w", ErrIdentityUnavailable, errInvalidSaltKey, err)
	}

	key, ok := parsed.(*rsa.PublicKey)
	if !ok {
		return nil, fmt.Errorf("%w: the accepted key is a %T (allowed: RSA)", ErrIdentityRefused, parsed)
	}
	if bits := key.N.BitLen(); bits < wire.MinSaltKeyBits || bits > maxKeyBits {
		return nil, fmt.Errorf("%w: the accepted key has %d bits (allowed: %d to %d)",
			ErrIdentityRefused, bits, wire.MinSaltKeyBits, maxKeyBits)
	}
	return key, nil
}
