package grep

import (
	"bytes"
	"strings"
)

// AppendNormalized appends a normalized form of line to dst, so that lines with the same message compare equal.
// Numbers, IDs, addresses and times become "#", the machine's own name becomes "<machine>", and white space is reduced
// to single spaces.
func AppendNormalized(dst []byte, line, machine string) []byte {
	start := len(dst)
	host, _, _ := strings.Cut(machine, ".")
	if host == "" || isDigit(host[0]) { // the machine is named by an IP address
		host = machine
	}
	for i := 0; i < len(line); {
		rest, n := line[i:], 1
		c := rest[0]
		switch {
		case c <= ' ':
			if len(dst) > start && dst[len(dst)-1] != ' ' {
				dst = append(dst, ' ')
			}
		case hasWordPrefix(rest, machine):
			dst = append(dst, "<machine>"...)
			n = len(machine)
		case hasWordPrefix(rest, host):
			dst = append(dst, "<machine>"...)
			n = len(host)
		case !isAlnum(c):
			dst = append(dst, c)
		default:
			n = leadingAddressLength(rest)
			if n > 0 {
				dst = appendNumberPlaceholder(dst, start)
				break
			}
			n = wordLength(rest)
			isTempSuffix := strings.HasSuffix(line[:i], "/tmp.") // mktemp appends random characters to this prefix
			if looksLikeNumberOrID(rest[:n]) || startsWithDate(rest) || isTempSuffix {
				dst = appendNumberPlaceholder(dst, start)
			} else {
				dst = appendWordMaskingDigits(dst, rest[:n])
			}
		}
		i += n
	}
	return dst[:start+len(bytes.TrimRight(dst[start:], " "))]
}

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

// appendNumberPlaceholder appends "#", which stands for a number, to the line in dst[lineStart:]. Numbers that are
// separated only by punctuation share one placeholder, so "5.25", "1,024" and "10.0.0.1:443" each become a single "#".
func appendNumberPlaceholder(dst []byte, lineStart int) []byte {
	if before := bytes.TrimRight(dst[lineStart:], ".,:/+- "); bytes.HasSuffix(before, []byte{'#'}) {
		return dst[:lineStart+len(before)]
	}
	return append(dst, '#')
}

// appendWordMaskingDigits appends a word, replacing each number in it with "#". The word must start with a letter.
func appendWordMaskingDigits(dst []byte, word string) []byte {
	for i := range len(word) {
		if !isDigit(word[i]) {
			dst = append(dst, word[i])
		} else if !isDigit(word[i-1]) {
			dst = append(dst, '#')
		}
	}
	return dst
}
