package output

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/syscollective/saltpeter/internal/wire"
)

// outputGap records a skip frame: size bytes are missing after offset bytes of the collected output.
type outputGap struct {
	offset int
	size   uint64
}

// collectFrames reads all frames from seq on, and checks their sequence numbers. It returns their data, and the gaps
// that skip frames describe.
func collectFrames(t rapid.TB, buf *Buffer, seq uint64) (data []byte, gaps []outputGap) {
	for seq < buf.NextSeq() {
		frame, nextSeq, err := buf.ReadFrame(seq)
		if err != nil {
			t.Fatal(err)
		}
		if frame.Seq != seq || nextSeq <= seq || len(frame.Data) > maxFrameSize {
			t.Fatalf("got frame %d for sequence %d with %d bytes, want that frame, within maxFrameSize",
				frame.Seq, seq, len(frame.Data))
		}
		if frame.Kind == wire.FrameSkip {
			if nextSeq != seq+frame.SeqSpan {
				t.Fatalf("a skip covering %d advanced from %d to %d, want it to advance by that count",
					frame.SeqSpan, seq, nextSeq)
			}
			gaps = append(gaps, outputGap{len(data), frame.SkippedBytes})
		}
		data = append(data, frame.Data...)
		seq = nextSeq
	}
	return data, gaps
}

// assertOutputMatches checks that data and gaps account for every written byte. It returns the number of skipped bytes.
func assertOutputMatches(t rapid.TB, written, data []byte, gaps []outputGap) (skipped uint64) {
	pos, consumed := 0, 0
	for _, gap := range append(gaps, outputGap{len(data), 0}) {
		n := gap.offset - consumed
		if pos+n > len(written) || !bytes.Equal(data[consumed:gap.offset], written[pos:pos+n]) {
			t.Fatalf("frames differ from what was written near byte %d", pos)
		}
		pos, consumed = pos+n+int(gap.size), gap.offset
		skipped += gap.size
	}
	if pos != len(written) {
		t.Fatalf("frames account for %d bytes of %d", pos, len(written))
	}
	return skipped
}

func TestOutputAccountsForEveryByte(t *testing.T) {
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.Int64Range(1, 5000).Draw(t, "limit")
		diskBroken := rapid.IntRange(0, 3).Draw(t, "disk") == 0
		buf, _ := NewBuffer(limit, func() (*os.File, error) {
			if diskBroken {
				return nil, errors.New("no disk")
			}
			return os.CreateTemp(dir, "")
		})
		defer buf.Close()
		buf.memoryLimit = rapid.SampledFrom([]int64{0, 100, 4000, 1 << 20}).Draw(t, "memory")
		buf.spoolLimit = rapid.Int64Range(0, 2000).Draw(t, "spool")
		lowMemory := buf.memoryLimit < 8000
		seed := rapid.Uint64().Draw(t, "seed")
		buf.mergeThreshold = []int{mergeThreshold, 1, 3}[seed%3]
		rnd := rand.New(rand.NewPCG(seed, 0))
		var written, got []byte
		var gaps []outputGap
		atMS := uint64(0)
		seq := uint64(1)
		ackSeq := uint64(0)
		for range rapid.IntRange(0, 60).Draw(t, "steps") {
			switch rnd.IntN(4) {
			case 0, 1:
				b := make([]byte, rnd.IntN(300))
				for i := range b {
					b[i] = byte(rnd.Uint32())
				}
				buf.Write(b, atMS)
				written = append(written, b...)
			case 2:
				atMS += uint64(rnd.IntN(400))
				if next, ok := buf.Flush(atMS); ok && next <= atMS {
					t.Fatalf("next flush at %d, want after the current time %d", next, atMS)
				}
			case 3:
				// Send all frames, and acknowledge some. Those must not be requested again.
				data, newGaps := collectFrames(t, buf, seq)
				for _, gap := range newGaps {
					gaps = append(gaps, outputGap{len(got) + gap.offset, gap.size})
				}
				got = append(got, data...)
				seq = buf.NextSeq()
				ackSeq = buf.FirstUnackedSeq() + uint64(rnd.IntN(int(seq-buf.FirstUnackedSeq())+1))
				frame, nextSeq, err := buf.ReadFrame(buf.FirstUnackedSeq())
				if seq > buf.FirstUnackedSeq() &&
					(err != nil || nextSeq <= buf.FirstUnackedSeq() || frame.Seq != buf.FirstUnackedSeq()) {
					t.Fatalf("ReadFrame(%d) = %+v, %v, want the first unacked frame", buf.FirstUnackedSeq(), frame, err)
				}
				if rnd.IntN(2) == 0 {
					buf.Ack(ackSeq)
				}
			}
		}
		buf.Finish(atMS)
		data, newGaps := collectFrames(t, buf, seq)
		for _, gap := range newGaps {
			gaps = append(gaps, outputGap{len(got) + gap.offset, gap.size})
		}
		got = append(got, data...)
		skipped := assertOutputMatches(t, written, got, gaps)
		if int64(len(got)) > limit+limit/2+1 {
			t.Fatalf("%d bytes framed, want at most 1.5 times the limit of %d", len(got), limit)
		}
		if skipped > 0 && int64(len(written)) <= limit && !lowMemory {
			t.Fatalf("%d of %d bytes skipped, want none within the limit of %d", skipped, len(written), limit)
		}
	})
}

