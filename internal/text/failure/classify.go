package failure

import (
	"regexp"
	"strings"

	"github.com/syscollective/saltpeter/internal/sys/cache"
)

// This file rates lines of a failed command's output, to find the line that best explains the failure. Each line is
// normalized first (lower case, simplified numbers), and then matched against patterns for typical output.

// lineKind classifies a line of output by how well it explains a failure. A higher value means a better explanation.
type lineKind uint8

const (
	// kindLeadingFrame is a line of a stack trace that comes before its error, as in Python.
	kindLeadingFrame lineKind = iota
	// kindFrame is a line of a stack trace that follows its error, or a line without words.
	kindFrame
	// kindClosing is a line that a program prints at its end, whatever happened, such as "cleaning up".
	kindClosing
	// kindOther is an ordinary line of output, which doesn't look like an error.
	kindOther
	// kindSummary is a line that says that something failed, but not why, such as "backup failed".
	kindSummary
	// kindError is an error message that says what went wrong.
	kindError
	// kindReason is an error message with a well-known reason, such as "permission denied".
	kindReason
)

// anyOf compiles a pattern that matches any of the alternatives.
func anyOf(alternatives ...string) *regexp.Regexp {
	return regexp.MustCompile(strings.Join(alternatives, "|"))
}

// The following patterns expect a line in lower case that normalizeNumbers has converted.
var (
	// logPrefixPattern matches a timestamp at the start of a line, optionally followed by syslog's host and program
	// name. After the conversion, these look like "1-1-1 1:1:1 " and "jan 1 1:1:1 host cron[1]: ".
	logPrefixPattern = regexp.MustCompile(`^\[?(\w{3} +|\d[-/]\d[-/])\d[ t]\d:\d:\d\S* +(\S+ \S+\[\d\]: )?`)

	// leadingFramePattern matches the lines of a Python traceback.
	leadingFramePattern = anyOf(
		`^file ".*", line \d+`, `^traceback \(most recent`, `^(during handling of the above|the above exception was)`,
	)

	// framePattern matches the lines of stack traces in several other programming languages.
	framePattern = anyOf(
		// Java and JavaScript, as in "at app.main(app.java:1)" or "at new job (job.js:1:1)".
		`^at \S+( \(.*\)|\(.*\)( ~?\[.*\])?|:\d+)?( \{)?$`, `^at .* \(.*:\d+\)( \{)?$`,
		`^\.\.\. \d+ (more|common frames)`, `^suppressed: `,
		// Go, as in "main.(*job).run(...)" or "/src/job.go:1".
		`^goroutine \d+ .*:$`, `^created by `, `^[\w./()*\[\]-]+\(.*\)$`, `^\S+\.(go|s):\d+( |$)`,
		// Ruby and PHP.
		`^from \S+:\d+:in `, `^\S+:\d+:in \S.*'$`, `^#\d+ `, `^stack trace:$`, `^thrown in `,
		// The fields of a JavaScript error, and lines with only punctuation.
		`^(errno|code|syscall|path|address|port): \S+$`, `^\W*$`,
	)

	// closingPattern matches lines that programs print at their end, such as "done" or "exit status 1".
	closingPattern = anyOf(
		// A closing word, after an optional timestamp.
		`^\W*([\d\s:.,tz+-]+\W*)?(done|finished|exiting|bye|clean(ing|ed)? ?up( \w+)?)\W*$`,
		`^exit(ing|ed)?( with)?( status| code)?:? \d+\W*$`,
		// Advice, as in "see the log".
		`^(see|run|try|for more) `,
		// Lines from "set -x", time, Node.js, ssh and make.
		`^\++ `, `^(real|user|sys)\s+\d`, `^node\.js v\d`,
		`^connection to \S+ closed`, `^make\S*: leaving directory`,
	)

	// harmlessPattern matches warnings, hints and similar lines. They are harmless even if they mention an error.
	harmlessPattern = anyOf(
		// A log level, after an optional timestamp or program name. "w: " is a warning from apt.
		`^(\W*[\d\s:.,/tz+-]*\W*|\S+: )(warn(ing)?|info|debug|notice|note|hint)\b`, `^w: `,
		// Lines such as "level=info" or "userwarning: ...".
		`level\W{1,4}(warn(ing)?|info|debug)\b`, `\(ignored\)$`, `^\w+warning: `,
		`(command|query) was: `,
	)

	// cleanupErrorPattern matches errors from programs such as rm, umount and mail. Scripts often run these programs on
	// exit, so their errors are rarely the cause of a failure.
	cleanupErrorPattern = regexp.MustCompile(`^(rm|rmdir|umount|kill): |(^|: )(mailx?|sendmail|logger): `)

	// harmlessWordsPattern matches harmless uses of words like "error", as in "0 errors" or "error.log".
	harmlessWordsPattern = anyOf(
		`\b(0|no|without) (errors?|fail(ed|ures?))\b`, `\b(errors?|fail(ed|ures?)|unreachable) ?[:=] ?0\b`,
		`[/_.-]errors?\b`, `\berrors?[._/-]\w+`,
	)

	// errorPattern matches words that say that something failed, such as "fatal".
	errorPattern = anyOf(
		`(error|exception)\b|\berrors\b|\b(fatal|panic|critical|emerg|err|abort(ed|ing)?|fail(s|ed|ure)?)\b`, `^e: `,
	)

	// defectPattern matches words that say what is wrong, such as "cannot" or "missing".
	defectPattern = anyOf(
		`\b(cannot|can't|could not|couldn't|unable to|invalid|unknown|missing|unexpected|mismatch|refus(ed|ing))\b`,
		`^curl: \(\d+\)`, `^caused by: `,
	)

	// reasonPattern matches well-known reasons for a failure, such as "permission denied".
	reasonPattern = anyOf(
		`no (such (file|host|device)|space left|route to host)|(permission|access) denied|not (found|permitted)`,
		`connection (refused|reset)|timed out|(is|network) unreachable|resolve host|name resolution|read-only file`,
		`out of memory|allocate memory|(disk|is) full|quota exceeded|input/output error|too many open|does not exist`,
		`authentication failed|unauthorized|forbidden|expired|segmentation fault|unbound variable|held by process`,
	)

	// summaryPattern matches errors that report a failure without its cause, such as "exited with code 1" or
	// "aborting due to previous errors".
	summaryPattern = anyOf(
		// Lines that end with the failure, as in "backup failed" or "aborted after 1 attempts".
		`(fail(ed|ure)|abort(ed|ing)?|errors?( occurred)?)( (at|on) line \d+| in [\d.]+ ?\w*| after \d+ \w+)?\W*$`,
		// Exit codes, as in "returned a non-zero exit status".
		`(exit(ed|ing)?|returned|failed)( with)?( an?)?( non-zero| error| failure| exit)* (status|code|value)\b`,
		// References to other errors, and the last words of tools such as apt, make, rsync and npm.
		`previous errors|see above|errors were encountered|some index files|unable to fetch some|\bretrying\b`,
		`^make\S*: \*\*\* \[`, `^rsync error: `, `^failed \((failures|errors)=`, `complete log of this run`,
		// Counts, as in "1 tests failed" or "errors: 1".
		`^(\w+: )?\W*\d+ (\w+ )?(errors?|fail\w+)\b`, `\b(errors?|failed) ?[:=] ?\d+\W*$`, `\bfailed=\d`,
		// Messages in which a script says what it does after an error.
		`(fail(ed|ure)|errors?|occurred)\W+(clean(ing)? ?up|rolling back|reverting|exiting|giving up)\b[\w ]*\W*$`,
		`\b(finished|completed|ended|done|terminat(ed|ing)) with (\d+ )?(errors?|fail)`,
		`\b(sending|sent) (\w+ ){0,2}(notification|alert|e?-?mail|report)\b[^:]*$`,
	)

	// exceptionPattern matches errors that give only a name or code as the reason, such as "MemoryError" or
	// "curl: (7)".
	exceptionPattern = regexp.MustCompile(`\w(error|exception)$|returned error: \d|^curl: \(\d+\)`)
)

