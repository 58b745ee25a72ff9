package saltstate

import "regexp"

// Some of Salt's errors quote the SLS file in which a state is defined. The quotation may be a command line with a
// password, so this file shortens it to its first word:
//
//	before: ... in state [dump -pSECRET] in SLS [db]
//	after:  ... in state [dump…] in SLS [db]

// quotedSourcePatterns match Salt errors that quote a state file (SLS), and so could reveal a command line. Each
// pattern has three groups: the text before the quotation, the quotation, and the text after it. The third group may be
// empty, as in a truncated message.
var quotedSourcePatterns = []*regexp.Regexp{
	// Unknown requisites (dependencies on other states). Salt 3008 quotes the state's name, which may be a command.
	regexp.MustCompile(`(\] in state \[)(.*?)(\] in SLS \[|$)`),
	// If an argument such as "unless" is indented too far, Salt takes it for a requisite and quotes its value.
	regexp.MustCompile(`((?:for requisite \[\w+: \(|requisites were not found:.*? )(?:cmd|cron|name|unless|onlyif): )` +
		`(.*?)(\)\] in state \[|$)`),
	// Malformed requisites and includes.
	regexp.MustCompile(`(Requisite declaration )(.*?)( in state | in SLS |$)`),
	regexp.MustCompile(`(Illegal requisite ")(.*?)(", please check|" in SLS |$)`),
	regexp.MustCompile(`(found in include of ')(.*?)(' within SLS |$)`),
	// If an argument lacks its colon, Salt takes it for a function and quotes it.
	regexp.MustCompile(`(The function ")(.*)(" in state ")`),
	regexp.MustCompile(`(Too many functions declared .*? one of the following: (?:[\w.]+, )*)(.*)()`), // to the end
	// YAML and JSON errors.
	regexp.MustCompile(`(found unacceptable key )(.*?)( in "<|$)`),
	regexp.MustCompile(`(a constructor for the tag ')(.*?)(' in "<|$)`),
	regexp.MustCompile(`(Unable to load (?:json|yaml) from )(.*?)(; line \d+$|$)`),
}

// cycleNamePattern matches the 'NAME' field in Salt 3008's error about a dependency cycle. The field may hold a command
// line, so it is removed. The error still identifies each state by its ID.
var cycleNamePattern = regexp.MustCompile(`, 'NAME': ('(\\.|[^'\\])*('|$)|"(\\.|[^"\\])*("|$))`)

var firstWordPattern = regexp.MustCompile(`^[\w./-]*`)

// redactQuotedSource takes a one-line Salt error, and shortens each quotation from a state file (SLS) to its first
// word. The rest of the quotation is hidden because it may contain a command line.
func redactQuotedSource(message string) string {
	for _, pattern := range quotedSourcePatterns {
		message = pattern.ReplaceAllStringFunc(message, func(match string) string {
			groups := pattern.FindStringSubmatch(match)
			before, quotation, after := groups[1], groups[2], groups[3]
			return before + redactAfterFirstWord(quotation) + after
		})
	}
	return cycleNamePattern.ReplaceAllString(message, "")
}

// redactAfterFirstWord replaces everything after the first word of text with an ellipsis. For a quotation from an SLS
// file, this hides a command's arguments and the values of its variables, but leaves enough to find the place in the
// file.
func redactAfterFirstWord(text string) string {
	if word := firstWordPattern.FindString(text); word != text {
		return word + "…"
	}
	return text
}
