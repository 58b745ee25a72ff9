package grep

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
)

// BlockBytes is how much output is searched at a time. A longer line is searched in overlapping pieces.
const BlockBytes = 32 << 10

// Output is one machine's stored output.
type Output interface {
	io.ReaderAt
	Size() int64
}

// Position is a place in an output. Line counts from 1.
type Position struct{ Offset, Line int64 }

// Start is the beginning of every output.
var Start = Position{Line: 1}

var newline = []byte{'\n'}

// FindLine returns the first line at or after from that has at least the number minLine, and matches p. A nil p
// matches every line. In a very long line, the result is less than BlockBytes before the match.
func FindLine(
	ctx context.Context, output Output, from Position, minLine int64, p *Pattern,
) (at Position, found bool, err error) {
	size := output.Size()
	buf := make([]byte, min(BlockBytes, max(size-from.Offset, 0)))
	for at = from; at.Offset < size; {
		block, err := readBlock(ctx, output, buf, at.Offset)
		if err != nil {
			return at, false, err
		}
		isLast := len(block) < BlockBytes || at.Offset+int64(len(block)) >= size
		if i := bytes.LastIndexByte(block, '\n'); i >= 0 && !isLast {
			block = block[:i+1]
		}
		next := Position{at.Offset + int64(len(block)), at.Line + int64(bytes.Count(block, newline))}

		if next.Line >= minLine && (p == nil || p.MayMatch(block)) {
			position := at
			for line := range bytes.Lines(block) {
				if position.Line >= minLine && (p == nil || p.Match(bytes.TrimSuffix(line, newline))) {
					return position, true, nil
				}
				position = Position{position.Offset + int64(len(line)), position.Line + 1}
			}
		}
		if isLast {
			break
		}
		if next.Line == at.Line {
			next.Offset -= 4 * MaxPatternBytes // a match may be longer than its pattern
		}
		at = next
	}
	return at, false, nil
}

// Locate returns the position of the byte at an offset.
func Locate(ctx context.Context, output Output, offset int64) (Position, error) {
	buf := make([]byte, min(8*BlockBytes, offset))
	at := Start
	for at.Offset < offset {
		block, err := readBlock(ctx, output, buf[:min(int64(len(buf)), offset-at.Offset)], at.Offset)
		if err != nil || len(block) == 0 {
			return at, err
		}
		at = Position{at.Offset + int64(len(block)), at.Line + int64(bytes.Count(block, newline))}
	}
	return at, nil
}

func readBlock(ctx context.Context, output Output, buf []byte, offset int64) ([]byte, error) {
	n, err := output.ReadAt(buf, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read output: %w", err)
	}
	return buf[:n], ctx.Err()
}
