package match

import (
	"slices"
	"testing"
)

func TestGlobMatchesNonASCIINames(t *testing.T) {
	for _, glob := range []string{"zürich*", "z?rich-1", "z[äü]rich-1", "*ü*"} {
		got, err := Machines([]string{"bern-1", "zürich-1"}, "glob", []string{glob})
		if err != nil || !slices.Equal(got, []string{"zürich-1"}) {
			t.Errorf("%s matches %q, %v, want only zürich-1", glob, got, err)
		}
	}
}
