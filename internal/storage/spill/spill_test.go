package spill

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"weak"

	"github.com/syscollective/saltpeter/internal/test/await"
)

func mustOpen(t *testing.T) *File {
	t.Helper()
	dir := t.TempDir()
	spill, err := Open(filepath.Join(dir, "shelf"))
	if err != nil {
		t.Fatal(err)
	}
	if remaining, _ := os.ReadDir(dir); len(remaining) > 0 {
		t.Fatalf("the file was not unlinked: %v", remaining)
	}
	return spill
}

func TestReadItemsFromFileAndHeap(t *testing.T) {
	full := mustOpen(t)
	full.file.Close() // every write fails
	for name, spill := range map[string]*File{"file": mustOpen(t), "none": nil, "full": full} {
		data := []byte("0123456789")
		first, second := spill.Put(data), spill.Put(bytes.Repeat(data, 1000))
		data[0] = 'x'
		if got := string(first.Bytes()) +
			string(second.ReadRange(9995, 9998, RangeChecksum([]byte("567")))); got != "0123456789567" {
			t.Errorf("%s: read %q, want \"0123456789567\"", name, got)
		}
	}
}

func TestPutReusesSlotOfUnreachableItem(t *testing.T) {
	spill := mustOpen(t)
	kept := spill.Put(bytes.Repeat([]byte("k"), 5000))
	spill.Put(make([]byte, 5000))
	end := spill.end
	waitForFreeSlots(t, spill, 1)
	spill.Put(make([]byte, 4990))
	if spill.end != end || bytes.Count(kept.Bytes(), []byte("k")) != 5000 {
		t.Errorf("file size was %d and is %d, want the slot reused and the kept item intact", end, spill.end)
	}
}

func TestReadPanicsOnCorruptedData(t *testing.T) {
	spill := mustOpen(t)
	item := spill.Put([]byte("0123456789"))
	spill.file.WriteAt([]byte("x"), 3)
	for name, read := range map[string]func(){
		"all": func() { item.Bytes() }, "part": func() { item.ReadRange(2, 5, RangeChecksum([]byte("234"))) },
	} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, "wrong checksum") {
					t.Errorf("%s: panic = %s, want \"wrong checksum\"", name, got)
				}
			}()
			read()
		}()
	}
}

func TestPutUsesHeapWhileDiskIsFull(t *testing.T) {
	spill, freeSpace := mustOpen(t), uint64(9999)
	spill.FreeSpace = func() uint64 { return freeSpace }
	data := bytes.Repeat([]byte("x"), 10_000)
	if item := spill.Put(data); spill.end != 0 || !bytes.Equal(item.Bytes(), data) {
		t.Errorf("disk full: the file has %d bytes, the item %d; want an empty file and an intact item",
			spill.end, len(item.Bytes()))
	}
	freeSpace++
	if item := spill.Put(data); item.heap != nil || !bytes.Equal(item.Bytes(), data) {
		t.Errorf("disk not full: %d of %d bytes are on the heap, want none and an intact item",
			len(item.heap), len(item.Bytes()))
	}
}

func TestUnreachableItemsReturnDiskSpace(t *testing.T) {
	// Items below the block size share blocks, and growing items never fit a freed slot.
	for name, size := range map[string]func(int) int{
		"small":   func(int) int { return 200 },
		"growing": func(i int) int { return 3000 + 7*i },
	} {
		t.Run(name, func(t *testing.T) {
			const count, keepEvery = 2000, 500
			spill := mustOpen(t)
			content := func(i int) []byte { return bytes.Repeat([]byte{byte(i%255 + 1)}, size(i)) }
			items := make([]*StoredBytes, count)
			for i := range items {
				items[i] = spill.Put(content(i))
			}
			full := spill.DiskUsage()
			for i := range items {
				if i%keepEvery != 1 {
					items[i] = nil
				}
			}
			waitForFreeSlots(t, spill, count-count/keepEvery)
			if remaining := spill.DiskUsage(); remaining >= full/10 {
				t.Errorf("%d of %d bytes are still allocated, want less than a tenth", remaining, full)
			}
			for i := 1; i < count; i += keepEvery {
				if reused := spill.Put(content(i + 1)); !bytes.Equal(reused.Bytes(), content(i+1)) {
					t.Errorf("item %d differs in a reused slot", i+1)
				}
				if !bytes.Equal(items[i].Bytes(), content(i)) {
					t.Errorf("item %d has changed", i)
				}
			}
		})
	}
}

// waitForFreeSlots runs the garbage collector until at least want slots are free.
func waitForFreeSlots(t *testing.T, spill *File, want int) {
	t.Helper()
	await.NoError(t, "free slots", func() error {
		runtime.GC()
		spill.mu.Lock()
		defer spill.mu.Unlock()
		free := 0
		for _, offsets := range spill.free {
			free += len(offsets)
		}
		if free < want {
			return fmt.Errorf("%d slots were freed, want %d", free, want)
		}
		return nil
	})
}

// A node that restarts within its process drops its state, to which the file's callbacks refer.
func TestFileDoesNotKeepItsOwnerAlive(t *testing.T) {
	type owner struct{ stored *StoredBytes }
	newOwner := func() weak.Pointer[owner] {
		file, err := Open(filepath.Join(t.TempDir(), "spill"))
		if err != nil {
			t.Fatal(err)
		}
		o := &owner{}
		file.OnReadError = func(error) { o.stored = nil }
		o.stored = file.Put([]byte("history"))
		return weak.Make(o)
	}
	dropped := newOwner()

	runtime.GC()

	if dropped.Value() != nil {
		t.Error("the owner is still in memory")
	}
}
