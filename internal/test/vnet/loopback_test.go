package vnet

import "testing"

func TestLoopbackSubnetsAreUnique(t *testing.T) {
	seen := map[string]bool{}
	for range 100 {
		subnet := ReserveLoopbackSubnet()
		if seen[subnet] {
			t.Fatalf("%s was given twice", subnet)
		}
		seen[subnet] = true
	}
}
