package spawn

import (
	"bytes"
	"cmp"
	"context"
	"os"
	"os/exec"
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

// withoutOverridingLocale returns the inherited environment without the variables that would override a job's locale.
// If the machine lacks that locale, they stay, because programs would otherwise fall back to ASCII.
func withoutOverridingLocale(
	ctx context.Context, inherited []string, jobEnv map[string]string,
) (env []string, warning string) {
	var settings []string
	for name, value := range jobEnv {
		if name == "LANG" || name == "LOCPATH" || strings.HasPrefix(name, "LC_") {
			settings = append(settings, name+"="+value)
		}
	}
	if len(settings) == 0 {
		return inherited, ""
	}

	env = slices.DeleteFunc(slices.Clone(inherited), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return overridesJobLocale(name, jobEnv)
	})
	// Only the C library knows where its locales are. One without this program, such as musl, accepts any name.
	probe := exec.CommandContext(ctx, "locale", "charmap")
	probe.Env = slices.Concat(env, []string{"LANG=C"}, settings)
	if out, _ := probe.CombinedOutput(); !bytes.Contains(out, []byte("LC_ALL")) { // as in "Cannot set LC_ALL"
		return env, ""
	}
	slices.Sort(settings)
	return inherited, "the job's locale is not installed on this machine: " + strings.Join(settings, " ")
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
