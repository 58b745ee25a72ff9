package keys

import (
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
)

// Keyring holds the secrets and certificate authorities that are derived from a cluster's keys. A cluster has several
// keys while an old key is being replaced. A Keyring is safe for concurrent use.
type Keyring struct {
	// secrets has one entry for each cluster key, newest first.
	secrets []derivedSecrets
	// FileWasExposed reports whether Load found the key file accessible to all users, and restricted it to its owner.
	FileWasExposed bool
}

// derivedSecrets holds the secrets and CAs derived from one cluster key.
type derivedSecrets struct {
	id            string                           // identifies the cluster key
	nodeCA        certAuthority                    // signs the certificates that nodes present to each other
	gatewayCA     certAuthority                    // signs the certificates that nodes present to wrappers
	tokenKey      []byte                           // signs start tokens
	gossipKey     []byte                           // encrypts gossip between nodes
	machineSecret []byte                           // derives the keys of simulated machines
	apiSecret     []byte                           // derives the API's CA and certificates
	apiCA         func() (*tls.Certificate, error) // signs the certificates that nodes present to clients
	digestKey     []byte                           // encrypts the digests that the API shows to others than admins
}

// NewKeyring returns a Keyring for keys, which must be ordered newest first. If the list is empty, is too long or has
// duplicates, the error wraps ErrKeyFile.
func NewKeyring(keys ...Key) (*Keyring, error) {
	if err := validateKeys(keys); err != nil {
		return nil, err
	}
	r := &Keyring{}
	for _, k := range keys {
		derived, err := deriveSecrets(k)
		if err != nil {
			return nil, fmt.Errorf("derive from %v: %w", k, err)
		}
		r.secrets = append(r.secrets, derived)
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

	// Never change the labels: every node must derive the same secrets, whatever its version.
	derived := derivedSecrets{
		id:            k.id(),
		tokenKey:      secret("saltpeter start token v1"),
		gossipKey:     secret("saltpeter gossip v1"),
		machineSecret: secret("saltpeter played machines v1"),
		apiSecret:     secret("saltpeter api certificates v1"),
		digestKey:     secret("saltpeter api digests v1"),
	}
	nodeSeed := secret("saltpeter node ca v1")
	gatewaySeed := secret("saltpeter wrapper ca v1")
	if err := errors.Join(errs...); err != nil {
		return derived, err
	}

	derived.apiCA = sync.OnceValues(derived.newAPIAuthority)
	var err error
	if derived.nodeCA, err = newCertAuthority(nodeSeed, "saltpeter nodes "+derived.id); err != nil {
		return derived, err
	}
	derived.gatewayCA, err = newCertAuthority(gatewaySeed, "saltpeter wrappers "+derived.id)
	return derived, err
}

// GossipKeys returns the 32-byte keys that encrypt the gossip messages between nodes, newest first.
func (r *Keyring) GossipKeys() [][]byte {
	var keys [][]byte
	for _, derived := range r.secrets {
		keys = append(keys, append([]byte(nil), derived.gossipKey...))
	}
	return keys
}

// DigestKey returns the key that hides digests from those who could test a guessed password with them.
func (r *Keyring) DigestKey() [Size]byte { return [Size]byte(r.secrets[0].digestKey) }

// NewestID returns the ID of the newest key, which this node signs with. The ID has 16 hex digits and does not reveal
// the key.
func (r *Keyring) NewestID() string { return r.secrets[0].id }

// HasKey reports whether the keyring has the key with the given ID. It returns true for an empty ID, which stands for
// the newest key.
func (r *Keyring) HasKey(id string) bool {
	_, ok := r.findSecrets(id)
	return ok
}

// findSecrets returns the secrets derived from the cluster key with the given ID. An empty ID selects the newest key.
func (r *Keyring) findSecrets(id string) (derivedSecrets, bool) {
	for _, derived := range r.secrets {
		if derived.id == id || id == "" {
			return derived, true
		}
	}
	return derivedSecrets{}, false
}

// LaunchCredentials returns the two credentials that a new wrapper needs. The token lets the wrapper ask to start its
// command, and the pin lets it verify the gateway's certificate.
//
// Both are derived from the cluster key keyID, or from the newest key if keyID is empty. ok is false if the keyring
// does not have that key.
func (r *Keyring) LaunchCredentials(
	keyID string, epoch uint64, cluster, launch string,
) (token string, pin Pin, ok bool) {
	derived, ok := r.findSecrets(keyID)
	if !ok {
		return "", Pin{}, false
	}
	return derived.startToken(epoch, cluster, launch), Pin(derived.gatewayCA.spkiHash()), true
}

// GatewayCAPin returns the hash that wrappers use to verify a gateway's certificate. It is derived from the
// newest cluster key.
func (r *Keyring) GatewayCAPin() Pin { return Pin(r.secrets[0].gatewayCA.spkiHash()) }