// These patterns look at the form of a line, and expect it as it was printed.
var (
	// detailPattern matches an error that is followed by details: after a colon or a bracket, or after its log level.
	detailPattern = regexp.MustCompile(`(?i:err|exception|fatal|panic|crit|emerg|abort|fail).*([:\]]\W*\w|:$)|^E: |` +
		`\b(ERR|ERROR|FATAL|CRITICAL|SEVERE)\b\W+\w`)

	// fileErrorPattern matches the form in which programs report a failed system call in any language: a path, a colon,
	// and a few words.
	fileErrorPattern = regexp.MustCompile(`/\w.*: \pL[\pL'-]*([ ,]+[\pL'/-]+)+( \(\d+\))?$`)
)

// maxCachedKinds limits the number of lines whose classification is cached.
const maxCachedKinds = 10_000

// kindCache remembers the classification of each normalized line. Matching the patterns is slow, and the machines of a
// run print nearly the same lines.
var kindCache = cache.New[string, lineKind](maxCachedKinds)

// classify returns how well a line of output explains a failure. The caller must remove the line's indentation first.
func classify(line string) lineKind {
	line = normalizeNumbers(line)
	if kind, ok := kindCache.Get(line); ok {
		return kind
	}
	kind := classifyNormalizedLine(strings.ToLower(line))
	if kind == kindError && !defectPattern.MatchString(strings.ToLower(line)) && !detailPattern.MatchString(line) {
		kind = kindSummary // such as "Failed to run the export"
	}
	kindCache.Add(line, kind)
	return kind
}

