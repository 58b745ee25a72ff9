package keys

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
)

// A simulated machine runs its commands on a node's own host instead of on a Salt minion. It has no Salt key with which
// to prove its identity, so its key is derived from the cluster key.

// MachineKey returns the private key with which a simulated machine proves its identity. All nodes derive the same key,
// so any node can simulate the machine.
//
// The key is derived from the cluster key keyID, or from the newest key if keyID is empty. ok is false if the keyring
// does not have that cluster key.
func (r *Keyring) MachineKey(keyID, cluster, machine string) (key ed25519.PrivateKey, ok bool) {
	derived, ok := r.findSecrets(keyID)
	if !ok {
		return nil, false
	}
	return derived.machineKey(cluster, machine), true
}

// MachineKeys returns the public keys of a simulated machine, one for each key in the keyring.
func (r *Keyring) MachineKeys(cluster, machine string) []ed25519.PublicKey {
	var publicKeys []ed25519.PublicKey
	for _, derived := range r.secrets {
		publicKeys = append(publicKeys, derived.machineKey(cluster, machine).Public().(ed25519.PublicKey))
	}
	return publicKeys
}

func (derived derivedSecrets) machineKey(cluster, machine string) ed25519.PrivateKey {
	h := hmac.New(sha256.New, derived.machineSecret)
	// Prefix each string with its length, so that different pairs never have the same encoding.
	for _, s := range []string{cluster, machine} {
		h.Write(binary.BigEndian.AppendUint32(nil, uint32(len(s))))
		h.Write([]byte(s))
	}
	return ed25519.NewKeyFromSeed(h.Sum(nil))
}
