package sinks

import (
	"bytes"
	"strings"
	"testing"
)

// referenceFilter applies carriage returns to a whole text in the same way as the Python Saltpeter.
func referenceFilter(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		last := ""
		for s := range strings.SplitSeq(line, "\r") {
			if s != "" {
				last = s
			}
		}
		lines[i] = last
	}
	return strings.Join(lines, "\n")
}

// filterInChunks passes text through a carriageReturnFilter, in writes of the given sizes followed by the remainder.
func filterInChunks(text string, limit int64, chunkSizes []byte) string {
	var out bytes.Buffer
	c := carriageReturnFilter{limit: limit}
	c.emit = func(p []byte) error { out.Write(p); return nil }
	c.reread = func(start, size int64) error { out.WriteString(text[start : start+size]); return nil }
	rest := []byte(text)
	for _, chunkSize := range chunkSizes {
		k := min(int(chunkSize), len(rest))
		_ = c.write(rest[:k]) // emit and reread never fail here
		rest = rest[k:]
	}
	_ = c.write(rest)
	_ = c.flush()
	return out.String()
}

func TestCRFilter(t *testing.T) {
	for text, want := range map[string]string{
		"":                        "",
		"\n":                      "\n",
		"\r":                      "",
		"\r\n":                    "\n",
		"\r\r\r\n\r":              "\n",
		"plain":                   "plain",
		"plain\n":                 "plain\n",
		"10%\r50%\r100%\r\n":      "100%\n",
		"10%\r50%\r100%":          "100%",
		"long first\rab\n":        "ab\n", // unlike a terminal, drops all of the overwritten segment
		"dos\r\nlines\r\n":        "dos\nlines\n",
		"\rleading\n":             "leading\n",
		"a\r\rb\r\r\nc\r":         "b\nc",
		"a\n\n\r\nb":              "a\n\n\nb",
		"x\rä€😀\r\n":              "ä€😀\n",
		"one\ntwo\rthree\nfour\r": "one\nthree\nfour",
	} {
		if got := referenceFilter(text); got != want {
			t.Errorf("reference(%q) = %q, want %q", text, got, want)
		}
		if got := ApplyCarriageReturns(text); got != want {
			t.Errorf("ApplyCarriageReturns(%q) = %q, want %q", text, got, want)
		}
		for splitAt := range len(text) + 1 {
			for _, limit := range []int64{0, 1, 3, 100} {
				if got := filterInChunks(text, limit, []byte{byte(splitAt)}); got != want {
					t.Errorf("filter(%q, limit %d) cut at %d = %q, want %q", text, limit, splitAt, got, want)
				}
			}
		}
	}
}

func FuzzCRFilter(f *testing.F) {
	f.Add("10%\r50%\r100%\r\n", uint8(4), []byte{1, 2, 3})
	f.Add("\r\n\r\r\nabc\r", uint8(0), []byte{})
	f.Add("a\rbcdefghij\r\nk\nl\r\r", uint8(3), []byte{2, 0, 9})
	f.Fuzz(func(t *testing.T, text string, limit uint8, chunkSizes []byte) {
		want := referenceFilter(text)
		if got := filterInChunks(text, int64(limit), chunkSizes); got != want {
			t.Errorf("filter(%q, %d, %v) = %q, want %q", text, limit, chunkSizes, got, want)
		}
		if got := ApplyCarriageReturns(text); got != want {
			t.Errorf("ApplyCarriageReturns(%q) = %q, want %q", text, got, want)
		}
	})
}

func TestCRFilterBoundsMemory(t *testing.T) {
	var size int64
	c := carriageReturnFilter{limit: maxSegmentBytes}
	c.emit = func(p []byte) error { size += int64(len(p)); return nil }
	c.reread = func(_, n int64) error { size += n; return nil }
	chunk := bytes.Repeat([]byte("x"), 1<<20)
	for i := range 256 {
		if err := c.write(chunk); err != nil {
			t.Fatal(err)
		}
		if i%64 == 63 {
			if err := c.write([]byte("\r")); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := c.flush(); err != nil {
		t.Fatal(err)
	}
	if retained := cap(c.current.data) + cap(c.previous.data); size != 64<<20 || retained > 4*maxSegmentBytes {
		t.Errorf("%d bytes written, %d retained; want %d and at most %d", size, retained, 64<<20, 4*maxSegmentBytes)
	}
}
