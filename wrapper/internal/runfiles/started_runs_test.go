package runfiles

import (
	"os"
	"strconv"
	"testing"
)

func TestStartedRunsAreRememberedInBoundedFile(t *testing.T) {
	path := t.TempDir() + "/started"
	for _, wantNew := range []bool{true, false} {
		for i := range 5000 {
			if isNew := StartedRuns(path).Add(strconv.Itoa(i)); isNew != wantNew {
				t.Fatalf("key %d is new: %t, want %t", i, isNew, wantNew)
			}
		}
	}

	if info, err := os.Stat(path); err != nil || info.Size() > 1<<20 {
		t.Errorf("file = %+v with error %v, want at most 1 MiB", info, err)
	}
}

func TestUnwritableMemoryBlocksNoStart(t *testing.T) {
	for _, path := range []StartedRuns{"/dev/full", "/dev/full", StartedRuns(t.TempDir())} {
		if !path.Add("key") {
			t.Errorf("%s: the key is not new", path)
		}
	}
}
