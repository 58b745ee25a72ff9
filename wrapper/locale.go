package wrapper

import (
	"cmp"
	"os"
	"slices"
	"strings"
)

// utf8Locale is what commands get where nothing says in which characters text is written.
const utf8Locale = "LC_CTYPE=C.UTF-8"

// withUTF8 gives an environment in which text is UTF-8 unless something else is chosen. Salt starts programs with LC_CTYPE=C. Python makes
// C.UTF-8 of that (PEP 538), and so commands had it that a Python wrapper started: they sort, count and print text beyond ASCII by it.
func withUTF8(env []string) []string {
	if _, err := os.Stat("/usr/lib/locale/C.utf8"); err != nil { // programs would complain of a locale that is not installed
		return env
	}
	chosen := cmp.Or(valueOf(env, "LC_CTYPE"), valueOf(env, "LANG"))
	if valueOf(env, "LC_ALL") != "" || chosen != "" && chosen != "C" && chosen != "POSIX" {
		return env
	}
	rest := slices.DeleteFunc(slices.Clone(env), func(kv string) bool { return strings.HasPrefix(kv, "LC_CTYPE=") })
	return append(rest, utf8Locale)
}

// valueOf gives a variable's value in an environment, empty if it is not set.
func valueOf(env []string, name string) string {
	for _, kv := range slices.Backward(env) {
		if v, ok := strings.CutPrefix(kv, name+"="); ok {
			return v
		}
	}
	return ""
}
