package fsm

import (
	"testing"

	"github.com/syscollective/saltpeter"
)

func (h *harness) readerCursor(name string) uint64 {
	for _, r := range h.store.View().Readers() {
		if r.Name == name {
			return r.Next
		}
	}
	return 0
}

func TestMoveReaderNeverMovesBackward(t *testing.T) {
	h := newHarness(t)
	move := func(name string, next uint64) any {
		return h.applyAsLeader(&MoveReader{Reader: saltpeter.FeedReader{Name: name, Next: next}})
	}
	mustAccept(t, move("b", 5))
	mustAccept(t, move("a", 7))
	mustAccept(t, move("b", 9))
	mustAccept(t, move("b", 6)) // a delayed proposal
	if h.readerCursor("a") != 7 || h.readerCursor("b") != 9 {
		t.Errorf("readers: %v", h.store.View().Readers())
	}
	mustAccept(t, move("a", 0))
	if len(h.store.View().Readers()) != 1 {
		t.Errorf("an ended reader is there: %v", h.store.View().Readers())
	}
	mustReject(t, move("", 1), saltpeter.CodeInvalid)
}

// A search server's reader starts at the first event after the server was configured. Restoring a backup does not move
// the reader back.
func TestSearchServersHaveFeedReaders(t *testing.T) {
	h := newHarness(t)
	applySettings := func(id, settings string) {
		mustAccept(t, h.applyAsLeader(&ApplyConfig{ID: id, Last: true, Settings: []byte(settings)}))
	}
	applySettings("before", `{"elasticsearch":"http://a"}`)
	if len(h.store.View().Readers()) != 0 {
		t.Fatal("a program of the first release would not have this reader")
	}
	mustAccept(t, h.apply(NewestRules()))
	applySettings("none", `{}`)
	applySettings("one", `{"elasticsearch":"http://a"}`)
	firstSeq := h.readerCursor(saltpeter.ReaderElasticsearch)
	if firstSeq != h.store.View().NextEventSeq() {
		t.Errorf("it begins with event %d, not %d", firstSeq, h.store.View().NextEventSeq())
	}
	parts := h.takeBackup(false)
	applySettings("another", `{"elasticsearch":"http://b","opensearch":"http://c"}`)
	if h.readerCursor(saltpeter.ReaderElasticsearch) != firstSeq ||
		h.readerCursor(saltpeter.ReaderOpensearch) <= firstSeq {
		t.Errorf("readers: %v", h.store.View().Readers())
	}
	mustAccept(t,
		h.applyAsLeader(&MoveReader{
			Reader: saltpeter.FeedReader{Name: saltpeter.ReaderElasticsearch, Next: firstSeq + 1},
		}))
	h.restore("r", parts)
	if h.readerCursor(saltpeter.ReaderElasticsearch) != firstSeq+1 {
		t.Errorf("after a restore it stands at %d, not %d", h.readerCursor(saltpeter.ReaderElasticsearch), firstSeq+1)
	}
	applySettings("off", `{}`)
	if len(h.store.View().Readers()) != 0 {
		t.Errorf("readers without a server: %v", h.store.View().Readers())
	}
}
