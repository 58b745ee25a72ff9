package fsm

import "github.com/syscollective/saltpeter/internal/storage/outlog"

// outputAndFeedWriter lets commands write to a Store's output store and change feed. It implements outputAndFeedSink.
// Any error halts the Store.
type outputAndFeedWriter Store

func (w *outputAndFeedWriter) appendOutput(key outlog.Key, frame outlog.Frame) {
	w.haltOnError(w.output.Append(key, frame))
}

func (w *outputAndFeedWriter) dropOutput(run uint64) { w.haltOnError(w.output.DropRun(run)) }

func (w *outputAndFeedWriter) dropKey(key outlog.Key) { w.haltOnError(w.output.Drop(key)) }

func (w *outputAndFeedWriter) compactOutput(from, to uint64) {
	w.haltOnError(w.output.Compact(from, to))
}

func (w *outputAndFeedWriter) markSegmentsLost(feed bool, lost []outlog.SegmentInfo) {
	if feed {
		w.haltOnError(w.feed.DiscardLostSegments(lost))
		return
	}
	w.haltOnError(w.output.DiscardLostSegments(lost))
}

func (w *outputAndFeedWriter) appendEvent(seq uint64, encoded []byte, limit int64) {
	w.haltOnError(w.feed.Append(seq, encoded, limit))
}

func (w *outputAndFeedWriter) trimFeed(limit int64) { w.haltOnError(w.feed.Trim(limit)) }

func (w *outputAndFeedWriter) reportProgress() { w.progress.Add(1) }

func (w *outputAndFeedWriter) halt(err error) { (*Store)(w).halt(err) }

func (w *outputAndFeedWriter) haltOnError(err error) {
	if err != nil {
		w.halt(err)
	}
}
