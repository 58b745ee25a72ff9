package spawn

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/testenv"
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

func TestJobLocaleOverridesInheritedLocale(t *testing.T) {
	for _, tt := range []struct {
		name string
		env  map[string]string
		want string
	}{
		{"no locale", nil, "LANGUAGE=C LC_CTYPE=C LC_TIME=C"},
		{"LANG", map[string]string{"LANG": "POSIX"}, "LANG=POSIX"},
		{"LANG and a category", map[string]string{"LANG": "C", "LC_TIME": "POSIX"}, "LANG=C LC_TIME=POSIX"},
		{"LC_ALL", map[string]string{"LC_ALL": "POSIX"}, "LC_ALL=POSIX"},
		{"LC_MESSAGES", map[string]string{"LC_MESSAGES": "POSIX"}, "LC_CTYPE=C LC_MESSAGES=POSIX LC_TIME=C"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			executor := newTestExecutor()
			executor.Env = []string{"LANGUAGE=C", "LC_CTYPE=C", "LC_TIME=C"}
			spec := newSpec("env | grep -E '^(LANG|LC_)' | sort | xargs")
			spec.Env = tt.env

			if got := strings.TrimSpace(mustRun(t, executor, spec)); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func TestMissingLocaleKeepsInheritedLocale(t *testing.T) {
	testenv.RequireProgram(t, "localedef") // only glibc can lack a locale
	for _, tt := range []struct {
		name string
		env  map[string]string
	}{
		{"LANG", map[string]string{"LANG": "xx_XX.UTF-8"}},
		{"LANG and a category", map[string]string{"LANG": "POSIX", "LC_TIME": "xx_XX.UTF-8"}},
		{"LC_ALL", map[string]string{"LC_ALL": "xx_XX.UTF-8"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inherited := []string{"LC_TIME=C", utf8Locale}

			env, warning := withoutOverridingLocale(t.Context(), inherited, tt.env)

			if !slices.Equal(env, inherited) || !strings.Contains(warning, "xx_XX.UTF-8") {
				t.Errorf("got %q and the warning %q, want %q and the locale's name", env, warning, inherited)
			}
		})
	}
}
