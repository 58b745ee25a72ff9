package spawn

import (
	"cmp"
	"os"
	"slices"
	"strings"
)

// utf8Locale is the variable that commands get if their environment selects no character encoding.
const utf8Locale = "LC_CTYPE=C.UTF-8"

// withUTF8Locale returns env with LC_CTYPE=C.UTF-8 in place of the default locale (unset, C or POSIX). It changes
// nothing if LC_ALL is set, or if C.UTF-8 is not installed.
//
// Commands need this locale to sort, count and print non-ASCII text. The older Python wrapper provided it implicitly:
// Salt sets LC_CTYPE=C, and Python turns that into C.UTF-8 (PEP 538).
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
