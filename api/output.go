package api

import (
	"bytes"
	"fmt"

	"github.com/syscollective/saltpeter"
)

// OutputPiece is a piece of a machine's output in JSON.
type OutputPiece struct {
	Run      string          `json:"run"`
	Machine  string          `json:"machine"`
	Offset   int64           `json:"offset"`
	Next     int64           `json:"next_offset"`
	Size     int64           `json:"size"` // stored by now
	Final    bool            `json:"final"`
	LeftOut  uint64          `json:"left_out"`          // bytes beyond output_limit, or gone; see Gaps
	Dropped  bool            `json:"dropped,omitempty"` // the run's output is gone; Gaps has the reason
	Gaps     []saltpeter.Gap `json:"gaps"`
	Encoding string          `json:"encoding"` // of Data: "utf-8", or "base64" where the bytes are not UTF-8
	Data     string          `json:"data"`
}

// Stretch is a part of an output, and how many bytes were left out behind it.
type Stretch struct {
	Text    []byte
	LeftOut uint64
	Remark  string // says so to readers
}

// Stretches takes output apart where bytes were left out, so that nobody reads two halves as one line. The text begins at offset from. What
// was left out at its end belongs to what follows, unless it is the last.
func Stretches(text []byte, from int64, gaps []saltpeter.Gap, last bool) (list []Stretch) {
	for _, g := range gaps {
		if n := g.Offset - from; n >= 0 && (n < int64(len(text)) || n == int64(len(text)) && last) {
			list = append(list, Stretch{text[:n:n], g.Bytes, g.Remark()})
			text, from = text[n:], g.Offset
		}
	}
	return append(list, Stretch{Text: text})
}

// Marked is Stretches as one text: a line of its own says where bytes were left out.
func Marked(text []byte, from int64, gaps []saltpeter.Gap, last bool) []byte {
	var out []byte
	for _, s := range Stretches(text, from, gaps, last) {
		if out = append(out, s.Text...); s.LeftOut == 0 {
			continue
		}
		if len(out) > 0 && !bytes.HasSuffix(out, []byte("\n")) || len(out) == 0 && from > 0 {
			out = append(out, '\n')
		}
		out = fmt.Appendln(out, s.Remark)
	}
	return out
}
