package fsm

import (
	"testing"

	"github.com/syscollective/saltpeter"
)

func (w *world) next(name string) uint64 {
	for _, r := range w.m.View().Readers() {
		if r.Name == name {
			return r.Next
		}
	}
	return 0
}

func TestReadersGoOnAndNeverBack(t *testing.T) {
	w := newWorld(t)
	move := func(name string, next uint64) any {
		return w.plan(&MoveReader{Reader: saltpeter.Reader{Name: name, Next: next}})
	}
	mustDone(t, move("b", 5))
	mustDone(t, move("a", 7))
	mustDone(t, move("b", 9))
	mustDone(t, move("b", 6)) // a proposal that comes late
	if w.next("a") != 7 || w.next("b") != 9 {
		t.Errorf("readers: %v", w.m.View().Readers())
	}
	mustDone(t, move("a", 0))
	if len(w.m.View().Readers()) != 1 {
		t.Errorf("an ended reader is there: %v", w.m.View().Readers())
	}
	mustRefuse(t, move("", 1), saltpeter.CodeInvalid)
}

// Documents begin with the first event after a search server was set, and a restored backup takes none of them back.
func TestSearchServersAreReadersOfTheEvents(t *testing.T) {
	w := newWorld(t)
	set := func(id, settings string) {
		mustDone(t, w.plan(&ApplyConfig{ID: id, Last: true, Settings: []byte(settings)}))
	}
	set("before", `{"elasticsearch":"http://a"}`)
	if len(w.m.View().Readers()) != 0 {
		t.Fatal("a program of the first release would not have this reader")
	}
	mustDone(t, w.do(NewestRules()))
	set("none", `{}`)
	set("one", `{"elasticsearch":"http://a"}`)
	began := w.next(saltpeter.ReaderElasticsearch)
	if began != w.m.View().FeedNext() {
		t.Errorf("it begins with event %d, not %d", began, w.m.View().FeedNext())
	}
	parts := w.save(false)
	set("another", `{"elasticsearch":"http://b","opensearch":"http://c"}`)
	if w.next(saltpeter.ReaderElasticsearch) != began || w.next(saltpeter.ReaderOpensearch) <= began {
		t.Errorf("readers: %v", w.m.View().Readers())
	}
	mustDone(t, w.plan(&MoveReader{Reader: saltpeter.Reader{Name: saltpeter.ReaderElasticsearch, Next: began + 1}}))
	w.restore("r", parts)
	if w.next(saltpeter.ReaderElasticsearch) != began+1 {
		t.Errorf("after a restore it stands at %d, not %d", w.next(saltpeter.ReaderElasticsearch), began+1)
	}
	set("off", `{}`)
	if len(w.m.View().Readers()) != 0 {
		t.Errorf("readers without a server: %v", w.m.View().Readers())
	}
}
