package saltschedule

import (
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

var (
	// bashSyntax matches common bash features that a POSIX shell parses without an error, but runs differently.
	bashSyntax = regexp.MustCompile(strings.Join([]string{
		`&>|\$'|\{\S*(,|\.\.)\S*\}|\s==\s|\[\^|\+=`, // operators, quotes and patterns
		`\$\{?(RANDOM|PIPESTATUS|BASH|HOSTNAME|HOSTTYPE|OSTYPE|E?UID|SECONDS|EPOCH|SHLVL)`,
		`\bpipefail\b|\bkill\s.*SIG|\becho\s.*\\`,
		`(^|[\s;&|(])(\[\[|\(\(|echo -[neE]*[eE])`,
		`(^|[\s;&|(])(source|shopt|declare|typeset|let|pushd|popd|mapfile|disown|read|trap|time|ulimit|printf)\s`,
	}, "|"))
	windowsTarget  = regexp.MustCompile(`(?i)(^|\(|\band |\bor )\s*[A-Z]@(os|os_family|kernel):win`)
	windowsCommand = regexp.MustCompile(`(?i)\b[a-z]:\\|\.(bat|ps1|exe)\b|^win_\w+\.`)
)

// mayNeedBash reports whether command might work differently in /bin/sh. A false positive is harmless, because the
// job then calls Salt's function.
func mayNeedBash(command string) bool {
	_, err := syntax.NewParser(syntax.Variant(syntax.LangPOSIX)).Parse(strings.NewReader(command), "")
	return err != nil || bashSyntax.MatchString(command)
}

// noteWindows adds a difference if the entry's targets or the job's command suggest Windows.
func (e *scheduleEntry) noteWindows(command string) {
	if slices.ContainsFunc(e.targets.expressions, windowsTarget.MatchString) || windowsCommand.MatchString(command) {
		e.addDifference("seems to be for Windows, which has no wrapper: " +
			"the job needs shell and a command there; see spctl help salt")
	}
}
