package api

import (
	"fmt"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// Each gap must appear exactly once and at the right position, whatever the chunk size is.
func TestStretchesShowsEachGapOnce(t *testing.T) {
	const text = "begin|middle|end"
	gaps := []model.OutputGap{
		{Offset: 0, Bytes: 1}, {Offset: 5, Bytes: 2}, {Offset: 12, Bytes: 3}, {Offset: 16, Bytes: 4},
	}
	const want = "<1>begin<2>|middle<3>|end<4>"
	for size := 1; size <= len(text); size++ {
		rendered := ""
		for offset := 0; offset < len(text); offset += size {
			end := min(offset+size, len(text))
			for _, s := range SplitAtGaps([]byte(text[offset:end]), int64(offset), gaps, end == len(text)) {
				rendered += string(s.Text)
				if s.LeftOut > 0 {
					rendered += fmt.Sprintf("<%d>", s.LeftOut)
				}
			}
		}
		if rendered != want {
			t.Errorf("in pieces of %d bytes: %s, want %s", size, rendered, want)
		}
	}
	if got := SplitAtGaps(nil, 0, nil, true); len(got) != 1 || len(got[0].Text) != 0 {
		t.Errorf("Stretches(nil) = %v, want one empty stretch", got)
	}
}
