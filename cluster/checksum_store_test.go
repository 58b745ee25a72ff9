package cluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"
)

// With its cache and checksums, the store must behave like a plain log under any sequence of appends, truncations and
// compactions.
func TestChecksumStoreMatchesPlainLog(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		plain := raft.NewInmemStore()
		s := newChecksumStore(raft.NewInmemStore(), raft.NewInmemStore(), func(err error) { t.Fatal(err) })
		s.cache = newLogCache(rapid.IntRange(0, 4000).Draw(t, "cache"))
		next := uint64(1)
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				var logs []*raft.Log
				for range rapid.IntRange(1, 5).Draw(t, "entries") {
					logs = append(logs, &raft.Log{
						Index:      next,
						Term:       1,
						Data:       rapid.SliceOfN(rapid.Byte(), 1, 300).Draw(t, "data"),
						Extensions: rapid.SampledFrom([][]byte{nil, []byte("ext")}).Draw(t, "ext"),
					})
					next++
				}
				mustSucceed(t, plain.StoreLogs(logs))
				mustSucceed(t, s.StoreLogs(logs))
			},
			"cut": func(t *rapid.T) { // like a follower with conflicting entries
				if next == 1 {
					t.Skip()
				}
				from := rapid.Uint64Range(1, next-1).Draw(t, "from")
				mustSucceed(t, plain.DeleteRange(from, next-1))
				mustSucceed(t, s.DeleteRange(from, next-1))
				next = from
			},
			"compact": func(t *rapid.T) {
				if next == 1 {
					t.Skip()
				}
				first, _ := plain.FirstIndex()
				if first == 0 {
					t.Skip()
				}
				to := rapid.Uint64Range(first, next-1).Draw(t, "to")
				mustSucceed(t, plain.DeleteRange(first, to))
				mustSucceed(t, s.DeleteRange(first, to))
			},
			"gap": func(*rapid.T) { next += 3 }, // like installing a snapshot
			"": func(t *rapid.T) {
				for index := uint64(0); index <= next; index++ {
					var want, got raft.Log
					wantErr, gotErr := plain.GetLog(index, &want), s.readLog(index, &got)
					if !errors.Is(gotErr, wantErr) || !bytes.Equal(got.Data, want.Data) ||
						!bytes.Equal(got.Extensions, want.Extensions) {
						t.Fatalf("entry %d: %+v, %v, want %+v, %v", index, got, gotErr, want, wantErr)
					}
				}
				if s.cache.bytes > s.cache.maxBytes {
					t.Fatalf("the cache has %d bytes, its limit is %d", s.cache.bytes, s.cache.maxBytes)
				}
				bytes := 0
				for i := range s.cache.logs {
					bytes += cachedEntrySize(&s.cache.logs[i])
				}
				if bytes != s.cache.bytes {
					t.Fatalf("the cache counts %d bytes and has %d", s.cache.bytes, bytes)
				}
			},
		})
	})
}

func mustSucceed(t *rapid.T, err error) {
	if err != nil {
		t.Fatal(err)
	}
}

func TestChecksumCoversEveryEntryField(t *testing.T) {
	log := &raft.Log{Index: 7, Term: 3, Type: raft.LogCommand, Data: []byte("some data"), Extensions: []byte("more")}
	checksummed := addChecksum(log)
	var decoded raft.Log
	if err := verifyChecksum(7, checksummed, &decoded); err != nil || !bytes.Equal(decoded.Extensions, log.Extensions) {
		t.Fatalf("decoded entry = %+v, %v, want the original extensions", decoded, err)
	}
	changes := map[string]func(l *raft.Log){
		"index":      func(l *raft.Log) { l.Index++ },
		"term":       func(l *raft.Log) { l.Term++ },
		"type":       func(l *raft.Log) { l.Type++ },
		"data":       func(l *raft.Log) { l.Data = []byte("some dada") },
		"boundary":   func(l *raft.Log) { l.Data, l.Extensions = l.Data[:8], append([]byte("a"), l.Extensions...) },
		"extensions": func(l *raft.Log) { l.Extensions = append([]byte("M"), l.Extensions[1:]...) },
		"checksum": func(l *raft.Log) {
			l.Extensions = binary.BigEndian.AppendUint32(append([]byte(nil), log.Extensions...), 1)
		},
		"none": func(l *raft.Log) { l.Extensions = nil },
	}
	for name, change := range changes {
		bad := *checksummed
		bad.Extensions = bytes.Clone(checksummed.Extensions)
		change(&bad)
		if err := verifyChecksum(7, &bad, &decoded); err == nil {
			t.Errorf("%s: the change was not detected", name)
		}
	}
	if err := verifyChecksum(8, checksummed, &decoded); err == nil {
		t.Error("an entry passed verification under the wrong index")
	}
}

func TestChecksumStoreStableValues(t *testing.T) {
	inner := raft.NewInmemStore()
	var reportedErr error
	s := newChecksumStore(inner, inner, func(err error) { reportedErr = err })
	if _, err := s.Get([]byte("k")); err == nil || err.Error() != "not found" {
		t.Fatalf("Get of an absent key = %v, want exactly \"not found\", which Raft compares", err)
	}
	if err := s.Set([]byte("k"), []byte("value")); err != nil {
		t.Fatal(err)
	}
	if got, err := s.Get([]byte("k")); err != nil || string(got) != "value" {
		t.Fatalf("Get = %q, %v, want value", got, err)
	}
	raw, _ := inner.Get([]byte("k"))
	inner.Set([]byte("other"), raw)
	if _, err := s.Get([]byte("other")); !errors.Is(err, ErrStore) || reportedErr == nil {
		t.Fatalf("Get of a value copied to another key = %v, want a reported ErrStore", err)
	}
	if _, err := s.Get([]byte("k")); !errors.Is(err, ErrStore) {
		t.Fatalf("Get on a failed store = %v, want ErrStore", err)
	}
}

func TestChecksumStoreFailsOnPanic(t *testing.T) {
	var reportedErr error
	log := &faultyLog{
		LogStore: raft.NewInmemStore(), onStore: func([]*raft.Log) error { panic("page 7 already freed") },
	}
	s := newChecksumStore(log, raft.NewInmemStore(), func(err error) { reportedErr = err })
	if err := s.StoreLog(&raft.Log{Index: 1}); !errors.Is(err, ErrStore) || !errors.Is(reportedErr, ErrStore) {
		t.Fatalf("StoreLog = %v, reported %v, want ErrStore for both", err, reportedErr)
	}
}

func TestChecksumStoreRefusesWriteThatWaitedForFailingOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &faultyLog{LogStore: raft.NewInmemStore(), onStore: func([]*raft.Log) error {
			time.Sleep(time.Second)
			return errors.New("input/output error")
		}}
		s := newChecksumStore(log, raft.NewInmemStore(), func(error) {})
		var failing sync.WaitGroup
		failing.Go(func() { _ = s.StoreLog(&raft.Log{Index: 1}) })
		synctest.Wait()

		err := s.DeleteRange(1, 1)

		failing.Wait()
		if !errors.Is(err, ErrStore) {
			t.Errorf("DeleteRange = %v, want ErrStore", err)
		}
	})
}
