package procfs

import (
	"os"
	"testing"
)

func FuzzParseStat(f *testing.F) {
	b, err := os.ReadFile("/proc/self/stat")
	if err != nil {
		f.Skip(err)
	}
	f.Add(b)
	f.Add([]byte("1 (a) b) S 0 1 1 0 -1 4194560 0 0 0 0 0 0 0 0 20 0 1 0 7 0 0"))
	f.Fuzz(func(t *testing.T, b []byte) {
		stat, err := parseStat(b)
		if err == nil && stat.State == 0 {
			t.Errorf("%q parsed without an error but has no state", b)
		}
	})
}
