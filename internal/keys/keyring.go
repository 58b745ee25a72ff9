package keys

import (
	"errors"
	"fmt"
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
