package keys

import (
	"bytes"
	"testing"
)

// Nodes with the same cluster key derive the same machine keys. A different cluster, machine or cluster key results in
// a different machine key.
func TestMachineKeys(t *testing.T) {
	one, other := Generate(), Generate()
	keyring := func(keys ...Key) *Keyring {
		r, err := NewKeyring(keys...)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	a, b := keyring(one), keyring(other, one) // b is in the middle of a rotation
	key, ok := a.MachineKey("", "c", "m")
	if !ok {
		t.Fatal("MachineKey returned no key")
	}
	same, ok := b.MachineKey(a.NewestID(), "c", "m")
	if !ok || !key.Equal(same) {
		t.Error("another keyring derived a different key for the same key ID")
	}
	if _, ok := a.MachineKey(b.NewestID(), "c", "m"); ok {
		t.Error("got a machine key for an unknown key ID")
	}
	public := b.MachineKeys("c", "m")
	if len(public) != 2 || !public[1].Equal(key.Public()) {
		t.Errorf("MachineKeys returned %d keys, want 2 with the old key last", len(public))
	}
	seen := [][]byte{}
	for _, tt := range []struct {
		r                *Keyring
		cluster, machine string
	}{{a, "c", "m"}, {a, "d", "m"}, {a, "c", "n"}, {a, "cm", ""}, {a, "", "cm"}, {b, "c", "m"}} {
		k, _ := tt.r.MachineKey("", tt.cluster, tt.machine)
		for _, previous := range seen {
			if bytes.Equal(previous, k) {
				t.Errorf("cluster %q, machine %q: the key is not unique", tt.cluster, tt.machine)
			}
		}
		seen = append(seen, k)
	}
}
