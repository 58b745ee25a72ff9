package fileutil

import (
	"bytes"
	"fmt"
	"hash/crc32"
)

// checksumField begins a JSON object. The checksum covers the text that follows it.
const checksumField = "{\n  \"checksum\": \"%08x\","

// AddJSONChecksum adds a checksum to a JSON object that has at least one field. Other readers can ignore it.
func AddJSONChecksum(object []byte) []byte { return prependChecksum(object[len("{"):]) }

// HasWrongJSONChecksum reports whether a result of [AddJSONChecksum] has changed. It is false without a checksum.
func HasWrongJSONChecksum(object []byte) bool {
	firstField, otherFields, _ := bytes.Cut(object, []byte(","))
	return bytes.Contains(firstField, []byte(`"checksum"`)) && !bytes.Equal(object, prependChecksum(otherFields))
}

func prependChecksum(fields []byte) []byte {
	return append(fmt.Appendf(nil, checksumField, crc32.ChecksumIEEE(fields)), fields...)
}
