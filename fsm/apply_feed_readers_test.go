package fsm

import (
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func (h *harness) readerCursor(name string) uint64 {
	for _, r := range h.store.View().FeedReaders() {
		if r.Name == name {
			return r.Next
		}
	}
	return 0
}

func TestMoveReaderNeverMovesBackward(t *testing.T) {
	h := newHarness(t)
	move := func(name string, next uint64) any {
		return h.applyAsLeader(&MoveReader{Reader: model.FeedReader{Name: name, Next: next}})
	}
	mustAccept(t, move("b", 5))
	mustAccept(t, move("a", 7))
	mustAccept(t, move("b", 9))
	mustAccept(t, move("b", 6)) // a delayed proposal
	if h.readerCursor("a") != 7 || h.readerCursor("b") != 9 {
		t.Errorf("readers = %v, want a at 7 and b at 9", h.store.View().FeedReaders())
	}
	mustAccept(t, move("a", 0))
	if len(h.store.View().FeedReaders()) != 1 {
		t.Errorf("readers = %v, want the ended reader removed", h.store.View().FeedReaders())
	}
	mustReject(t, move("", 1), model.CodeInvalid)
}

// A search server's reader starts at the first event after the server was configured. Restoring a backup does not move
// the reader back.
func TestSearchServersHaveFeedReaders(t *testing.T) {
	h := newHarnessWithRules(t, noRules)
	applySettings := func(id, settings string) {
		mustAccept(t, h.applyAsLeader(&ApplyConfig{ID: id, Last: true, Settings: []byte(settings)}))
	}
	applySettings("before", `{"elasticsearch":"http://a"}`)
	if len(h.store.View().FeedReaders()) != 0 {
		t.Fatal("a reader was created under the rules of the first release")
	}

	mustAccept(t, h.apply(NewestRules()))
	applySettings("none", `{}`)
	applySettings("one", `{"elasticsearch":"http://a"}`)
	firstSeq := h.readerCursor(model.ReaderElasticsearch)
	if firstSeq != h.store.View().NextEventSeq() {
		t.Errorf("reader starts at event %d, want %d", firstSeq, h.store.View().NextEventSeq())
	}

	parts := h.takeBackup(false)
	applySettings("another", `{"elasticsearch":"http://b","opensearch":"http://c"}`)
	if h.readerCursor(model.ReaderElasticsearch) != firstSeq ||
		h.readerCursor(model.ReaderOpensearch) <= firstSeq {
		t.Errorf("readers = %v, want Elasticsearch unchanged and OpenSearch at a later event",
			h.store.View().FeedReaders())
	}

	mustAccept(t,
		h.applyAsLeader(&MoveReader{
			Reader: model.FeedReader{Name: model.ReaderElasticsearch, Next: firstSeq + 1},
		}))
	h.restore("r", parts)
	if h.readerCursor(model.ReaderElasticsearch) != firstSeq+1 {
		t.Errorf("after a restore: cursor = %d, want %d", h.readerCursor(model.ReaderElasticsearch), firstSeq+1)
	}

	applySettings("off", `{}`)
	if len(h.store.View().FeedReaders()) != 0 {
		t.Errorf("without a server: readers = %v, want none", h.store.View().FeedReaders())
	}
}
