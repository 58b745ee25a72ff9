package saltstate

import (
	"bytes"
	"regexp"
	"strings"
)

// The standard error of salt-call mixes log records, Python tracebacks and plain messages. A log record starts with its
// level, and may continue over many lines:
//
//	[ERROR   ] Rendering SLS 'base:db' failed: while parsing a block mapping
//	  in "<unicode string>", line 4, column 3
//
// Some of that text may hold secrets, so only the lines that are recognized as error messages are kept.

const (
	// maxStderrLines is the maximum number of error messages that are kept from salt-call's standard error. The
	// messages are shown if Salt gives no result.
	maxStderrLines = 10
	// maxStderrLineBytes is the length at which a line of salt-call's standard error is truncated.
	maxStderrLineBytes = 4 << 10
)

var (
	// colorPattern matches the terminal escape sequences that set colors.
	colorPattern = regexp.MustCompile(`\x1b\[[0-9;]*m`)

	// logRecordPattern matches the first line of a log record in Salt's default format.
	logRecordPattern = regexp.MustCompile(`^\[([A-Z][A-Z ]{7})\] (.*)`)

	// otherLogPattern matches Salt log lines in a custom format (Salt's log_fmt_console setting).
	otherLogPattern = regexp.MustCompile(`\b(CRITICAL|ERROR|WARNING|INFO|PROFILE|DEBUG|TRACE|GARBAGE)\b|` +
		`^(\{|---|(stdout|stderr|output): )|File changed:|Made the following changes:|Command ['"]`)

	// sentencePattern matches a message that begins with a capitalized word. It helps to tell Salt's error messages
	// from logged data, such as command output, which rarely begins that way.
	sentencePattern = regexp.MustCompile(`^[A-Z][A-Za-z]*:? `)

	// stateDetailPattern matches log messages that reveal a Salt state's changes or command, such as "File changed:".
	stateDetailPattern = regexp.MustCompile(`^(File changed:|Made the following changes:)|[Cc]ommand:? ['"\[]`)

	// exitMessagePattern matches salt-call's fatal errors, such as "Passed invalid arguments". They are printed as
	// plain text, not as log records.
	exitMessagePattern = regexp.MustCompile(`^(Passed invalid arguments|Error running '|Command required for '|` +
		`'[\w.]+' is not available|Unable to sign_in to master|Attempt to authenticate |No master could be reached|` +
		`Minion failed to authenticate |(Pillar|Message) timed out|Cannot write to process directory)`)

	// exceptionPattern matches the line that ends a Python traceback, such as "KeyError: 'name'".
	exceptionPattern = regexp.MustCompile(`^[A-Za-z_][\w.]*(: |$)`)

	// yamlDetailPattern matches the lines of a YAML error that give its position or the missing token.
	yamlDetailPattern = regexp.MustCompile(
		`^  in "[^"]*", (line \d+, column \d+):?$|^((?:did|could) not find expected .{1,30})$`)

	// pythonDataPattern matches the start of a Python dictionary or list, and the rest of the line.
	pythonDataPattern = regexp.MustCompile(`[{\[]\(?b?['"][\w/].*`)
)

// StderrErrorExtractor is a writer that extracts error messages from the standard error of salt-call. It drops the
// diffs, source code and commands that Salt also logs there.
//
// It must receive the output from its beginning, because it can't recognize the middle of a log record. Secrets must
// already be masked, because it shortens lines.
type StderrErrorExtractor struct {
	line     []byte // the unfinished line
	messages []string

	// ignorePlainLines is set after the first log record, traceback or exit message. From then on, an unrecognized line
	// may be the continuation of one of those, and not a message of its own.
	ignorePlainLines bool
	inKeptRecord     bool // the current log record's first line was kept, and is the last element of messages
	inTraceback      bool // a stack frame has been read, and its exception has not
}

// Write implements io.Writer. It never fails.
func (f *StderrErrorExtractor) Write(p []byte) (int, error) {
	for part := range bytes.Lines(p) {
		room := maxStderrLineBytes - len(f.line)
		f.line = append(f.line, part[:min(len(part), room)]...)
		if part[len(part)-1] == '\n' {
			f.endLine()
		}
	}
	return len(p), nil
}

// Messages returns the most recent error messages, oldest first. Call it after the last write.
func (f *StderrErrorExtractor) Messages() []string {
	f.endLine()
	return f.messages
}

// endLine processes the line in f.line, and keeps it if it is an error message.
func (f *StderrErrorExtractor) endLine() {
	line := strings.TrimRight(string(f.line), "\r\n")
	f.line = f.line[:0]
	if strings.Contains(line, "\x1b") {
		line = colorPattern.ReplaceAllString(line, "")
	}

	if record := logRecordPattern.FindStringSubmatch(line); record != nil {
		level, message := strings.TrimSpace(record[1]), record[2]
		f.beginLogRecord(level, message)
		return
	}

	switch {
	case strings.HasPrefix(line, `  File "`):
		// A stack frame of a Python traceback.
		f.ignorePlainLines = true
		f.inKeptRecord = false
		f.inTraceback = true
	case f.inKeptRecord && yamlDetailPattern.MatchString(line):
		// A detail of a YAML error, such as its line and column. Append it to the record's message.
		last := &f.messages[len(f.messages)-1]
		detail := yamlDetailPattern.ReplaceAllString(line, ", $1$2") // only one of the two groups has matched
		*last = condenseMessage(*last + detail)
	case line == "", line[0] == ' ', line[0] == '\t', strings.HasPrefix(line, "Traceback ("):
		// A blank line, indented text such as source code, or the heading of a traceback.
		return
	case f.inTraceback:
		// The first line without indentation ends a traceback, and names the exception.
		f.inTraceback = false
		if exceptionPattern.MatchString(line) {
			f.recordErrorMessage(line)
		}
	case exitMessagePattern.MatchString(line):
		// A known message that salt-call prints just before it exits.
		f.ignorePlainLines = true
		f.inKeptRecord = false
		f.recordErrorMessage(line)
	case f.ignorePlainLines || otherLogPattern.MatchString(line):
		// The rest of a log record, or a record in a custom format.
		f.ignorePlainLines = true
		f.inKeptRecord = false
	default:
		// A plain message before the first log record.
		f.recordErrorMessage(line)
	}
}

// beginLogRecord processes the first line of a log record. It keeps the line if it is an error that looks like a
// sentence, and not like data.
func (f *StderrErrorExtractor) beginLogRecord(level, message string) {
	isError := level == "ERROR" || level == "CRITICAL"
	f.ignorePlainLines = true
	f.inTraceback = false
	f.inKeptRecord = isError && sentencePattern.MatchString(message) && !stateDetailPattern.MatchString(message)
	if f.inKeptRecord {
		f.recordErrorMessage(message)
	}
}

func (f *StderrErrorExtractor) recordErrorMessage(line string) {
	message := condenseMessage(pythonDataPattern.ReplaceAllString(line, "…"))
	if message == "" {
		return
	}
	f.messages = append(f.messages, message)
	if len(f.messages) > maxStderrLines {
		f.messages = f.messages[1:]
	}
}
