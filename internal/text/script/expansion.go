package script

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// wellKnownVariables lists common environment variables. A value that contains $HOME, for example, almost certainly
// refers to the variable and is not a password with a $ in it.
var wellKnownVariables = strings.Fields(
	`HOME PATH USER LOGNAME SHELL PWD HOSTNAME TMPDIR LANG LD_LIBRARY_PATH PYTHONPATH MANPATH JAVA_HOME`)

// commonCommandExpr matches the names of commands whose output is often assigned to a variable.
const commonCommandExpr = `(?:date|hostname|uname|id|whoami|pwd|nproc|cat|` +
	`dirname|basename|realpath|mktemp|which|getconf)\b`

var (
	// variablePattern matches $NAME and ${NAME…}. The name is in group 1 or group 2, respectively.
	variablePattern = regexp.MustCompile(`\$(?:(\w+)|\{(\w+)[^}]*\})`)
	// variableInPathPattern matches a path that starts with a variable, such as $APP/bin or /bin:${APP}/bin.
	variableInPathPattern = regexp.MustCompile(`(?:^|:)(?:\$[A-Za-z_]\w*|\$\{\w+\})/`)
	// homeDirPattern matches ~ or systemd's %h at the start of a path. Both stand for the home directory.
	homeDirPattern = regexp.MustCompile(`(?:^|:)(~|%h)(?:/|:|$)`)
	// commandSubstPattern matches a command substitution.
	commandSubstPattern = regexp.MustCompile(strings.Join([]string{
		`^\$\([^()]+\)$`,                        // the whole value is $(…)
		"^`[^`]+`$",                             // the whole value is `…`
		`\$\(` + commonCommandExpr + `[^()]*\)`, // the value contains, for example, $(date …)
		"`" + commonCommandExpr + "[^`]*`",      // the value contains, for example, `date …`
	}, "|"))
	// pathListPattern matches a colon-separated list of directories, such as ~/bin:/usr/bin:$PATH. Such a value is not
	// a password. Each entry is an optional prefix (~, %h or a variable) and any number of /name parts.
	pathListPattern = regexp.MustCompile(
		`^(?:(?:~|%h|\$\{?(?:HOME|PATH|USER|LOGNAME|PWD|TMPDIR)\}?)?(?:/[\w.+-]+)*/?(?::|$))+$`)
)

// FindUnexpandedShellSyntax looks for shell syntax, such as $HOME or ~, in an environment variable's value. Such syntax
// is probably a mistake, because no shell expands the value. isDefined reports whether the job defines a variable.
//
// It returns a description of the syntax, and a suggested fix: an export statement to put before the job's command.
// Both are empty if the value looks fine.
func FindUnexpandedShellSyntax(name, value string, isDefined func(name string) bool) (found, fix string) {
	found = describeShellSyntax(name, value, isDefined)
	if found == "" {
		return "", ""
	}

	return found, "export " + name + `="…"; …` // only admins may read the value
}

// IsMisreadInEnv reports whether a variable's value has shell syntax that is certainly meant to be expanded. A password
// may have any text, and a variable such as GIT_SSH_COMMAND is passed to a shell by the program that reads it.
func IsMisreadInEnv(name, value string, isDefined func(name string) bool) bool {
	mayBePassword := (IsSecretName(name) || MayContainSecret(value)) && !pathListPattern.MatchString(value)
	isCommand := strings.HasSuffix(name, "COMMAND") || strings.HasSuffix(name, "CMD") || name == "BASH_ENV"
	return !mayBePassword && !isCommand && describeShellSyntax(name, value, isDefined) != ""
}

// describeShellSyntax describes the shell syntax in a variable's value, or returns "" if it finds none. It reports only
// clear cases, because a password may also contain a $.
func describeShellSyntax(name, value string, isDefined func(name string) bool) string {
	for _, match := range variablePattern.FindAllStringSubmatch(value, -1) {
		referenced := cmp.Or(match[1], match[2]) // from $NAME or from ${NAME}
		if isKnownVariable(referenced, isDefined) {
			return "$" + referenced
		}
	}
	// In host:~/dir, the other host expands it.
	if match := homeDirPattern.FindStringSubmatch(value); match != nil && strings.ContainsAny(value[:1], "/.$~%") {
		return match[1]
	}

	// The remaining cases don't quote the value, which may be a secret.
	if variableInPathPattern.MatchString(value) && !IsSecretName(name) {
		return "a variable"
	}
	if commandSubstPattern.MatchString(value) {
		return "a command"
	}
	return ""
}

// isKnownVariable reports whether the named environment variable is defined by the job, has Saltpeter's SP_ prefix, or
// is listed in wellKnownVariables.
func isKnownVariable(name string, isDefined func(name string) bool) bool {
	return isDefined(name) || strings.HasPrefix(name, "SP_") || slices.Contains(wellKnownVariables, name)
}
