// Package pinned replays recorded Raft logs, and hashes what the state machine makes of each entry.
//
// fsm/testdata/rules/record.sh copies this package into a release, so it may only use what that release has.
package pinned

import (
	"bytes"
	"compress/gzip"
	"encoding/gob"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"reflect"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// Log is a Raft log in term 1, and the hashes that a release computed for it.
type Log struct {
	Entries [][]byte
	Hashes  Hashes
}

// Hashes holds short hashes of the state machine's work, in the order of the entries.
type Hashes struct {
	// Results and Events have one byte for each entry. It also covers all earlier entries, so a difference that one
	// byte misses shows in the next.
	Results, Events []byte
	// Snapshots has SnapshotHashBytes bytes for each entry. They are zero if no snapshot was taken after the entry.
	Snapshots []byte
}

// SnapshotHashBytes is the length of the hash of one snapshot.
const SnapshotHashBytes = 2

// Replay applies entries to an empty state machine. It takes a snapshot after each entry for whose position
// wantsSnapshot returns true.
func Replay(entries [][]byte, wantsSnapshot func(position int) bool) (Hashes, error) {
	store := fsm.New(fsm.Options{FS: crashfs.New(1), Dir: "/d"})
	defer func() { _ = store.Close() }()

	hashes := Hashes{Snapshots: make([]byte, SnapshotHashBytes*len(entries))}
	results, events := crc32.NewIEEE(), crc32.NewIEEE()
	nextEvent := uint64(1)
	for i, data := range entries {
		result := store.Apply(&raft.Log{Index: uint64(i + 1), Term: 1, Data: data})
		if err, halted := result.(error); halted {
			return Hashes{}, fmt.Errorf("entry %d: %w", i+1, err)
		}
		writeResult(results, reflect.ValueOf(result))
		hashes.Results = append(hashes.Results, byte(results.Sum32()))

		err := store.Feed().Read(nextEvent, func(seq uint64, event []byte) bool {
			nextEvent = seq + 1
			_, _ = events.Write(event)
			return true
		})
		if err != nil {
			return Hashes{}, fmt.Errorf("events of entry %d: %w", i+1, err)
		}
		hashes.Events = append(hashes.Events, byte(events.Sum32()))

		if wantsSnapshot(i) {
			checksum, err := snapshotChecksum(store)
			if err != nil {
				return Hashes{}, fmt.Errorf("snapshot after entry %d: %w", i+1, err)
			}
			copy(hashes.Snapshots[SnapshotHashBytes*i:], checksum)
		}
	}
	return hashes, nil
}

// writeResult writes a command's result without type names, field names and empty fields, which differ between
// releases.
func writeResult(w io.Writer, v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		writeResult(w, v.Elem())
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			writeResult(w, v.Index(i))
			fmt.Fprint(w, ",")
		}
	case reflect.Struct:
		for i := range v.NumField() {
			switch name := v.Type().Field(i).Name; {
			case v.Field(i).IsZero(), name == "Hint", name == "Variables": // older releases' launches have no variables
			case name == "Message", name == "Refusal", name == "Refused": // not stored, so the wording may change
				fmt.Fprint(w, i, ";")
			default:
				fmt.Fprint(w, i, ":")
				writeResult(w, v.Field(i))
				fmt.Fprint(w, ";")
			}
		}
	case reflect.String:
		fmt.Fprint(w, v.String())
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		fmt.Fprint(w, v.Int())
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		fmt.Fprint(w, v.Uint())
	default:
		fmt.Fprint(w, v)
	}
}

// snapshotChecksum returns the last bytes of a snapshot, which are part of its SHA-256.
func snapshotChecksum(store raft.FSM) ([]byte, error) {
	snapshot, err := store.Snapshot()
	if err != nil {
		return nil, err
	}
	defer snapshot.Release()

	var sink memorySink
	if err := snapshot.Persist(&sink); err != nil {
		return nil, err
	}
	return sink.Bytes()[sink.Len()-SnapshotHashBytes:], nil
}

type memorySink struct{ bytes.Buffer }

func (*memorySink) ID() string    { return "" }
func (*memorySink) Cancel() error { return nil }
func (*memorySink) Close() error  { return nil }

// ReadFile reads the logs that WriteFile has written.
func ReadFile(path string) ([]Log, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	var logs []Log
	err = gob.NewDecoder(r).Decode(&logs)
	return logs, err
}

// WriteFile writes logs to a compressed file.
func WriteFile(path string, logs []Log) error {
	var data bytes.Buffer
	w, err := gzip.NewWriterLevel(&data, gzip.BestCompression)
	if err != nil {
		return err
	}
	if err := errors.Join(gob.NewEncoder(w).Encode(logs), w.Close()); err != nil {
		return err
	}
	return os.WriteFile(path, data.Bytes(), 0o644)
}
