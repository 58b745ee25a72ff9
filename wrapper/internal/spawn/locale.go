package spawn

import (
	"cmp"
	"os"
	"slices"
	"strings"
)

// utf8Locale is the environment entry that commands get if their environment selects no character encoding.
const utf8Locale = "LC_CTYPE=C.UTF-8"

// withUTF8Locale returns env with LC_CTYPE=C.UTF-8, so that commands can handle non-ASCII text. It returns env
// unchanged if env already selects a locale, or if C.UTF-8 is not installed.
func withUTF8Locale(env []string) []string {
	// Commands would print warnings about a locale that is not installed.
	if _, err := os.Stat("/usr/lib/locale/C.utf8"); err != nil {
		return env
	}

	// Replace only the default locale. The older Python wrapper did the same implicitly: Salt sets LC_CTYPE=C, and
	// Python turns that into C.UTF-8 (PEP 538).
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

// overridesJobLocale reports whether an inherited variable would take precedence over the locale in a job's env. Salt
// sets LANGUAGE and all categories, such as LC_TIME, to C for the wrapper.
func overridesJobLocale(name string, jobEnv map[string]string) bool {
	setsAllCategories := jobEnv["LANG"] != "" || jobEnv["LC_ALL"] != ""
	if name == "LANGUAGE" {
		return setsAllCategories || jobEnv["LC_MESSAGES"] != ""
	}
	return setsAllCategories && strings.HasPrefix(name, "LC_")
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
