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
		t.Fatal("no key")
	}
	same, ok := b.MachineKey(a.NewestID(), "c", "m")
	if !ok || !key.Equal(same) {
		t.Error("another node has another key")
	}
	if _, ok := a.MachineKey(b.NewestID(), "c", "m"); ok {
		t.Error("a key that is not listed")
	}
	public := b.MachineKeys("c", "m")
	if len(public) != 2 || !public[1].Equal(key.Public()) {
		t.Errorf("%d keys are taken", len(public))
	}
	seen := [][]byte{}
	for _, tt := range []struct {
		r                *Keyring
		cluster, machine string
	}{{a, "c", "m"}, {a, "d", "m"}, {a, "c", "n"}, {a, "cm", ""}, {a, "", "cm"}, {b, "c", "m"}} {
		k, _ := tt.r.MachineKey("", tt.cluster, tt.machine)
		for _, previous := range seen {
			if bytes.Equal(previous, k) {
				t.Errorf("%q %q has the key of another", tt.cluster, tt.machine)
			}
		}
		seen = append(seen, k)
	}
}
