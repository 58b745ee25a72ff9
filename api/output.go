package api

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// OutputPiece is the JSON form of a chunk of a machine's output.
type OutputPiece struct {
	Run     string `json:"run"`
	Machine string `json:"machine"`
	// Offset and Next are the byte offsets at which this chunk and the next one begin.
	Offset int64 `json:"offset"`
	Next   int64 `json:"next_offset"`
	Size   int64 `json:"size"` // total number of bytes stored so far
	// Final is true if the output is complete: nothing more will be added to it.
	Final bool `json:"final"`
	// LeftOut is the number of bytes that exceeded output_limit or are no longer stored. Gaps has their positions.
	LeftOut uint64 `json:"left_out"`
	// Dropped reports whether the run's output is no longer stored. Gaps has the reason.
	Dropped bool              `json:"dropped,omitempty"`
	Gaps    []model.OutputGap `json:"gaps"`
	// Encoding is the encoding of Data: "utf-8", or "base64" if the bytes are not valid UTF-8.
	Encoding string `json:"encoding"`
	Data     string `json:"data"`
}

// Stretch is a contiguous part of a machine's output. It also describes the gap (the missing bytes) after it, if any.
type Stretch struct {
	Text []byte
	// LeftOut is the number of bytes that are missing after Text, or 0 if no gap follows.
	LeftOut uint64
	// Remark is a message that describes the gap to users.
	Remark string
}

// SplitAtGaps splits a chunk of output at its gaps, the places where bytes are missing. chunkOffset is the chunk's byte
// offset in the whole output, and isLastChunk is true if no more output follows.
//
// Without the split, the text before and after a gap would look like one line.
func SplitAtGaps(text []byte, chunkOffset int64, gaps []model.OutputGap, isLastChunk bool) (parts []Stretch) {
	rest, restOffset := text, chunkOffset
	for _, gap := range gaps {
		pos := gap.Offset - restOffset
		inside := pos >= 0 && pos < int64(len(rest))
		// A gap at the very end of a chunk belongs to the next chunk, if there is one.
		atEndOfOutput := isLastChunk && pos == int64(len(rest))
		if inside || atEndOfOutput {
			parts = append(parts, Stretch{Text: slices.Clip(rest[:pos]), LeftOut: gap.Bytes, Remark: gap.Placeholder()})
			rest, restOffset = rest[pos:], gap.Offset
		}
	}
	return append(parts, Stretch{Text: rest})
}

// MarkGaps returns a copy of a chunk of output, with a marker line inserted wherever bytes are missing. Each marker
// states the number of missing bytes. The parameters are the same as for [SplitAtGaps].
func MarkGaps(text []byte, chunkOffset int64, gaps []model.OutputGap, isLastChunk bool) []byte {
	var out []byte
	for _, part := range SplitAtGaps(text, chunkOffset, gaps, isLastChunk) {
		out = append(out, part.Text...)
		if part.LeftOut == 0 {
			continue
		}

		// Put the marker on a line of its own. An earlier chunk may have ended in the middle of a line.
		endsMidLine := len(out) > 0 && !bytes.HasSuffix(out, []byte("\n"))
		followsEarlierChunk := len(out) == 0 && chunkOffset > 0
		if endsMidLine || followsEarlierChunk {
			out = append(out, '\n')
		}
		out = fmt.Appendln(out, part.Remark)
	}
	return out
}
