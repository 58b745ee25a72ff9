package failure

import (
	"bytes"
	"regexp"
	"strings"
)

// machinePlaceholder represents the name of the machine that printed a line.
const machinePlaceholder = "<machine>"

// ParsedLine is a line of output, split into its fixed text and its values. Values are numbers, IDs, addresses, times
// and the machine's own name. One ParsedLine can parse many lines in turn.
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

// parse splits line into fixed text and values, and stores them in m. The callback nameLengthAt finds the machine's
// name. It returns the name's length if the name begins at line[start], and 0 otherwise.
func (m *ParsedLine) parse(line string, nameLengthAt func(start int) int) {
	*m = ParsedLine{Line: line, Key: m.Key[:0], values: m.values[:0]}
	for i := 0; i < len(line); {
		nameLength, n := nameLengthAt(i), 1
		switch c := line[i]; {
		case c <= ' ':
			if len(m.Key) > 0 && m.Key[len(m.Key)-1] != ' ' {
				m.Key = append(m.Key, ' ')
			}
		case nameLength > 0:
			n = nameLength
			m.addMachineName(i, i+n)
		case c == '#':
			m.addValue(i, i+1)
		case !isAlnum(c):
			m.Key = append(m.Key, c)
		default:
			n = m.parseWordAt(i)
		}
		i += n
	}
	m.Key = bytes.TrimRight(m.Key, " ")
}

func (m *ParsedLine) addMachineName(start, end int) {
	m.Key = append(m.Key, machinePlaceholder...)
	m.values = append(m.values, valueSpan{start, end, true})
}

// parseWordAt parses the word or address that begins at m.Line[start], and returns its length. It adds fixed text to
// m.Key, and records addresses, numbers and IDs as values.
func (m *ParsedLine) parseWordAt(start int) (length int) {
	rest := m.Line[start:]
	if length = leadingAddressLength(rest); length > 0 {
		m.addValue(start, start+length)
		return length
	}
	length = wordLength(rest)
	isTempSuffix := strings.HasSuffix(m.Line[:start], "/tmp.") // mktemp appends random characters to this prefix
	if looksLikeNumberOrID(rest[:length]) || startsWithDate(rest) || isTempSuffix {
		m.addValue(start, start+length)
		return length
	}
	for i := start; i < start+length; i++ {
		if isDigit(m.Line[i]) {
			m.addValue(i, i+1)
		} else {
			m.Key = append(m.Key, m.Line[i])
		}
	}
	return length
}

// addValue records m.Line[start:end] as a value, such as a number, an ID or an address. The machine's name uses
// addMachineName instead. Values that are separated only by spaces or punctuation are merged into one, as in "5.25",
// "1,024" and "10.0.0.1:443".
func (m *ParsedLine) addValue(start, end int) {
	if before := bytes.TrimRight(m.Key, ".,:/+- "); bytes.HasSuffix(before, []byte{'#'}) {
		m.Key = before
		m.values[len(m.values)-1].end = end
		return
	}
	m.Key = append(m.Key, '#')
	m.values = append(m.values, valueSpan{start: start, end: end})
}

// AppendValues appends the line's numbers, IDs and addresses to dst, each followed by a newline. It omits times and the
// machine's name. Together with m.Key, the result identifies a message regardless of when and where it was printed.
func (m *ParsedLine) AppendValues(dst []byte) []byte {
	for _, v := range m.values {
		if text := m.Line[v.start:v.end]; !v.isMachine && !isTime(text) {
			dst = append(append(dst, text...), '\n')
		}
	}
	return dst
}

var timePattern = regexp.MustCompile(`\d\d:\d\d:\d\d|\d{4}-\d\d-\d\d`)

func isTime(value string) bool { return timePattern.MatchString(value) }

func isDigit(c byte) bool { return c-'0' < 10 }
func isHex(c byte) bool   { return isDigit(c) || c|0x20-'a' < 6 }
func isAlnum(c byte) bool { return isDigit(c) || c|0x20-'a' < 26 }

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
	allHex, transitions := true, 0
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
	for range 2 {
		if s == "" || s[0]-'A' >= 26 || wordLength(s) != 3 || !strings.Contains(names, s[:3]) {
			return false
		}
		s = strings.TrimLeft(s[3:], " ,/-")
		if s != "" && isDigit(s[0]) {
			return true
		}
	}
	return false
}
