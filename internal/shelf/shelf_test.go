package shelf

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

func open(t *testing.T) *Shelf {
	t.Helper()
	dir := t.TempDir()
	s, err := Open(filepath.Join(dir, "shelf"))
	if err != nil {
		t.Fatal(err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Fatalf("the file has a name: %v", left)
	}
	return s
}

func TestItemsAreReadWhereverTheyAre(t *testing.T) {
	full := open(t)
	full.file.Close() // every write fails
	for name, s := range map[string]*Shelf{"file": open(t), "none": nil, "full": full} {
		data := []byte("0123456789")
		first, second := s.Put(data), s.Put(bytes.Repeat(data, 1000))
		data[0] = 'x'
		if got := string(first.All()) + string(second.Part(9995, 9998, Sum([]byte("567")))); got != "0123456789567" {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestTheRoomOfUnreachableItemsIsUsedAgain(t *testing.T) {
	s := open(t)
	kept := s.Put(bytes.Repeat([]byte("k"), 5000))
	s.Put(make([]byte, 5000))
	end := s.end
	for deadline, freed := time.Now().Add(time.Minute), 0; freed == 0; {
		if time.Now().After(deadline) {
			t.Fatal("nothing was freed")
		}
		runtime.GC()
		s.mu.Lock()
		freed = len(s.free[roomFor(5000)])
		s.mu.Unlock()
	}
	if s.Put(make([]byte, 4990)); s.end != end || bytes.Count(kept.All(), []byte("k")) != 5000 {
		t.Errorf("the file grew from %d to %d bytes, or the item that is kept has changed", end, s.end)
	}
}

func TestChangedBytesAreNeverGivenOut(t *testing.T) {
	s := open(t)
	item := s.Put([]byte("0123456789"))
	s.file.WriteAt([]byte("x"), 3)
	for name, read := range map[string]func(){"all": func() { item.All() }, "part": func() { item.Part(2, 5, Sum([]byte("234"))) }} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, "wrong checksum") {
					t.Errorf("%s: %s", name, got)
				}
			}()
			read()
		}()
	}
}
