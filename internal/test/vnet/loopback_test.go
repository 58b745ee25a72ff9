package vnet

import "testing"

func TestLoopbackSubnetsAreUnique(t *testing.T) {
	seen := map[string]bool{}
	for range 100 {
		subnet := ReserveLoopbackSubnet()
		if seen[subnet] {
			t.Fatalf("subnet %s was allocated twice", subnet)
		}
		seen[subnet] = true
	}
}
