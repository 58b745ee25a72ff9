package failure

import (
	"bytes"
	"regexp"
	"strings"
)

// This file splits a line of output into fixed text and values, so that similar lines can be grouped. On machine web1:
//
//	Line: web1: HTTP 503 from 10.0.0.1:443
//	Key:  <machine>: HTTP # from #
//
// Lines with the same Key are similar: they differ only in their values and white space.

// machinePlaceholder represents the name of the machine that printed a line.
const machinePlaceholder = "<machine>"

// ParsedLine is a line of output, split into its fixed text and its values. Values are numbers, IDs, addresses, times
// and the name of the machine that printed the line. A ParsedLine can be reused for one line after another.
type ParsedLine struct {
	Line string
	// Key is equal for lines that differ only in values and white space. It has "<machine>" for the machine's name, and
	// "#" for other values.
	Key    []byte
	values []valueSpan
}

// valueSpan is the position of a value in a line.
type valueSpan struct {
	start, end int
	isMachine  bool
}

// Parse splits a line of output into fixed text and values, and replaces the contents of m with the result. machine is
// the name of the machine that printed the line.
func (m *ParsedLine) Parse(line, machine string) {
	// The line may name the machine in full, or without its domain.
	host, _, _ := strings.Cut(machine, ".")
	if host == "" || isDigit(host[0]) { // the machine is named by an IP address
		host = machine
	}
	m.parse(line, func(start int) int {
		switch {
		case hasWordPrefix(line[start:], machine):
			return len(machine)
		case hasWordPrefix(line[start:], host):
			return len(host)
		}
		return 0
	})
}

// parse splits line into fixed text and variable values, and stores them in m. If the machine's name begins at
// line[start], nameLengthAt(start) must return the name's length. Otherwise it must return 0.
func (m *ParsedLine) parse(line string, nameLengthAt func(start int) int) {
	*m = ParsedLine{Line: line, Key: m.Key[:0], values: m.values[:0]}
	for i := 0; i < len(line); {
		c := line[i]
		nameLength := nameLengthAt(i)
		consumed := 1
		switch {
		case c <= ' ': // collapse white space and control characters into one space
			if len(m.Key) > 0 && m.Key[len(m.Key)-1] != ' ' {
				m.Key = append(m.Key, ' ')
			}
		case nameLength > 0:
			m.addMachineName(i, i+nameLength)
			consumed = nameLength
		case c == '#': // in the key, "#" must always stand for a value
			m.addValueSpan(i, i+1)
		case isAlnum(c):
			consumed = m.parseWordAt(i)
		default:
			m.Key = append(m.Key, c)
		}
		i += consumed
	}
	m.Key = bytes.TrimRight(m.Key, " ")
}

func (m *ParsedLine) addMachineName(start, end int) {
	m.Key = append(m.Key, machinePlaceholder...)
	m.values = append(m.values, valueSpan{start: start, end: end, isMachine: true})
}

// parseWordAt parses the word or address that begins at m.Line[start], and returns its length. Variable parts, such as
// addresses, numbers and IDs, are recorded as the line's values. The remaining text is appended to m.Key.
func (m *ParsedLine) parseWordAt(start int) (length int) {
	rest := m.Line[start:]
	length = leadingAddressLength(rest)
	if length > 0 {
		m.addValueSpan(start, start+length)
		return length
	}

	length = wordLength(rest)
	isTempSuffix := strings.HasSuffix(m.Line[:start], "/tmp.") // mktemp appends random characters to this prefix
	if looksLikeNumberOrID(rest[:length]) || startsWithDate(rest) || isTempSuffix {
		m.addValueSpan(start, start+length)
		return length
	}

	// In an ordinary word such as "disk2", only the digits are values.
	for i := start; i < start+length; i++ {
		if isDigit(m.Line[i]) {
			m.addValueSpan(i, i+1)
		} else {
			m.Key = append(m.Key, m.Line[i])
		}
	}
	return length
}

