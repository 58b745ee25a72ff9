package term

import (
	"regexp"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

// WrapText breaks content into lines of at most width columns, each with a line break at its end. The first line starts
// with firstPrefix, and the others with prefix. A word that is too long for a line stays whole, so that paths and
// addresses can be copied.
func WrapText(content, firstPrefix, prefix string, width int) string {
	words := strings.Fields(content)
	if len(words) == 0 {
		return ""
	}
	for i := range words {
		words[i] += " "
	}
	words[0] = firstPrefix + words[0]
	return strings.TrimSuffix(fillLines(words, prefix, width), " ") + "\n"
}

// fillLines puts as many words on each line as fit. Each word includes the spaces after it.
func fillLines(words []string, indent string, width int) string {
	var b strings.Builder
	line := words[0]
	for _, word := range words[1:] {
		if Width(line+strings.TrimRight(word, " ")) > width {
			b.WriteString(strings.TrimRight(line, " ") + "\n")
			line = indent
		}
		line += word
	}
	return b.String() + line
}

// Width returns the number of columns that s takes on a terminal.
func Width(s string) int {
	if isPrintableASCII := !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' }); isPrintableASCII {
		return len(s)
	}
	return text.StringWidth(plain.StripEscapes(s))
}

// Messages arrive from the nodes as plain text, so the commands in them are found by the names of their programs.
const (
	programPattern  = `\(?(?:umask \d+; |SPCTL_\w+=\S+ )?(?:spctl|saltpeter|salt|salt-(?:key|run|call)|systemctl|chmod)`
	argumentPattern = `(?:(?:'[^']*'|\\.|[,;.)][^ ]|[^ ,;.)·—])+|\.)`
)

var (
	// commandClause matches a command at the start of a clause. It ends where the clause does.
	commandClause = regexp.MustCompile(`^ *` + programPattern + `(?: ` + argumentPattern + `)+\S* *`)
	// unbreakableText matches the next word, or the next few words if they belong together.
	unbreakableText = regexp.MustCompile(`^ *(?:` +
		programPattern + `(?:(?: -\S+)* ` + argumentPattern + `){1,3}` + // a command within a sentence,
		`(?: -\S+(?: ` + argumentPattern + `)?)*` + // and its options
		`|--[a-z-]+ \S|-o \S` + // an option and its value
		`|\d{4}-\d\d-\d\d \d[\d:]+(?: [A-Z]{3})?|\w+ ago` + // a time
		`|\([^()]{1,16}\)` + // a short aside
		`|\| +\^` + // the carets below a quoted line
		`|[^ ])[^ ]*(?: [·—])? *`)
	// brokenColor matches colored text that has a line break in it.
	brokenColor = regexp.MustCompile(`(\x1b\[[1-9]\d*m)[^\x1b\n]*\n[^\x1b]*`)
	// quotedSource matches the lines in which config.FormatDiagnostics quotes a file.
	quotedSource = regexp.MustCompile(`^ *\d+ \| `)
)

// WrapLine breaks a line between words, and begins each further line with indent. A command stays on one line however
// long it is, so that it can be copied. A width of 0 means that there is no terminal, and changes nothing.
func WrapLine(line, indent string, width int) string {
	if width == 0 || Width(line) <= width || strings.TrimSpace(line) == "" {
		return line
	}

	var words []string
	for startsClause := true; line != ""; {
		word := commandClause.FindString(line)
		if word == "" || !startsClause {
			word = unbreakableText.FindString(line)
		}
		words = append(words, word)
		line = line[len(word):]
		startsClause = strings.TrimRight(word, ":;? ") != strings.TrimRight(word, " ")
	}

	// SanitizeLine ends the color with each line, so the next line has to set it again.
	return brokenColor.ReplaceAllStringFunc(fillLines(words, indent, width), func(colored string) string {
		return strings.ReplaceAll(colored, "\n", "\n"+brokenColor.FindStringSubmatch(colored)[1])
	})
}

// WrapMessage applies WrapLine to each line of a message. Further lines are indented more than the first.
func WrapMessage(message string, width int) string {
	lines := strings.Split(message, "\n")
	for i, line := range lines {
		if !quotedSource.MatchString(line) {
			indent := strings.TrimSuffix(line, strings.TrimLeft(line, " "))
			lines[i] = WrapLine(line, indent+"  ", width)
		}
	}
	return strings.Join(lines, "\n")
}
