package keys

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"time"
)

// The validity period of all certificates. This package ignores it, but it covers any plausible clock in case other
// software checks it.
var (
	notBefore = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	notAfter  = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
)

// Keyring holds the secrets and CAs derived from each of a cluster's keys, newest first. It is safe for concurrent use.
type Keyring struct {
	sets []derivedSecrets
	// Exposed reports whether Load found the key file accessible to all users, and restricted it to its owner.
	Exposed bool
}

// derivedSecrets holds the secrets and CAs derived from one cluster key.
type derivedSecrets struct {
	id            string
	nodeCA        certAuthority
	gatewayCA     certAuthority
	tokenKey      []byte
	gossipKey     []byte
	machineSecret []byte // derives the keys of simulated machines
}

// certAuthority is a CA whose private key and certificate are derived deterministically from a cluster key.
type certAuthority struct {
	key  ed25519.PrivateKey
	cert *x509.Certificate
}

// NewKeyring returns a Keyring for keys, which must be ordered newest first. The error wraps ErrKeyFile if there are no
// keys, too many, or duplicates.
func NewKeyring(keys ...Key) (*Keyring, error) {
	if err := validateKeys(keys); err != nil {
		return nil, err
	}
	r := &Keyring{}
	for _, k := range keys {
		ks, err := deriveSecrets(k)
		if err != nil {
			return nil, fmt.Errorf("derive from %v: %w", k, err)
		}
		r.sets = append(r.sets, ks)
	}
	return r, nil
}

func deriveSecrets(k Key) (derivedSecrets, error) {
	var errs []error
	secret := func(label string) []byte {
		out, err := k.derive(label, Size)
		errs = append(errs, err)
		return out
	}
	ks := derivedSecrets{
		id:            k.id(),
		tokenKey:      secret("saltpeter start token v1"),
		gossipKey:     secret("saltpeter gossip v1"),
		machineSecret: secret("saltpeter played machines v1"),
	}
	nodeSeed := secret("saltpeter node ca v1")
	gatewaySeed := secret("saltpeter wrapper ca v1")
	if err := errors.Join(errs...); err != nil {
		return ks, err
	}
	var err error
	if ks.nodeCA, err = newCertAuthority(nodeSeed, "saltpeter nodes "+ks.id); err != nil {
		return ks, err
	}
	ks.gatewayCA, err = newCertAuthority(gatewaySeed, "saltpeter wrappers "+ks.id)
	return ks, err
}

// newCertAuthority creates a CA from a seed. The same seed and name always produce the same certificate, because the
// serial number and dates are fixed and Ed25519 signatures are deterministic.
func newCertAuthority(seed []byte, name string) (certAuthority, error) {
	key := ed25519.NewKeyFromSeed(seed)
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             notBefore,
		NotAfter:              notAfter,
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		return certAuthority{}, fmt.Errorf("sign certificate of %q: %w", name, err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return certAuthority{}, fmt.Errorf("parse certificate of %q: %w", name, err)
	}
	return certAuthority{key: key, cert: cert}, nil
}

// issueLeafCert generates a private key and signs a leaf certificate for it. It returns the certificate chain and the
// key.
func (a certAuthority) issueLeafCert(template *x509.Certificate) ([][]byte, ed25519.PrivateKey, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("generate key: %w", err)
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120))
	if err != nil {
		return nil, nil, fmt.Errorf("generate serial number: %w", err)
	}
	template.SerialNumber = serial
	template.NotBefore = notBefore
	template.NotAfter = notAfter
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.BasicConstraintsValid = true
	leaf, err := x509.CreateCertificate(rand.Reader, template, a.cert, public, a.key)
	if err != nil {
		return nil, nil, fmt.Errorf("sign certificate: %w", err)
	}
	return [][]byte{leaf, a.cert.Raw}, private, nil
}

// spkiHash returns the SHA-256 of the CA's public key in its SubjectPublicKeyInfo encoding.
func (a certAuthority) spkiHash() [sha256.Size]byte {
	return sha256.Sum256(a.cert.RawSubjectPublicKeyInfo)
}

// GossipKeys returns the 32-byte keys that encrypt gossip, newest first.
func (r *Keyring) GossipKeys() [][]byte {
	var keys [][]byte
	for _, ks := range r.sets {
		keys = append(keys, append([]byte(nil), ks.gossipKey...))
	}
	return keys
}

// NewestID returns the ID of the newest key, which this node signs with. The ID has 16 hex digits and does not reveal
// the key.
func (r *Keyring) NewestID() string { return r.sets[0].id }

// HasKey reports whether the keyring has the key with the given ID. An empty ID selects the newest key.
func (r *Keyring) HasKey(id string) bool {
	_, ok := r.findSecrets(id)
	return ok
}

// findSecrets returns the secrets derived from the cluster key with the given ID. An empty ID selects the newest key.
func (r *Keyring) findSecrets(id string) (derivedSecrets, bool) {
	for _, ks := range r.sets {
		if ks.id == id || id == "" {
			return ks, true
		}
	}
	return derivedSecrets{}, false
}

// LaunchCredentials returns what a wrapper needs for a launch: a start token, and the pin with which to verify the
// gateway's certificate. Both derive from the cluster key keyID, or from the newest key if keyID is empty. ok is false
// if the keyring does not have that key.
func (r *Keyring) LaunchCredentials(
	keyID string, epoch uint64, cluster, launch string,
) (token string, pin Pin, ok bool) {
	ks, ok := r.findSecrets(keyID)
	if !ok {
		return "", Pin{}, false
	}
	return ks.startToken(epoch, cluster, launch), Pin(ks.gatewayCA.spkiHash()), true
}

// GatewayCAPin returns the hash of the gateway CA's public key, for the newest cluster key. Wrappers receive the hash
// when they are launched, and use it to verify the gateway.
func (r *Keyring) GatewayCAPin() Pin { return Pin(r.sets[0].gatewayCA.spkiHash()) }

// Pin identifies the CA that a client trusts to sign gateway certificates. It is the SHA-256 of the CA's public key
// (SPKI).
type Pin [sha256.Size]byte

// String returns the pin as 64 hex digits, the form in which it is passed to a wrapper.
func (p Pin) String() string { return hex.EncodeToString(p[:]) }

// ParsePin parses the output of Pin.String.
func ParsePin(s string) (Pin, error) {
	var p Pin
	if len(s) != hex.EncodedLen(len(p)) {
		return p, fmt.Errorf("parse pin: %d characters, a pin has %d", len(s), hex.EncodedLen(len(p)))
	}
	if _, err := hex.Decode(p[:], []byte(s)); err != nil {
		return p, fmt.Errorf("parse pin: %w", err)
	}
	return p, nil
}

// ServerName returns the TLS server name (SNI) that a client sends to select a gateway certificate from the pinned CA.
// It consists of 40 hex digits derived from the pin, and a suffix that does not exist in DNS.
func (p Pin) ServerName() string {
	sum := sha256.Sum256(append([]byte("saltpeter sni v1 "), p[:]...))
	return hex.EncodeToString(sum[:20]) + wrapperServerNameSuffix
}
