package config

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/suggest"
)

// Normally a job's command runs under sp_wrapper, a program on each machine that passes it to /bin/sh. A job for
// Windows machines selects another shell with the "shell" key. The wrapper supports only /bin/sh, so Salt then runs the
// command directly. The key "use_wrapper: false" turns the wrapper off too.

// shells lists the valid values of the key "shell".
var shells = []string{model.ShellCmd, model.ShellPowerShell, model.ShellPwsh}

// windowsAbsolutePathPattern matches paths such as C:\ops, C:/ops and \\server\share.
var windowsAbsolutePathPattern = regexp.MustCompile(`^(?:[A-Za-z]:[\\/]|\\\\[^\\])`)

// readShell reads a job's "shell" key, which selects a Windows shell such as cmd or powershell.
func (r jobReader) readShell() {
	f, ok := r.lookUpKey("shell")
	if !ok {
		return
	}
	if f.val.kind == kindString && slices.Contains(shells, f.val.text) {
		r.job.Shell = f.val.text
		return
	}

	// The Python Saltpeter ignored this key, so files written for it may have any value.
	hint := "allowed: " + strings.Join(shells, ", ") + "; for another shell, replace this key with a #! line"
	if suggestion := suggest.DidYouMean(f.val.text, shells); suggestion != "" {
		hint = suggestion + " " + hint
	}
	warning := r.warnIgnored(f, hint, "is ignored: it is only for Windows")
	if f.val.kind == kindString && path.Base(f.val.text) != "sh" {
		r.markMisread(warning)
	}
}

// readUseWrapper reads the "use_wrapper" key, and reports whether the job's command runs under sp_wrapper. That is the
// default, except for jobs that select a Windows shell.
func (r jobReader) readUseWrapper() bool {
	if r.job.Shell == "" {
		return r.readBool("use_wrapper", true)
	}
	if r.readBool("use_wrapper", false) {
		f, _ := r.lookUpKey("use_wrapper")
		r.reportError(f, "leave one of them out", "can't be combined with shell: the wrapper only runs /bin/sh")
	}
	return false
}

// wrapperDisabled reports whether the job runs its command without the wrapper (sp_wrapper). That is the case if the
// job sets use_wrapper: false or the "shell" key.
func (r jobReader) wrapperDisabled() bool {
	f, ok := r.mapping.field("use_wrapper")
	return r.job.Shell != "" || (ok && f.val.isFalse())
}

// keyThatDisabledWrapper names the key that makes the job run without sp_wrapper, for use in messages.
func (r jobReader) keyThatDisabledWrapper() string {
	if r.job.Shell != "" {
		return "shell"
	}
	return "use_wrapper: false"
}

// isAbsolutePath reports whether dir is absolute. A Windows path, such as C:\ops, counts only if the job selects a
// Windows shell with the "shell" key.
func (r jobReader) isAbsolutePath(dir string) bool {
	return strings.HasPrefix(dir, "/") || (r.job.Shell != "" && windowsAbsolutePathPattern.MatchString(dir))
}

// checkWindowsCommand rejects a multi-line command in a job that sets "shell: cmd". Depending on Salt's version, the
// lines would be joined into one command, or only the first would run.
func (r jobReader) checkWindowsCommand(f yamlField) {
	if r.job.Shell == model.ShellCmd && strings.Contains(strings.TrimSpace(r.job.Command), "\n") {
		r.reportError(f, "join them with &&, or call a batch file", "has several lines, but cmd accepts only one")
	}
}
