package fileutil

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
	"unicode/utf8"
)

// MaxNameLen is the maximum length of a result of SafeName, in bytes. File names may have 255 bytes, so this leaves
// room for a prefix, a suffix, and an extension added by log rotation.
const MaxNameLen = 200

// SafeName converts any name, such as that of a job or machine, to a file name. It escapes unsafe bytes as %XX, and
// shortens a name that would be too long. It is a pure function.
//
// Different names always give different results, so a user who can name a job can't reach another job's files.
func SafeName(name string) string {
	if isAlreadySafeName(name) {
		return name
	}
	escaped := escapeName(name)
	if escaped == "" {
		return "%"
	}
	if len(escaped) <= MaxNameLen {
		return escaped
	}

	// Truncate the name, and append a hash to keep it unique. Escaping never produces "%-".
	sum := sha256.Sum256([]byte(name))
	suffix := "%-" + hex.EncodeToString(sum[:16])
	truncated := strings.ToValidUTF8(escaped[:MaxNameLen-len(suffix)], "") // drop a partial character
	return truncated + suffix
}

// escapeName writes each byte that is unsafe in a file name as %XX. It also escapes "%", so the result is reversible.
func escapeName(name string) string {
	var b strings.Builder
	for i := 0; i < len(name); {
		r, n := utf8.DecodeRuneInString(name[i:])
		isInvalidUTF8 := r == utf8.RuneError && n == 1
		isLeadingDot := r == '.' && i == 0
		isControl := r < ' ' || r == 0x7f
		if isInvalidUTF8 || isLeadingDot || isControl || r == '/' || r == '%' {
			fmt.Fprintf(&b, "%%%02X", name[i])
			i++
			continue
		}
		b.WriteString(name[i : i+n])
		i += n
	}
	return b.String()
}

// isAlreadySafeName is the fast path of SafeName. It reports whether name is ASCII and needs no escaping, like nearly
// all names.
func isAlreadySafeName(name string) bool {
	if name == "" || len(name) > MaxNameLen || name[0] == '.' {
		return false
	}
	for i := range len(name) {
		if c := name[i]; c == '/' || c == '%' || c < ' ' || c >= 0x7f {
			return false
		}
	}
	return true
}
