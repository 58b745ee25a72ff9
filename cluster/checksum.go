package cluster

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/hashicorp/raft"
)

// bbolt does not detect flipped bits, so checksumStore adds a CRC32C checksum to everything that it stores. A log entry
// carries its checksum at the end of its Extensions field. A stable store value carries it at the end of the value.

// castagnoli is the table for CRC32C checksums, which CPUs can compute in hardware.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksumSize is the size of a checksum in bytes.
const checksumSize = 4

// addChecksum returns a copy of the log entry with the entry's checksum appended to its Extensions field.
func addChecksum(log *raft.Log) *raft.Log {
	out := *log
	// Clip forces the append to copy the slice, so the original entry stays unchanged.
	out.Extensions = binary.BigEndian.AppendUint32(slices.Clip(log.Extensions), entryChecksum(log))
	return &out
}

// verifyChecksum checks that a stored log entry is intact and has the expected index. It copies the entry to dst,
// without the checksum.
func verifyChecksum(index uint64, stored, dst *raft.Log) error {
	checksumStart := len(stored.Extensions) - checksumSize
	if checksumStart < 0 {
		return fmt.Errorf("entry %d has no checksum", index)
	}
	want := binary.BigEndian.Uint32(stored.Extensions[checksumStart:])

	*dst = *stored
	dst.Extensions = slices.Clip(stored.Extensions[:checksumStart])
	if checksumStart == 0 {
		dst.Extensions = nil
	}
	if dst.Index != index || entryChecksum(dst) != want {
		return fmt.Errorf("entry %d is damaged: checksum %08x, stored %08x", index, entryChecksum(dst), want)
	}
	return nil
}

// entryChecksum returns the CRC32C of all fields of an entry that affect Raft's behavior.
func entryChecksum(log *raft.Log) uint32 {
	var head [25]byte
	binary.BigEndian.PutUint64(head[0:], log.Index)
	binary.BigEndian.PutUint64(head[8:], log.Term)
	binary.BigEndian.PutUint64(head[16:], uint64(len(log.Data)))
	head[24] = byte(log.Type)
	crc := crc32.Update(0, castagnoli, head[:])
	crc = crc32.Update(crc, castagnoli, log.Data)
	return crc32.Update(crc, castagnoli, log.Extensions)
}

// valueChecksum returns the CRC32C of a key and its value in the stable store.
func valueChecksum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
}

// verifyValue checks that a value of the stable store is intact, and returns it without its checksum.
func verifyValue(key, stored []byte) ([]byte, error) {
	size := len(stored) - checksumSize
	if size < 0 || binary.BigEndian.Uint32(stored[size:]) != valueChecksum(key, stored[:size]) {
		return nil, fmt.Errorf("value of %q is damaged", key)
	}
	return slices.Clip(stored[:size]), nil
}
