package crash

import "testing"

func TestSampleHasValidUniqueCases(t *testing.T) {
	seen := map[Case]bool{}
	for _, c := range Sample(600) {
		if _, err := ParseCase(c.String()); err != nil {
			t.Error(err)
		}
		if seen[c] {
			t.Errorf("duplicate case %s", c)
		}
		seen[c] = true
	}
	if n := len(Sample(60)); n < 8 {
		t.Errorf("Sample(60) has %d cases, want at least 8", n)
	}
}