// addValueSpan records m.Line[start:end] as a value, such as a number, an ID or an address.
func (m *ParsedLine) addValueSpan(start, end int) {
	// Extend the previous value if only spaces or punctuation are in between. That makes one value of "5.25", "1,024"
	// or "10.0.0.1:443".
	trimmedKey := bytes.TrimRight(m.Key, ".,:/+- ")
	if bytes.HasSuffix(trimmedKey, []byte{'#'}) {
		m.Key = trimmedKey
		m.values[len(m.values)-1].end = end
		return
	}

	m.Key = append(m.Key, '#')
	m.values = append(m.values, valueSpan{start: start, end: end})
}

// AppendValues appends the numbers, IDs and addresses in the line to dst, each followed by a newline. It omits
// timestamps and the machine's name. Two lines are the same message if they have the same Key and the same values.
func (m *ParsedLine) AppendValues(dst []byte) []byte {
	for _, v := range m.values {
		text := m.Line[v.start:v.end]
		if v.isMachine || isTime(text) {
			continue
		}
		dst = append(dst, text...)
		dst = append(dst, '\n')
	}
	return dst
}

var timePattern = regexp.MustCompile(`\d\d:\d\d:\d\d|\d{4}-\d\d-\d\d`)

func isTime(value string) bool { return timePattern.MatchString(value) }

func isDigit(c byte) bool { return '0' <= c && c <= '9' }
func isUpper(c byte) bool { return 'A' <= c && c <= 'Z' }
func isLower(c byte) bool { return 'a' <= c && c <= 'z' }
func isAlnum(c byte) bool { return isLower(c) || isDigit(c) || isUpper(c) }
func isHex(c byte) bool   { return isDigit(c) || ('a' <= c && c <= 'f') || ('A' <= c && c <= 'F') }

// hasWordPrefix reports whether s starts with the given word, and no letter or digit follows it.
func hasWordPrefix(s, word string) bool {
	if word == "" || s[0] != word[0] || !strings.HasPrefix(s, word) {
		return false
	}
	return len(s) == len(word) || !isAlnum(s[len(word)])
}

func wordLength(s string) (n int) {
	for n < len(s) && isAlnum(s[n]) {
		n++
	}
	return n
}

// leadingAddressLength returns the length of the UUID, MAC address or IPv6 address at the start of s, or 0 if there is
// none.
func leadingAddressLength(s string) (length int) {
	// An address consists of hex digits and at least two separators. It must contain a decimal digit, and must not end
	// in the middle of a word.
	const maxLength = 64
	separators, hasDigit := 0, false
	for i := 0; i < min(len(s), maxLength); i++ {
		c := s[i]
		switch {
		case c == ':' || c == '-':
			separators++
		case !isHex(c):
			return length
		default:
			hasDigit = hasDigit || isDigit(c)
			endsWord := i+1 == len(s) || !isAlnum(s[i+1])
			if hasDigit && separators >= 2 && endsWord {
				length = i + 1
			}
		}
	}
	return length
}

// looksLikeNumberOrID reports whether word is a number with an optional unit, a hash, or a random mix of letters and
// digits.
func looksLikeNumberOrID(word string) bool {
	if isDigit(word[0]) {
		return true
	}

	allHex := true
	transitions := 0 // changes from a letter to a digit or back
	for i := range len(word) {
		allHex = allHex && isHex(word[i])
		if i > 0 && isDigit(word[i]) != isDigit(word[i-1]) {
			transitions++
		}
	}
	isHash := allHex && (transitions > 0 || len(word) >= 7)
	isRandom := transitions >= 3 && len(word) >= 8
	return isHash || isRandom
}

// startsWithDate reports whether s starts with an abbreviated day or month name that is followed by a number, as in
// "Mon Jan 2".
func startsWithDate(s string) bool {
	const names = "Mon Tue Wed Thu Fri Sat Sun Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec "
	for range 2 { // a weekday and a month may both come before the number
		startsWithName := s != "" && isUpper(s[0]) && wordLength(s) == 3 && strings.Contains(names, s[:3])
		if !startsWithName {
			return false
		}
		s = strings.TrimLeft(s[3:], " ,/-")
		if s != "" && isDigit(s[0]) {
			return true
		}
	}
	return false
}
