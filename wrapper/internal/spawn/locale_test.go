package spawn

import (
	"os"
	"slices"
	"testing"
)

func TestWithUTF8Locale(t *testing.T) {
	if _, err := os.Stat("/usr/lib/locale/C.utf8"); err != nil {
		t.Skip("this host has no C.UTF-8")
	}
	for _, tt := range []struct{ env, want []string }{
		{[]string{"A=1"}, []string{"A=1", utf8Locale}},
		{[]string{"LC_CTYPE=C", "LC_COLLATE=C", "A=1"}, []string{"LC_COLLATE=C", "A=1", utf8Locale}},
		{[]string{"LANG=POSIX"}, []string{"LANG=POSIX", utf8Locale}},
		{[]string{"LANG=de_DE.UTF-8", "LC_CTYPE=C"}, []string{"LANG=de_DE.UTF-8", utf8Locale}},
		{[]string{"LC_ALL=C"}, []string{"LC_ALL=C"}},
		{[]string{"LANG=en_US.ISO-8859-1"}, []string{"LANG=en_US.ISO-8859-1"}},
		{[]string{"LC_CTYPE=de_DE"}, []string{"LC_CTYPE=de_DE"}},
	} {
		before := slices.Clone(tt.env)
		if got := withUTF8Locale(tt.env); !slices.Equal(got, tt.want) || !slices.Equal(tt.env, before) {
			t.Errorf("%q gives %q, want %q", before, got, tt.want)
		}
	}
}
