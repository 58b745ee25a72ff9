package ingest

import (
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/fsm"
)

// What a machine may have stored in one run is bounded by the state machine (fsm.MostStored). A broken or hostile one could still fill the log
// with what is hardly stored. So small pieces of output are held to a pace here, of which an honest wrapper stays far below: it makes ten a
// second at most, also while it catches up, since small ones that wait are put together.
const (
	freePieces = 1000                  // of a target, before they are counted: most commands have fewer
	pieceEvery = 50 * time.Millisecond // in the long run
	pieceBurst = 500
	largePiece = 4 << 10 // bytes from which on one is not counted: output_limit bounds how many there can be
)

// admitted is what of a report may be committed now.
type admitted struct {
	updates []saltpeter.Update
	cost    int  // to be spent once they are committed
	later   bool // numbered ones were left out, which are to come again
}

// admit looks at a report. What a machine sends beyond the bytes that are stored goes on as their number.
func (l *Leader) admit(v *fsm.View, rep *saltpeter.Report) (out admitted) {
	t, known := v.Target(rep.Ref)
	if t.Done || t.Won && t.Nonce != rep.Nonce {
		return admitted{} // nothing of it would be taken
	}
	most, room, next := mostStored(v, rep.Ref), l.pieces.Room(rep.Ref), t.NextSeq
	for _, w := range rep.Updates {
		if w.Seq != 0 && out.later {
			continue
		}
		if known && t.Stored+uint64(len(w.Data)) > most {
			w = saltpeter.Update{Kind: saltpeter.UpdateSkip, Seq: w.Seq, AtMillis: w.AtMillis, Skipped: uint64(len(w.Data))}
		}
		if cost := costOf(&w, next); cost > 0 && out.cost+cost > room {
			out.later = true
			continue
		} else if w.Seq != 0 {
			out.cost += cost
			next = max(next, w.Seq+max(w.Covers, 1))
			t.Stored += uint64(len(w.Data))
		}
		out.updates = append(out.updates, w)
	}
	return out
}

// costOf says as how many pieces an update counts, of which the state machine expects the number next.
func costOf(w *saltpeter.Update, next uint64) int {
	inPlace := w.Seq == next
	if w.Seq == 0 || inPlace && (w.Seq <= freePieces || len(w.Data) >= largePiece) {
		return 0
	}
	return 1 + len(w.Data)/largePiece
}

func mostStored(v *fsm.View, ref saltpeter.TargetRef) uint64 {
	if _, def, ok := runOf(v, ref); ok {
		return fsm.MostStored(def)
	}
	return 0
}
