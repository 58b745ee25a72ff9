package spawn

import (
	"cmp"
	"os"
	"slices"
	"strings"
)

// utf8Locale is the variable that commands get if their environment selects no character encoding.
const utf8Locale = "LC_CTYPE=C.UTF-8"

// withUTF8Locale returns env with LC_CTYPE set to C.UTF-8. It returns env unchanged if LC_ALL is set, or if the
// selected locale is neither C nor POSIX.
//
// Commands rely on this locale to sort, count and print non-ASCII text. They got it from the older Python wrapper,
// because Python turns the LC_CTYPE=C that Salt sets into C.UTF-8 (PEP 538).
func withUTF8Locale(env []string) []string {
	// Commands would print warnings about a locale that is not installed.
	if _, err := os.Stat("/usr/lib/locale/C.utf8"); err != nil {
		return env
	}
	locale := cmp.Or(envValue(env, "LC_CTYPE"), envValue(env, "LANG"))
	isDefault := locale == "" || locale == "C" || locale == "POSIX"
	if envValue(env, "LC_ALL") != "" || !isDefault {
		return env
	}
	rest := slices.DeleteFunc(slices.Clone(env), func(entry string) bool {
		return strings.HasPrefix(entry, "LC_CTYPE=")
	})
	return append(rest, utf8Locale)
}

// envValue returns the value of the named variable in env, or "" if it is not set.
func envValue(env []string, name string) string {
	for _, entry := range slices.Backward(env) {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value
		}
	}
	return ""
}
