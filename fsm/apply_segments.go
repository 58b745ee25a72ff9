package fsm

import (
	"fmt"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// Command output and the change feed are stored in segment files, which are identical on all nodes. Changes to those
// files therefore go through the log, like any other change.

// apply marks the listed segments (files of output or events) as lost, and emits an event about the loss.
func (c *LoseSegments) apply(a *applier) any {
	if len(c.Segments) == 0 || c.Round != a.s.LastLossRound+1 {
		return Done{}
	}
	a.s.LastLossRound = c.Round
	if a.s.recordsTimeOfLoss() {
		a.s.LastLossMillis = a.env.Millis
	}

	lost := make([]outlog.SegmentInfo, len(c.Segments))
	for i, segment := range c.Segments {
		lost[i] = outlog.SegmentInfo{FirstNo: segment.FirstNo, LastNo: segment.LastNo, Gen: segment.Gen}
	}
	a.effects.markSegmentsLost(c.InFeed, lost)

	// The change feed needs a new event after it loses segments, and this event serves that purpose too.
	storeName := "output"
	if c.InFeed {
		storeName = "the change feed"
	}
	a.emitEvent(model.Event{
		Type:  model.EventNodeChanged,
		Actor: a.env.Actor,
		Text:  fmt.Sprintf("%d segments of %s are on no node any more", len(lost), storeName),
	})
	return Done{}
}

func (c *CompactOutput) apply(a *applier) any {
	a.effects.compactOutput(c.From, c.To)
	return Done{}
}
