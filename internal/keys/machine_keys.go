package keys

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
)

// MachineKey returns the private key that authenticates a simulated machine. It is derived from the cluster key keyID,
// or from the newest key if keyID is empty. ok is false if the keyring does not have that cluster key.
//
// All nodes derive the same machine key, so any node can simulate the machine.
func (r *Keyring) MachineKey(keyID, cluster, machine string) (key ed25519.PrivateKey, ok bool) {
	ks, ok := r.findSecrets(keyID)
	if !ok {
		return nil, false
	}
	return ks.machineKey(cluster, machine), true
}

// MachineKeys returns the public keys of a simulated machine, one for each key in the keyring.
func (r *Keyring) MachineKeys(cluster, machine string) []ed25519.PublicKey {
	var publicKeys []ed25519.PublicKey
	for _, ks := range r.sets {
		publicKeys = append(publicKeys, ks.machineKey(cluster, machine).Public().(ed25519.PublicKey))
	}
	return publicKeys
}

func (ks derivedSecrets) machineKey(cluster, machine string) ed25519.PrivateKey {
	h := hmac.New(sha256.New, ks.machineSecret)
	// Prefix each string with its length, so that different pairs never have the same encoding.
	for _, s := range []string{cluster, machine} {
		h.Write(binary.BigEndian.AppendUint32(nil, uint32(len(s))))
		h.Write([]byte(s))
	}
	return ed25519.NewKeyFromSeed(h.Sum(nil))
}
