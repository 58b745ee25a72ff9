package saltstate

import "regexp"

// quotedSourcePatterns match the errors in which Salt quotes a part of an SLS file that may be a command line. The
// second group is that part. It extends to the end of the message if the text after it has been cut off.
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

// cycleNamePattern matches a state's name in Salt 3008's description of recursive requisites, which also has the ID.
var cycleNamePattern = regexp.MustCompile(`, 'NAME': ('(\\.|[^'\\])*('|$)|"(\\.|[^"\\])*("|$))`)

var firstWordPattern = regexp.MustCompile(`^[\w./-]*`)

// shortenQuotedSource finds the places where a one-line error from Salt quotes an SLS file, and cuts each quotation
// down to its first word. The quotation may be a command line.
func shortenQuotedSource(message string) string {
	for _, pattern := range quotedSourcePatterns {
		message = pattern.ReplaceAllStringFunc(message, func(match string) string {
			groups := pattern.FindStringSubmatch(match)
			return groups[1] + keepFirstWord(groups[2]) + groups[3]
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
