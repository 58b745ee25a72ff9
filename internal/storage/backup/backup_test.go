package backup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

var update = flag.Bool("update", false, "write testdata")

var exampleMetadata = Metadata{
	Cluster:        "c1",
	Epoch:          2,
	Index:          7,
	Term:           3,
	Created:        1_790_000_000_000,
	Node:           "sp-1",
	ProgramVersion: "1.0",
	Jobs:           2,
	Runs:           3,
	Targets:        4,
	WithOutput:     true,
}

func newSampleBackup(t testing.TB) []byte {
	t.Helper()
	var b bytes.Buffer
	w := NewWriter(&b, exampleMetadata)
	for seq := range uint64(5) {
		frame := Frame{Run: 1, Target: 2, Seq: seq + 1, Data: bytes.Repeat([]byte{byte(seq)}, 40_000)}
		if err := w.WriteFrame(frame); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.WriteFrame(Frame{Run: 1, Target: 3, Seq: 9, Skip: true, Skipped: 77}); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(bytes.Repeat([]byte("record"), 50_000)); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestRoundTrip(t *testing.T) {
	var snapshot []byte
	var frames []Frame
	about, totals, err := Read(bytes.NewReader(newSampleBackup(t)), func(k PartKind, body []byte) error {
		if len(body) >= MaxPartSize {
			t.Errorf("part size = %d, want less than MaxPartSize", len(body))
		}
		if k == KindSnapshot {
			snapshot = append(snapshot, body...)
			return nil
		}
		decoded, err := DecodeFrames(body)
		frames = append(frames, decoded...)
		return err
	})
	if err != nil || about != exampleMetadata {
		t.Fatal(about, err)
	}
	if !bytes.Equal(snapshot, bytes.Repeat([]byte("record"), 50_000)) || len(frames) != 6 || frames[5].Skipped != 77 ||
		len(frames[4].Data) != 40_000 {
		t.Fatalf("read %d snapshot bytes and %d frames, want the written snapshot and 6 frames",
			len(snapshot), len(frames))
	}
	if totals.Frames != 6 || totals.OutputBytes != 200_000 || totals.SnapshotBytes != 300_000 ||
		len(totals.SHA256) != 64 {
		t.Fatalf("totals = %+v, want 6 frames, 200,000 output and 300,000 record bytes, a SHA-256", totals)
	}
}

// Read must detect a flipped bit or a truncation at any position.
func TestReadDetectsDamage(t *testing.T) {
	intact := newSampleBackup(t)
	for n := 0; n < len(intact); n += 1 + n%977 {
		for damage, b := range map[string][]byte{"cut": intact[:n], "flipped": flipBit(intact, n)} {
			_, _, err := Read(bytes.NewReader(b), nil)
			if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrNotBackup) && !errors.Is(err, ErrNewerFormat) {
				t.Fatalf("%s at %d: Read = %v, want ErrDamaged, ErrNotBackup or ErrNewerFormat", damage, n, err)
			}
		}
	}
	if _, _, err := Read(bytes.NewReader(append(slices.Clone(intact), 0)), nil); !errors.Is(err, ErrDamaged) {
		t.Fatalf("Read with a trailing byte = %v, want ErrDamaged", err)
	}
	newer := slices.Clone(intact)
	newer[len(magic)] = formatVersion + 1
	if _, _, err := Read(bytes.NewReader(newer), nil); !errors.Is(err, ErrNewerFormat) {
		t.Fatalf("Read of a newer format = %v, want ErrNewerFormat", err)
	}
	for _, b := range [][]byte{nil, []byte("saltpeter snapshot\n\x01"), make([]byte, 4096)} {
		if _, _, err := Read(bytes.NewReader(b), nil); !errors.Is(err, ErrNotBackup) {
			t.Fatalf("Read of another file type = %v, want ErrNotBackup", err)
		}
	}
}

func flipBit(b []byte, n int) []byte {
	b = slices.Clone(b)
	b[n] ^= 1 << (n % 8)
	return b
}

func TestCallbackAndIOErrorsArePropagated(t *testing.T) {
	injectedErr := errors.New("mine")
	failingVisit := func(PartKind, []byte) error { return injectedErr }
	if _, _, err := Read(bytes.NewReader(newSampleBackup(t)), failingVisit); !errors.Is(err, injectedErr) {
		t.Fatal(err)
	}
	failingReader := io.MultiReader(bytes.NewReader(newSampleBackup(t)[:1000]), failingReadWriter{injectedErr})
	if _, _, err := Read(failingReader, nil); !errors.Is(err, injectedErr) {
		t.Fatal(err)
	}
	failingWriter := NewWriter(failingReadWriter{injectedErr}, exampleMetadata)
	_, _ = failingWriter.Write(make([]byte, 1<<20))
	if _, err := failingWriter.Close(); !errors.Is(err, injectedErr) {
		t.Fatal(err)
	}
}

func TestReadDoesNotReportIOErrorAsDamage(t *testing.T) {
	injectedErr := errors.New("input/output error")
	intact := newSmallBackup(t)
	for n := range len(intact) + 1 {
		src := io.MultiReader(bytes.NewReader(intact[:n]), failingReadWriter{injectedErr})
		if _, _, err := Read(src, nil); !errors.Is(err, injectedErr) || errors.Is(err, ErrDamaged) {
			t.Errorf("error after %d bytes: Read = %v, want only the I/O error", n, err)
		}
	}
}

type failingReadWriter struct{ err error }

func (f failingReadWriter) Read([]byte) (int, error)  { return 0, f.err }
func (f failingReadWriter) Write([]byte) (int, error) { return 0, f.err }

// A file in each released format must stay readable.
func TestReadOldFormats(t *testing.T) {
	path := filepath.Join("testdata", "backup-v1.spbackup")
	if *update {
		if err := os.WriteFile(path, newSmallBackup(t), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	about, totals, err := Read(bytes.NewReader(b), nil)
	if err != nil || about != exampleMetadata || totals.Frames != 1 || totals.SnapshotBytes != 6 {
		t.Fatal(about, totals, err)
	}
}

func newSmallBackup(t testing.TB) []byte {
	var b bytes.Buffer
	w := NewWriter(&b, exampleMetadata)
	_ = w.WriteFrame(Frame{Run: 1, Target: 2, Seq: 1, Data: []byte("output")})
	_, _ = w.Write([]byte("record"))
	if _, err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// FuzzRead checks that no input makes Read panic, and that the totals of an accepted file match its parts.
func FuzzRead(f *testing.F) {
	f.Add(newSmallBackup(f))
	f.Add([]byte(magic))
	f.Add(binary.AppendUvarint(append([]byte(magic), formatVersion), 1<<40))
	f.Fuzz(func(t *testing.T, b []byte) {
		parts := 0
		_, totals, err := Read(bytes.NewReader(b), func(PartKind, []byte) error { parts++; return nil })
		if err == nil && totals.Parts != parts {
			t.Fatalf("read %d parts, but the totals count %d", parts, totals.Parts)
		}
	})
}
