package outlog

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// TestFrameEncodingIsStable pins the on-disk format, because each release must read the files of the previous one.
func TestFrameEncodingIsStable(t *testing.T) {
	for _, c := range []struct {
		key  Key
		f    Frame
		want string
	}{
		{Key{300, 2}, Frame{Seq: 1, Kind: Data, AtMillis: 128, Data: []byte("hi")}, "17e7a84a08000010ac02020180016869"},
		{Key{1, 0}, Frame{Seq: 9, Kind: Skip, Skipped: 5}, "5ebd1084050000200100090005"},
		{Key{1, 7}, Frame{Kind: kindDropKey}, "4ba628da020000300107"},
		{Key{1, 0}, Frame{Kind: kindDropRun}, "e7c46158020000400100"},
	} {
		b := appendRecord(nil, c.key, c.f)
		if got := hex.EncodeToString(b); got != c.want {
			t.Errorf("%+v: %s, want %s", c.f, got, c.want)
		}
		r, err := decodeRecord(b)
		must(t, err)
		if r.key != c.key || !equalFrame(r.Frame, c.f) || r.size != len(b) {
			t.Errorf("decoded record = %+v, want the original key, frame and size", r)
		}
	}
}

func FuzzDecodeRecord(f *testing.F) {
	f.Add(appendRecord(nil, Key{1, 2}, Frame{Seq: 3, Kind: Data, AtMillis: 4, Data: []byte("five")}))
	f.Add(appendRecord(nil, Key{math.MaxUint64, math.MaxUint32}, Frame{
		Seq: math.MaxUint64, Kind: Skip, Skipped: math.MaxUint64,
	}))
	f.Add(appendRecord(nil, Key{1, 2}, Frame{Kind: kindDropRun}))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := decodeRecord(b)
		if err != nil {
			if !errors.Is(err, errTruncated) && !errors.Is(err, errChecksum) && !errors.Is(err, errFormat) {
				t.Fatalf("error = %v, want errTruncated, errChecksum or errFormat", err)
			}
			return
		}
		decoded, err := decodeRecord(appendRecord(nil, r.key, r.Frame))
		must(t, err)
		if decoded.key != r.key || !equalFrame(decoded.Frame, r.Frame) {
			t.Fatalf("a round trip changed %+v to %+v", r, decoded)
		}
	})
}

// encodeManifest encodes m as it is stored in a snapshot.
func encodeManifest(t fataler, m Manifest) []byte {
	b, err := cbor.Marshal(m)
	must(t, err)
	return b
}

func decodeManifest(b []byte) (Manifest, error) {
	var m Manifest
	if err := cbor.Unmarshal(b, &m); err != nil {
		return Manifest{}, fmt.Errorf("%w: %w", ErrBadManifest, err)
	}
	return m, m.Validate()
}

func FuzzDecodeManifest(f *testing.F) {
	s := mustOpen(f, crashfs.New(1), testDir, testOpts, nil)
	appendUntilSegment(f, s, 4, 60, Key{1, 1}, Key{2, 1})
	must(f, s.DropRun(1))
	must(f, s.Compact(1, 2))
	f.Add(encodeManifest(f, s.Manifest()))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := decodeManifest(b)
		if err != nil {
			assertErrorIs(t, err, ErrBadManifest)
			return
		}
		if !bytes.Equal(encodeManifest(t, m), encodeManifest(t, roundTripManifest(t, m))) {
			t.Fatal("encoding is not stable")
		}
		opts := testOpts
		opts.Origin = m.Origin + "x"
		disk := crashfs.New(1)
		reopened, err := Open(disk, testDir, opts, &m)
		must(t, err)
		must(t, reopened.Append(Key{1, 1}, Frame{Seq: 1, Kind: Data, Data: []byte("x")}))
	})
}

func FuzzDecodeSummary(f *testing.F) {
	s := mustOpen(f, crashfs.New(1), testDir, testOpts, nil)
	appendUntilSegment(f, s, 2, 60, Key{1, 1}, Key{2, 1})
	info := s.Manifest().Segments[0]
	summary, err := s.loadSummary(s.viewOfSegment(s.segs[0]))
	must(f, err)
	f.Add(encodeSummary(info, summary))
	f.Fuzz(func(t *testing.T, b []byte) {
		if summary, ok := decodeSummary(b, info); ok && !bytes.Equal(encodeSummary(info, summary), b) {
			t.Fatal("the decoded summary re-encodes to different bytes")
		}
	})
}

func TestManifestValidate(t *testing.T) {
	validManifest := func() Manifest {
		return Manifest{Version: 1, Segments: []SegmentInfo{
			{FirstNo: 1, LastNo: 3, Gen: 1, Bytes: 100},
			{FirstNo: 4, LastNo: 4, ContentUnknown: true},
			{FirstNo: 5, LastNo: 6, Gen: 1},
			{FirstNo: 7, LastNo: 7, Bytes: 8},
		}}
	}
	must(t, validManifest().Validate())
	for name, corrupt := range map[string]func(*Manifest){
		"version":    func(m *Manifest) { m.Version = 2 },
		"no segment": func(m *Manifest) { m.Segments = nil },
		"number 0":   func(m *Manifest) { m.Segments[0].FirstNo = 0 },
		"overlap":    func(m *Manifest) { m.Segments[1].FirstNo = 3 },
		"backwards":  func(m *Manifest) { m.Segments[0].LastNo = 0 },
		"number too large": func(m *Manifest) {
			m.Segments[3].FirstNo, m.Segments[3].LastNo = math.MaxUint32, math.MaxUint32
		},
		"too short":        func(m *Manifest) { m.Segments[0].Bytes = 7 },
		"negative":         func(m *Manifest) { m.Segments[0].Bytes = -1 },
		"too long":         func(m *Manifest) { m.Segments[0].Bytes = 1 << 33 },
		"hole too long":    func(m *Manifest) { m.Segments[0].MissingPrefixBytes = 101 },
		"unknown and long": func(m *Manifest) { m.Segments[1].Bytes = 10 },
		"empty with a sum": func(m *Manifest) { m.Segments[2].CRC = 1 },
		"head empty":       func(m *Manifest) { m.Segments[3].Bytes = 0 },
		"head unknown":     func(m *Manifest) { m.Segments[3].Bytes, m.Segments[3].ContentUnknown = 0, true },
		"head of several":  func(m *Manifest) { m.Segments[3].LastNo = 9 },
	} {
		m := validManifest()
		corrupt(&m)
		if err := m.Validate(); !errors.Is(err, ErrBadManifest) {
			t.Errorf("%s: Validate = %v, want ErrBadManifest", name, err)
		}
	}
}
