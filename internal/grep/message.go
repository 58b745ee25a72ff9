package grep

import (
	"bytes"
	"strings"
)

// Message appends a line to dst in a form that is equal for lines that say the same. Numbers, ids, addresses and times become "#", the
// machine's own name becomes "<machine>", and white space is reduced to single spaces.
func Message(dst []byte, line, machine string) []byte {
	start := len(dst)
	host, _, _ := strings.Cut(machine, ".")
	if host == "" || isDigit(host[0]) { // of an address
		host = machine
	}
	for i := 0; i < len(line); {
		rest, n := line[i:], 1
		switch c := rest[0]; {
		case c <= ' ':
			if len(dst) > start && dst[len(dst)-1] != ' ' {
				dst = append(dst, ' ')
			}
		case beginsWith(rest, machine):
			dst, n = append(dst, "<machine>"...), len(machine)
		case beginsWith(rest, host):
			dst, n = append(dst, "<machine>"...), len(host)
		case !isAlnum(c):
			dst = append(dst, c)
		default:
			if n = address(rest); n > 0 {
				dst = appendNumber(dst, start)
				break
			}
			n = wordLength(rest)
			if isID(rest[:n]) || isDate(rest) || strings.HasSuffix(line[:i], "/tmp.") { // as mktemp names files
				dst = appendNumber(dst, start)
			} else {
				dst = appendWord(dst, rest[:n])
			}
		}
		i += n
	}
	return dst[:start+len(bytes.TrimRight(dst[start:], " "))]
}

func isDigit(c byte) bool { return c-'0' < 10 }
func isHex(c byte) bool   { return isDigit(c) || c|0x20-'a' < 6 }
func isAlnum(c byte) bool { return isDigit(c) || c|0x20-'a' < 26 }

// beginsWith reports whether a name is at the beginning of s, and is not only part of a word.
func beginsWith(s, name string) bool {
	return name != "" && s[0] == name[0] && strings.HasPrefix(s, name) && (len(s) == len(name) || !isAlnum(s[len(name)]))
}

func wordLength(s string) (n int) {
	for n < len(s) && isAlnum(s[n]) {
		n++
	}
	return n
}

// address gives the length of the UUID, MAC address or IPv6 address at the beginning of s, 0 if there is none.
func address(s string) (length int) {
	const longest = 64
	separators, digits := 0, false
	for i := 0; i < min(len(s), longest); i++ {
		switch c := s[i]; {
		case c == ':' || c == '-':
			separators++
		case !isHex(c):
			return length
		default:
			if digits = digits || isDigit(c); digits && separators >= 2 && (i+1 == len(s) || !isAlnum(s[i+1])) {
				length = i + 1
			}
		}
	}
	return length
}

// isID reports whether a word is a number with or without a unit, a hash, or random letters and digits.
func isID(word string) bool {
	if isDigit(word[0]) {
		return true
	}
	hex, changes := true, 0
	for i := range len(word) {
		hex = hex && isHex(word[i])
		if i > 0 && isDigit(word[i]) != isDigit(word[i-1]) {
			changes++
		}
	}
	return hex && (changes > 0 || len(word) >= 7) || changes >= 3 && len(word) >= 8
}

// isDate reports whether s begins with the short name of a day or month that a number follows, as in "Mon Jan 2".
func isDate(s string) bool {
	const names = "Mon Tue Wed Thu Fri Sat Sun Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec "
	for range 2 {
		if s == "" || s[0]-'A' >= 26 || wordLength(s) != 3 || !strings.Contains(names, s[:3]) {
			return false
		}
		if s = strings.TrimLeft(s[3:], " ,/-"); s != "" && isDigit(s[0]) {
			return true
		}
	}
	return false
}

// appendNumber appends "#". Numbers with only punctuation between them count as one: 5, 5.25, 1,024 and 10.0.0.1:443 are all the same.
func appendNumber(dst []byte, start int) []byte {
	if before := bytes.TrimRight(dst[start:], ".,:/+- "); bytes.HasSuffix(before, []byte{'#'}) {
		return dst[:start+len(before)]
	}
	return append(dst, '#')
}

// appendWord appends a word that begins with a letter, with "#" for each number in it.
func appendWord(dst []byte, word string) []byte {
	for i := range len(word) {
		if !isDigit(word[i]) {
			dst = append(dst, word[i])
		} else if !isDigit(word[i-1]) {
			dst = append(dst, '#')
		}
	}
	return dst
}
