package saltstate

import "regexp"

// quotedSourcePatterns match Salt errors that quote an SLS file and so could reveal a command line. Capture group 2 is
// the quotation. In a truncated message, the group may extend to the end.
var quotedSourcePatterns = []*regexp.Regexp{
	// Unknown requisites. Salt 3008 identifies the state by its name. An argument that is indented too far becomes a
	// requisite.
	regexp.MustCompile(`(\] in state \[)(.*?)(\] in SLS \[|$)`),
	regexp.MustCompile(`((?:for requisite \[\w+: \(|requisites were not found:.*? )(?:cmd|cron|name|unless|onlyif): )` +
		`(.*?)(\)\] in state \[|$)`),
	// Malformed requisites and includes.
	regexp.MustCompile(`(Requisite declaration )(.*?)( in state | in SLS |$)`),
	regexp.MustCompile(`(Illegal requisite ")(.*?)(", please check|" in SLS |$)`),
	regexp.MustCompile(`(found in include of ')(.*?)(' within SLS |$)`),
	// An argument without its colon is read as a function.
	regexp.MustCompile(`(The function ")(.*)(" in state ")`),
	regexp.MustCompile(`(Too many functions declared .*? one of the following: (?:[\w.]+, )*)(.*)()`),
	// YAML and JSON errors.
	regexp.MustCompile(`(found unacceptable key )(.*?)( in "<|$)`),
	regexp.MustCompile(`(a constructor for the tag ')(.*?)(' in "<|$)`),
	regexp.MustCompile(`(Unable to load (?:json|yaml) from )(.*?)(; line \d+$|$)`),
}

// cycleNamePattern matches the 'NAME' field in Salt 3008's error about a dependency cycle. The field can be removed,
// because the error also gives each state's ID.
var cycleNamePattern = regexp.MustCompile(`, 'NAME': ('(\\.|[^'\\])*('|$)|"(\\.|[^"\\])*("|$))`)

var firstWordPattern = regexp.MustCompile(`^[\w./-]*`)

// shortenQuotedSource hides SLS source code in a one-line error from Salt, because the code may be a command line. It
// keeps only the first word of each quotation.
func shortenQuotedSource(message string) string {
	for _, pattern := range quotedSourcePatterns {
		message = pattern.ReplaceAllStringFunc(message, func(match string) string {
			groups := pattern.FindStringSubmatch(match)
			before, quotation, after := groups[1], groups[2], groups[3]
			return before + keepFirstWord(quotation) + after
		})
	}
	return cycleNamePattern.ReplaceAllString(message, "")
}

// keepFirstWord replaces everything after the first word of text with an ellipsis. For a quotation from an SLS file,
// this hides a command's arguments and the values of its variables, but leaves enough to find the place in the file.
func keepFirstWord(text string) string {
	if word := firstWordPattern.FindString(text); word != text {
		return word + "…"
	}
	return text
}
