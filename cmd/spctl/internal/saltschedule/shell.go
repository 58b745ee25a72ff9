package saltschedule

import (
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

var (
	// bashSyntax matches common bash features that a POSIX shell parses without an error, but runs differently.
	bashSyntax = regexp.MustCompile(`&>|\$'|\{\S*(,|\.\.)\S*\}|\$\{?(RANDOM|PIPESTATUS|BASH)|\bpipefail\b|` +
		`(^|[\s;&|(])(\[\[|\(\(|echo -e|(source|shopt|declare|let|pushd)\s)`)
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
