package fileutil

import (
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"
)

func TestSafeName(t *testing.T) {
	long := strings.Repeat("/", 128)
	for name, want := range map[string]string{
		"backup":          "backup",
		"Backup 2 (db)":   "Backup 2 (db)",
		"a.log":           "a.log",
		"täglich":         "täglich",
		"a/b":             "a%2Fb",
		"../etc/passwd":   "%2E.%2Fetc%2Fpasswd",
		".":               "%2E",
		"..":              "%2E.",
		".hidden":         "%2Ehidden",
		"100%":            "100%25",
		"%2F":             "%252F",
		"a\nb":            "a%0Ab",
		"a\x7fb":          "a%7Fb",
		"a\xffb":          "a%FFb",
		"":                "%",
		long[:66]:         strings.Repeat("%2F", 66),
		"%saltpeter":      "%25saltpeter", // %saltpeter is reserved for the log that belongs to no job
		long:              strings.Repeat("%2F", 55) + "%%-a85b73755224ef42365ed693f4ba95be",
		"\ufffdx":         "\ufffdx",
		"con":             "con",
		"a\\b:c*d?e\"f<g": "a\\b:c*d?e\"f<g",
	} {
		got := SafeName(name)
		if got != want {
			t.Errorf("SafeName(%q) = %q, want %q", name, got, want)
		}
	}
}

func assertValidSafeName(t interface{ Fatalf(string, ...any) }, in string) {
	name := SafeName(in)
	if name == "" || len(name) > MaxNameLen || strings.ContainsAny(name, "/\x00\n") || name[0] == '.' ||
		!utf8.ValidString(name) {
		t.Fatalf("SafeName(%q) = %q, which is not a safe file name", in, name)
	}
}

// No other name may produce the same result as a long name.
func TestSafeNameHashCannotBeForged(t *testing.T) {
	for _, long := range []string{
		strings.Repeat("a", 128) + strings.Repeat("/", 40), strings.Repeat("%", 100), strings.Repeat("é", 120),
	} {
		got := SafeName(long)
		if len(got) > MaxNameLen {
			t.Errorf("%q has %d bytes, want at most MaxNameLen", got, len(got))
		}
		for _, forged := range []string{
			got, strings.ReplaceAll(got, "%2F", "/"), strings.ReplaceAll(got, "%-", "-"), long + "x",
			long[:len(long)-1],
		} {
			if SafeName(forged) == got {
				t.Errorf("%q and %q both map to %q", long, forged, got)
			}
		}
	}
}

// The test generates pairs of similar names, such as a name and its escaped form, or long names that differ only at the
// end.
func TestSafeNameHasNoCollisions(t *testing.T) {
	fragment := rapid.SampledFrom([]string{
		"/", "%", ".", "2F", "%2F", "-", "%-", "a", "é", "\xc3", strings.Repeat("/", 40), strings.Repeat("b", 60),
	})
	rapid.Check(t, func(t *rapid.T) {
		a := strings.Join(rapid.SliceOfN(fragment, 0, 8).Draw(t, "a"), "")
		b := rapid.OneOf(
			rapid.Custom(func(t *rapid.T) string {
				return strings.Join(rapid.SliceOfN(fragment, 0, 8).Draw(t, "pieces"), "")
			}),
			rapid.Just(SafeName(a)),
			rapid.Custom(func(t *rapid.T) string { return a + fragment.Draw(t, "more") }),
		).Draw(t, "b")
		assertValidSafeName(t, a)
		assertValidSafeName(t, b)
		if a != b && SafeName(a) == SafeName(b) {
			t.Fatalf("%q and %q both map to %q", a, b, SafeName(a))
		}
	})
}

func FuzzSafeName(f *testing.F) {
	f.Add("a/b", "a%2Fb")
	f.Fuzz(func(t *testing.T, a, b string) {
		assertValidSafeName(t, a)
		if a != b && SafeName(a) == SafeName(b) {
			t.Fatalf("%q and %q both map to %q", a, b, SafeName(a))
		}
	})
}