// Output up to the limit is complete. Beyond the limit, its head and tail are complete.
func TestOutputKeepsHeadAndTail(t *testing.T) {
	for _, tt := range []struct {
		name         string
		total, limit int
	}{
		{"just the limit", 1 << 20, 1 << 20},
		{"twice", 2 << 20, 1 << 20},
		{"hundred times", 100 << 20, 1 << 20},
		{"small", 1000, 100},
		{"ring in a file", 40 << 20, 8 << 20},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			buf, err := NewBuffer(int64(tt.limit), func() (*os.File, error) { return os.CreateTemp(dir, "") })
			if err != nil {
				t.Fatal(err)
			}
			defer buf.Close()
			written := make([]byte, tt.total)
			for i := range written {
				written[i] = byte(i * 7 >> 3)
			}
			for rest := written; len(rest) > 0; {
				n := min(len(rest), 50000)
				buf.Write(rest[:n], 0)
				buf.Flush(0)
				rest = rest[n:]
			}
			buf.Finish(1)
			data, gaps := collectFrames(t, buf, 1)
			skipped := assertOutputMatches(t, written, data, gaps)
			half := tt.limit / 2
			if tt.total <= tt.limit && skipped != 0 {
				t.Errorf("%d bytes skipped, want none within the limit", skipped)
			}
			if !bytes.Equal(data[:half], written[:half]) ||
				!bytes.Equal(data[len(data)-half:], written[len(written)-half:]) {
				t.Error("the head or tail of the output is incomplete")
			}
			if len(data) > tt.limit*3/2 {
				t.Errorf("%d bytes framed, want at most 1.5 times the limit", len(data))
			}
		})
	}
}

// The middle of the output is framed at no more than middleRate, and only up to half the limit.
func TestOutputMiddleRate(t *testing.T) {
	buf, err := NewBuffer(1<<20, nil)
	if err != nil {
		t.Fatal(err)
	}
	buf.Write(make([]byte, 1<<19), 0)
	buf.Flush(0)
	if buf.NextSeq() != 17 {
		t.Fatalf("the first half uses %d frames, want 16", buf.NextSeq()-1)
	}
	before := buf.NextSeq()
	framed := func() (n int64) {
		data, _ := collectFrames(t, buf, before)
		return int64(len(data))
	}
	for atMS := uint64(1); atMS <= 20000; atMS++ {
		buf.Write(make([]byte, 1<<10), atMS) // 1 MB/s
		buf.Flush(atMS)
		if atMS == 4000 {
			if got := framed(); got > 4*middleRate+middleBurst || got < 3*middleRate {
				t.Errorf("%d bytes framed in 4s, want about middleRate per second", got)
			}
		}
	}
	if got := framed(); got != 1<<19 {
		t.Errorf("%d bytes of the middle, want half the limit", got)
	}
	if _, ok := buf.Flush(20001); ok {
		t.Error("Flush requested another call although nothing can be framed before the end")
	}
}

// Occasional output is framed immediately, and continuous output five times per second.
func TestOutputFlushInterval(t *testing.T) {
	buf, err := NewBuffer(1<<20, nil)
	if err != nil {
		t.Fatal(err)
	}
	for atMS := uint64(0); atMS < 1000; atMS += 10 {
		buf.Write([]byte("x"), atMS)
		buf.Flush(atMS)
	}
	if n := buf.NextSeq() - 1; n < 5 || n > 6 {
		t.Errorf("%d frames in a second of constant output, want 5 or 6", n)
	}
	buf.Flush(1500)
	before := buf.NextSeq()
	buf.Write([]byte("y"), 2000)
	buf.Flush(2000)
	if buf.NextSeq() != before+1 {
		t.Error("output after an idle period was not framed at once")
	}
}

