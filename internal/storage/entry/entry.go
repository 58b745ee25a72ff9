// Package entry encodes a batch of opaque commands as one Raft log entry.
//
// An entry costs two disk syncs regardless of its size, so the leader combines the commands proposed within a
// millisecond or two into one entry with [AppendCommand]. The state machine separates them with [SplitCommands].
//
// The first byte is the format version, so that one release can either read or cleanly reject another release's log.
// Each command follows as its length (unsigned varint) and its bytes. An entry without commands is valid. The leader
// commits one as its periodic tick, or as a barrier to be sure that it has seen all earlier entries.
//
// The package starts no goroutines and keeps no state.
package entry

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Version is the format version that this release writes as the first byte of every entry.
const Version = 1

// ErrMalformed means that a Raft log entry can't be decoded. The errors of SplitCommands wrap it.
var ErrMalformed = errors.New("malformed log entry")

// AppendCommand adds a command to the Raft log entry in dst, and returns the extended slice. An empty dst starts a new
// entry. A nil cmd adds nothing, so AppendCommand(nil, nil) returns an entry without commands.
func AppendCommand(dst, cmd []byte) []byte {
	if len(dst) == 0 {
		dst = append(dst, Version)
	}
	if cmd == nil {
		return dst
	}
	dst = binary.AppendUvarint(dst, uint64(len(cmd)))
	return append(dst, cmd...)
}

// LengthPrefixSize returns the size of the length prefix that AppendCommand adds to a command of n bytes.
func LengthPrefixSize(n int) int {
	size := 1
	for v := uint64(n); v >= 0x80; v >>= 7 { // a varint holds seven bits per byte
		size++
	}
	return size
}

// SplitCommands returns the commands in a Raft log entry, in order. The commands share memory with data, so the caller
// must not modify data while they are in use. Any error wraps ErrMalformed.
func SplitCommands(data []byte) ([][]byte, error) {
	if len(data) == 0 {
		return nil, fmt.Errorf("%w: empty", ErrMalformed)
	}
	if data[0] != Version {
		return nil, fmt.Errorf("%w: version %d (known: %d)", ErrMalformed, data[0], Version)
	}

	rest := data[1:]
	cmds := make([][]byte, 0, 1)
	for len(rest) > 0 {
		size, prefixSize := binary.Uvarint(rest)
		isValidPrefix := prefixSize > 0 && prefixSize == LengthPrefixSize(int(size)) // only the shortest form is valid
		if !isValidPrefix || size > uint64(len(rest)-prefixSize) {
			return nil, fmt.Errorf("%w: length of command %d at byte %d", ErrMalformed, len(cmds), len(data)-len(rest))
		}
		end := prefixSize + int(size)
		cmds = append(cmds, rest[prefixSize:end:end]) // cap the slice, so that an append can't overwrite what follows
		rest = rest[end:]
	}
	return cmds, nil
}
