package script

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// wellKnownVariables lists common environment variables. After a $, these names are almost certainly a variable
// reference rather than part of a password.
var wellKnownVariables = strings.Fields(
	`HOME PATH USER LOGNAME SHELL PWD HOSTNAME TMPDIR LANG LD_LIBRARY_PATH PYTHONPATH MANPATH JAVA_HOME`)

const commonCommandExpr = `(?:date|hostname|uname|id|whoami|pwd|nproc|cat|` +
	`dirname|basename|realpath|mktemp|which|getconf)\b`

var (
	variablePattern       = regexp.MustCompile(`\$(?:(\w+)|\{(\w+)[^}]*\})`)
	variableInPathPattern = regexp.MustCompile(`(?:^|:)(?:\$[A-Za-z_]\w*|\$\{\w+\})/`)
	homeDirPattern        = regexp.MustCompile(`(?:^|:)(~|%h)(?:/|:|$)`)
	commandSubstPattern   = regexp.MustCompile(
		"^\\$\\([^()]+\\)$|^`[^`]+`$|\\$\\(" + commonCommandExpr + "[^()]*\\)|`" + commonCommandExpr + "[^`]*`")
	// pathListPattern matches a list of directories, as in PATH. Such a value is safe to show.
	pathListPattern = regexp.MustCompile(
		`^(?:(?:~|%h|\$\{?(?:HOME|PATH|USER|LOGNAME|PWD|TMPDIR)\}?)?(?:/[\w.+-]+)*/?(?::|$))+$`)
)

// FindUnexpandedShellSyntax looks for shell syntax, such as $HOME or ~, in an environment variable's value. The value
// is passed on literally, so shell syntax is probably a mistake. Only clear cases are reported, because a password may
// also contain a $. isDefined reports whether the job defines a variable.
//
// The result found describes the syntax. The result fix is an export statement to put before the job's command, where a
// shell will expand it. Both are empty if the value looks fine.
func FindUnexpandedShellSyntax(name, value string, isDefined func(name string) bool) (found, fix string) {
	for _, m := range variablePattern.FindAllStringSubmatch(value, -1) {
		referenced := cmp.Or(m[1], m[2])
		if found == "" && isKnownVariable(referenced, isDefined) {
			found = "$" + referenced
		}
	}
	if m := homeDirPattern.FindStringSubmatch(value); found == "" && m != nil {
		found = m[1]
	}
	if found == "" {
		switch {
		case variableInPathPattern.MatchString(value) && !IsSecretName(name):
			found = "a variable"
		case commandSubstPattern.MatchString(value):
			found = "a command"
		default:
			return "", ""
		}
	}
	shown := "…"
	if pathListPattern.MatchString(value) {
		shown = homeDirPattern.ReplaceAllStringFunc(value, func(m string) string {
			return strings.NewReplacer("~", "$HOME", "%h", "$HOME").Replace(m)
		})
	}
	return found, "export " + name + `="` + shown + `"; …`
}

// isKnownVariable reports whether the named environment variable is defined by the job, has Saltpeter's SP_ prefix, or
// is listed in wellKnownVariables.
func isKnownVariable(name string, isDefined func(name string) bool) bool {
	return isDefined(name) || strings.HasPrefix(name, "SP_") || slices.Contains(wellKnownVariables, name)
}
