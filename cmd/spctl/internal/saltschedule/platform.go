package saltschedule

import (
	"regexp"
	"slices"
)

// osTerm is a regular expression for the part of a Salt target that selects an operating system, such as "G@os:" in
// "G@os:Windows". It doesn't match after "not".
const osTerm = `(?i)(^|\(|\band |\bor )\s*[A-Z]@(os|os_family|osfinger|osfullname|kernel):`

// These patterns recognize the targets and commands that are typical of Windows, or of a Unix other than Linux.
var (
	windowsTarget  = regexp.MustCompile(osTerm + `(\S*\W)?(win|microsoft)`)
	windowsCommand = regexp.MustCompile(`(?i)\b[a-z]:\\|\.(bat|ps1|exe)\b|^(win_\w+|chocolatey)\.|` +
		`(^cmd\.|\bshell=)powershell`)
	unixTarget  = regexp.MustCompile(osTerm + `(\S*bsd|(\S*\W)?(mac|darwin|aix|solaris|sunos|smartos|omnios))`)
	unixCommand = regexp.MustCompile(`^(mac_|(free|open|net)bsd|aix_|solaris|smartos_)\w*\.|\blaunchctl\s`)
)

// warnIfNotLinux adds a warning if the entry's targets or the job's command suggest an operating system other than
// Linux.
func (e *scheduleEntry) warnIfNotLinux(command string) {
	if slices.ContainsFunc(e.targets.expressions, windowsTarget.MatchString) || windowsCommand.MatchString(command) {
		e.addDifference("seems to be for Windows, which has no wrapper: " +
			"the job needs shell and a command there, and no splay; see spctl help salt")
	}
	if slices.ContainsFunc(e.targets.expressions, unixTarget.MatchString) || unixCommand.MatchString(command) {
		e.addDifference("seems to be for a Unix other than Linux, which has no wrapper: " +
			"the job needs use_wrapper: false and a command there, and no splay; see spctl help salt")
	}
}
