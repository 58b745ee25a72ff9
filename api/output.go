package api

import (
	"bytes"
	"fmt"

	"github.com/syscollective/saltpeter"
)

// OutputPiece is the JSON form of a chunk of a machine's output.
type OutputPiece struct {
	Run     string `json:"run"`
	Machine string `json:"machine"`
	// Offset and Next are the byte offsets at which this chunk and the next one begin.
	Offset int64 `json:"offset"`
	Next   int64 `json:"next_offset"`
	Size   int64 `json:"size"` // total number of bytes stored so far
	// Final reports whether the output is complete, so that no more will be stored.
	Final bool `json:"final"`
	// LeftOut is the number of bytes that exceeded output_limit or are no longer stored. Gaps has their positions.
	LeftOut uint64 `json:"left_out"`
	// Dropped reports whether the run's output is no longer stored. Gaps has the reason.
	Dropped bool                  `json:"dropped,omitempty"`
	Gaps    []saltpeter.OutputGap `json:"gaps"`
	// Encoding is the encoding of Data: "utf-8", or "base64" if the bytes are not valid UTF-8.
	Encoding string `json:"encoding"`
	Data     string `json:"data"`
}

// Stretch is a contiguous part of a machine's output, together with the gap that follows it.
type Stretch struct {
	Text []byte
	// LeftOut is the number of bytes that are missing after Text, or 0 if no gap follows.
	LeftOut uint64
	// Remark is a message that describes the gap to users.
	Remark string
}

// Stretches splits a chunk of output at each gap, a place where bytes are missing. This keeps the text before and after
// a gap from being read as one line. chunkOffset is the chunk's byte offset in the whole output.
//
// A gap at the very end of the chunk is left for the next chunk, unless isLastChunk is true.
func Stretches(text []byte, chunkOffset int64, gaps []saltpeter.OutputGap, isLastChunk bool) (parts []Stretch) {
	for _, gap := range gaps {
		n := gap.Offset - chunkOffset
		inside := n >= 0 && n < int64(len(text))
		atEndOfOutput := isLastChunk && n == int64(len(text))
		if inside || atEndOfOutput {
			parts = append(parts, Stretch{text[:n:n], gap.Bytes, gap.Placeholder()})
			text = text[n:]
			chunkOffset = gap.Offset
		}
	}
	return append(parts, Stretch{Text: text})
}

// Marked returns a chunk of output with a marker line inserted at each gap. The marker says how many bytes are missing.
// The parameters are the same as for [Stretches].
func Marked(text []byte, chunkOffset int64, gaps []saltpeter.OutputGap, isLastChunk bool) []byte {
	var out []byte
	for _, part := range Stretches(text, chunkOffset, gaps, isLastChunk) {
		out = append(out, part.Text...)
		if part.LeftOut == 0 {
			continue
		}
		endsMidLine := len(out) > 0 && !bytes.HasSuffix(out, []byte("\n"))
		followsEarlierChunk := len(out) == 0 && chunkOffset > 0
		if endsMidLine || followsEarlierChunk {
			out = append(out, '\n')
		}
		out = fmt.Appendln(out, part.Remark)
	}
	return out
}
