package saltschedule

import (
	"bytes"

	"golang.org/x/text/encoding/unicode"
)

// decodeText returns text as UTF-8 without a byte order mark. It converts text that starts with the byte order mark of
// UTF-16, which Windows PowerShell writes when it redirects output to a file.
func decodeText(text []byte) (decoded []byte, isUTF16 bool) {
	decoded, err := unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder().Bytes(text)
	if err != nil || len(text) == 0 || len(text)%2 != 0 {
		return bytes.TrimPrefix(text, []byte("\ufeff")), false
	}
	return decoded, true
}