// If a command writes a byte now and then while no node is reachable, the frames must not take much more memory than
// the output.
func TestOutputMergesSmallFrames(t *testing.T) {
	dir := t.TempDir()
	for name, memory := range map[string]int64{"in memory": maxMemoryBytes, "on disk": 0} {
		buf, err := NewBuffer(0, func() (*os.File, error) { return os.CreateTemp(dir, "") })
		if err != nil {
			t.Fatal(err)
		}
		defer buf.Close()
		buf.memoryLimit = memory
		var written []byte
		for atMS := uint64(0); atMS < 24*3600*1000; atMS += 1000 {
			buf.Write([]byte{byte(atMS / 1000)}, atMS)
			written = append(written, byte(atMS/1000))
			buf.Flush(atMS)
		}
		if maxFrames := mergeThreshold + len(written)/maxFrameSize + 1; len(buf.frames) > maxFrames {
			t.Errorf("%s: %d frames for %d bytes written in a day, want at most %d",
				name, len(buf.frames), len(written), maxFrames)
		}
		if data, gaps := collectFrames(t, buf, 1); len(gaps) > 0 || !bytes.Equal(data, written) {
			t.Errorf("%s: the frames do not match the written output", name)
		}
	}
}

// When the spool is full, further output becomes a single skip frame. Output is kept again once an ack frees up space.
func TestOutputSkipsWhenSpoolIsFull(t *testing.T) {
	dir := t.TempDir()
	buf, err := NewBuffer(1<<30, func() (*os.File, error) { return os.CreateTemp(dir, "") })
	if err != nil {
		t.Fatal(err)
	}
	defer buf.Close()
	buf.memoryLimit, buf.spoolLimit = 2*maxFrameSize, 3*maxFrameSize
	var written []byte
	writeFrames := func(n int) {
		for range n {
			b := bytes.Repeat([]byte{byte(len(written) >> 15)}, maxFrameSize)
			written = append(written, b...)
			buf.Write(b, 1)
		}
	}
	writeFrames(10)
	if len(buf.frames) != 6 || buf.frames[5].covers != 5 {
		t.Fatalf("%d frames kept, the last covers %d, want 6 and 5",
			len(buf.frames), buf.frames[len(buf.frames)-1].covers)
	}
	first, gaps := collectFrames(t, buf, 1)
	next := buf.NextSeq()
	buf.Ack(next)
	writeFrames(4)
	second, laterGaps := collectFrames(t, buf, next)
	if len(laterGaps) != 0 || len(second) != 4*maxFrameSize {
		t.Errorf("after the ack: %d bytes kept and %d skips, want 4 full frames and no skips",
			len(second), len(laterGaps))
	}
	assertOutputMatches(t, written, append(first, second...), gaps)
}

// G3: the spool may be reused only after its last frame is acknowledged.
func TestOutputKeepsLastSpooledFrame(t *testing.T) {
	dir := t.TempDir()
	buf, err := NewBuffer(1<<30, func() (*os.File, error) { return os.CreateTemp(dir, "") })
	if err != nil {
		t.Fatal(err)
	}
	defer buf.Close()
	buf.memoryLimit = 0
	var written []byte
	writeFrame := func(fill byte) {
		frame := bytes.Repeat([]byte{fill}, maxFrameSize)
		written = append(written, frame...)
		buf.Write(frame, 0)
	}

	writeFrame('a')
	writeFrame('b')
	buf.Ack(2)
	writeFrame('c')
	writeFrame('d')

	if data, _ := collectFrames(t, buf, 2); !bytes.Equal(data, written[maxFrameSize:]) {
		t.Error("the unacknowledged frames differ from what was written")
	}
}

func TestOutputSkipsUnreadableSpool(t *testing.T) {
	dir := t.TempDir()
	buf, err := NewBuffer(1<<30, func() (*os.File, error) { return os.CreateTemp(dir, "") })
	if err != nil {
		t.Fatal(err)
	}
	defer buf.Close()
	buf.memoryLimit = 0
	buf.Write(make([]byte, maxFrameSize), 0)
	buf.spool.Close()
	frame, nextSeq, err := buf.ReadFrame(1)
	if err == nil || frame.Kind != wire.FrameSkip || frame.SkippedBytes != maxFrameSize || nextSeq != 2 {
		t.Errorf("ReadFrame = %+v, %v, want a skip of one full frame and an error", frame, err)
	}
	if again, _, err := buf.ReadFrame(1); err != nil || again.Kind != wire.FrameSkip ||
		again.SkippedBytes != maxFrameSize {
		t.Errorf("second ReadFrame = %+v, %v, want the same skip and no error", again, err)
	}
}

func BenchmarkOutput(b *testing.B) {
	p := make([]byte, 32<<10)
	b.SetBytes(int64(len(p)))
	buf, err := NewBuffer(1<<20, nil)
	if err != nil {
		b.Fatal(err)
	}
	start := time.Now()
	for b.Loop() {
		atMS := uint64(time.Since(start).Milliseconds())
		buf.Write(p, atMS)
		buf.Flush(atMS)
		buf.Ack(buf.NextSeq())
	}
}
