package saltschedule

import (
	"bytes"
	"encoding/binary"
	"slices"
	"unicode/utf16"
)

// decodeText returns text as UTF-8 without a byte order mark. It converts text that starts with the byte order mark of
// UTF-16, which Windows PowerShell writes when it redirects output to a file.
func decodeText(text []byte) (decoded []byte, isUTF16 bool) {
	var order binary.ByteOrder
	switch {
	case len(text)%2 == 0 && bytes.HasPrefix(text, []byte{0xff, 0xfe}):
		order = binary.LittleEndian
	case len(text)%2 == 0 && bytes.HasPrefix(text, []byte{0xfe, 0xff}):
		order = binary.BigEndian
	default:
		return bytes.TrimPrefix(text, []byte("\ufeff")), false
	}

	var codeUnits []uint16
	for pair := range slices.Chunk(text[2:], 2) {
		codeUnits = append(codeUnits, order.Uint16(pair))
	}
	return []byte(string(utf16.Decode(codeUnits))), true
}