// normalizeNumbers replaces each number with 1, except for a plain 0. For example, "Exit 137, 0 retries" becomes "Exit
// 1, 0 retries".
func normalizeNumbers(line string) string {
	normalized := make([]byte, 0, len(line))
	for i, c := range []byte(line) {
		switch {
		case !isDigit(c):
			normalized = append(normalized, c)
		case hasDigitAt(line, i-1):
			continue // the number was replaced at its first digit
		case c == '0' && !hasDigitAt(line, i+1):
			normalized = append(normalized, '0')
		default:
			normalized = append(normalized, '1')
		}
	}
	return string(normalized)
}

func hasDigitAt(line string, i int) bool { return i >= 0 && i < len(line) && isDigit(line[i]) }

// classifyNormalizedLine returns the kind of the first pattern that matches the line.
func classifyNormalizedLine(line string) lineKind {
	line = strings.TrimPrefix(line, logPrefixPattern.FindString(line))
	switch {
	case leadingFramePattern.MatchString(line):
		return kindLeadingFrame
	case framePattern.MatchString(line):
		return kindFrame
	case closingPattern.MatchString(line):
		return kindClosing
	case harmlessPattern.MatchString(line), cleanupErrorPattern.MatchString(line):
		return kindOther
	}

	if reasonPattern.MatchString(line) || exceptionPattern.MatchString(line) {
		if strings.Contains(line, "retrying") { // the program may have recovered from this error
			return kindSummary
		}
		return kindReason
	}

	withoutHarmlessWords := harmlessWordsPattern.ReplaceAllString(line, " ")
	switch {
	case summaryPattern.MatchString(withoutHarmlessWords):
		return kindSummary
	case errorPattern.MatchString(withoutHarmlessWords), defectPattern.MatchString(withoutHarmlessWords):
		return kindError
	}
	return kindOther
}

// isQuotedPythonSource reports whether the last of the given lines is source code that is quoted in a Python traceback.
func isQuotedPythonSource(lines []string) bool {
	// Python indents the source code by four spaces, below a line that names the file. Search upward for that line.
	const maxQuotedLines = 10
	last := len(lines) - 1
	for i := last; i > 0 && i > last-maxQuotedLines; i-- {
		line, lineAbove := lines[i], lines[i-1]
		if !strings.HasPrefix(line, "    ") {
			return false
		}
		if strings.HasPrefix(lineAbove, `  File "`) {
			return true
		}
	}
	return false
}

// trimProgressMeter removes the progress meter that curl leaves before its error.
func trimProgressMeter(line string) string {
	errorStart := strings.Index(line, "curl: (")
	if errorStart > 0 && strings.Contains(line[:errorStart], "--:--") {
		return line[errorStart:]
	}
	return line
}
