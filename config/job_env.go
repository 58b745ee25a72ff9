package config

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/text/script"
)

// readEnv reads a job's environment variables. Values are used exactly as written. They may be secrets, so messages
// name only the variable.
func (r jobReader) readEnv() {
	f, ok := r.lookUpKey("env")
	if !ok || f.val.isEmptyOrFalse() {
		return
	}
	if f.val.kind != kindMap {
		r.errorf(f.pos().redacted(), r.keyPath(f.name), "write env: {NAME: value}", "%s", notMappingMessage(f))
		return
	}

	r.job.Env = make(map[string]string, len(f.val.fields))
	for _, entry := range f.val.fields {
		r.readEnvVar(entry)
		_, jobHasKey := r.mapping.field(entry.name)
		isUsed := strings.Contains(r.job.Command, "$"+entry.name) || strings.Contains(r.job.Command, "${"+entry.name)
		if hasEffect(entry.name) && !slices.Contains(scheduleFields, entry.name) && !jobHasKey && !isUsed {
			r.markMisread(r.warnf(entry.key.pos().redacted(), r.keyPath("env."+entry.name),
				"for the job's key, indent it like env; for a variable, export it in the command",
				"only sets a variable, because it is under env"))
		}
	}

	// Warn about values such as $HOME/bin. A value may refer to any variable, so this needs all of them to be read.
	isDefined := func(name string) bool {
		_, ok := r.job.Env[name]
		return ok
	}
	for _, entry := range f.val.fields {
		found, fix := script.FindUnexpandedShellSyntax(entry.key.text, entry.val.text, isDefined)
		if found != "" && entry.val.kind == kindString {
			warning := r.warnPreexistingIssuef(entry.pos().redacted(), r.keyPath("env."+entry.key.text),
				"set it in the command: "+fix,
				"contains %s, which the command gets literally: nothing in env is expanded", found)
			if script.IsMisreadInEnv(entry.key.text, entry.val.text, isDefined) {
				r.markMisread(warning)
			}
		}
	}
}

// readEnvVar adds one variable to the job's environment, and reports any problem with its name or value.
func (r jobReader) readEnvVar(entry yamlField) {
	name := entry.key.text
	pos := entry.pos().redacted()
	path := r.keyPath("env." + name)

	text := entry.val.text // the value that the command gets
	var pythonText string  // the value that the Python Saltpeter passed, for a scalar
	isCollection := entry.val.isListOrMap()
	if isCollection {
		text = entry.val.pythonRepr()
	} else {
		pythonText, _ = entry.val.pythonStr()
	}

	hasNoValue := entry.val.kind == kindNull && entry.val.text == "" // as opposed to an explicit null or ~
	emptyReason := entry.explainEmptyValue()
	switch {
	case hasNoValue && strings.Contains(name, ":"):
		r.errorf(entry.key.pos().redacted(), r.keyPath("env"), "write NAME: value",
			"a variable has a colon in its name: is a space missing after it?")
	case name == "" || strings.ContainsAny(name, "=\x00"):
		r.errorf(entry.key.pos().redacted(), r.keyPath("env"), "write NAME: value",
			"a variable name can't be empty or contain =")
	case strings.ContainsRune(text, 0):
		r.errorf(pos, path, "leave it out", "contains a NUL character")
	case len(missingKeys(entry.val, "command", "function", "targets")) < 2:
		r.markMisread(r.warnf(entry.key.pos().redacted(), path, indentedJobHint, "is a job, but is indented under env"))
	case isCollection:
		r.markMisread(r.warnf(pos, path, "quote the whole value",
			"is %s: the command gets it formatted as the Python program did", entry.val.kind))
	case emptyReason != "":
		r.markMisread(r.warnf(pos, path, "quote the value", "%s: the command gets an empty string", emptyReason))
	case hasNoValue:
		r.noteLegacyDifferencef(pos, path, `write "" if you mean that`,
			"is empty: the command gets an empty string (the Python program passed the word None)")
	case pythonText != text:
		r.noteLegacyDifferencef(pos, path, "quote the value",
			"is %s to YAML: the command gets it as it is written (the Python program changed its form)", entry.val.kind)
	default:
		r.warnAboutEnvValue(entry, path)
	}
	r.job.Env[name] = text
}

// warnAboutEnvValue reports two likely surprises in the value of an environment variable:
//   - The Python Saltpeter would have corrupted the value, so the command now receives different text.
//   - The value has invisible characters or curly quotes around it.
func (r jobReader) warnAboutEnvValue(entry yamlField, path string) {
	if change := r.describeLegacyEscapingBug(entry.val.text); change != "" {
		r.noteLegacyDifferencef(entry.pos().redacted(), path, "", "is passed as it is written (%s)", change)
	}
	isASCIIFile := entry.val.src.asciiOnly
	if isASCIIFile || entry.val.quoted {
		return
	}
	if clean := trimUnicodeSpacesOrQuotes(entry.val.text); clean != entry.val.text {
		_, lookalike := findLookalikeChar(entry.val.text)
		r.markMisread(r.warnf(entry.pos().redacted(), path, "retype it",
			"there is %s around the value, and the command gets that too", lookalike.description))
	}
}

// explainEmptyValue explains why a value such as "COLOR: #fff" is empty: YAML reads the text after the key as a
// comment, an anchor or a tag. It returns "" for any other value.
func (f yamlField) explainEmptyValue() string {
	isEmpty := f.val.kind == kindNull && f.val.text == ""
	isOnKeyLine := f.val.src == f.key.src && f.val.line == f.key.line
	if !isEmpty || !isOnKeyLine {
		return ""
	}
	keyPos := f.key.pos()
	if !keyPos.verbatim {
		return ""
	}

	// Look at the source line after the key, its closing quote and the colon.
	line := f.key.src.line(f.key.line)
	keyEnd := keyPos.col - 1 + keyPos.length // col counts from 1
	rest := strings.TrimLeft(line[keyEnd:], `'": `)
	switch {
	case strings.HasPrefix(rest, "#"):
		return "the value begins with #, which starts a YAML comment"
	case strings.HasPrefix(rest, "&"):
		return "the value begins with &, which starts a YAML anchor"
	case strings.HasPrefix(rest, "!"):
		return "the value begins with !, which starts a YAML tag"
	}
	return ""
}
