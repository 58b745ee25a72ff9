package jsonkeys

import (
	"slices"
	"testing"
)

func TestDifferingIgnoresEscaping(t *testing.T) {
	got := Differing([]byte(`{"command":"a \u0026\u0026 b"}`), []byte(`{"command":"a && b","timeout":"5m"}`))

	if !slices.Equal(got, []string{"timeout"}) {
		t.Errorf("differing keys = %q, want only timeout", got)
	}
}
