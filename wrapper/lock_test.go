package wrapper

import (
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper/internal/runfiles"
)

// A wrapper reports a held lock, unless the holder is another wrapper for the same run and machine.
func TestSessionLeavesRunToWrapperThatHoldsItsLock(t *testing.T) {
	for _, tt := range []struct {
		name, lockfile, holderRun, holderMachine string
		wantLocked                               bool
	}{
		{"same run", "", "job_1", "m1", false},
		{"earlier run", "", "job_0", "m1", true},
		{"other machine", "", "job_1", "m2", true},
		{"earlier run with lockfile", filepath.Join(t.TempDir(), "lock"), "job_0", "m1", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				locker := runfiles.NewFileLocker(t.TempDir(), "", &runfiles.FileJournal{})
				release, err := locker.Acquire(t.Context(), LockRequest{
					Path: tt.lockfile, Job: "job", Run: tt.holderRun, Machine: tt.holderMachine,
				})
				if err != nil {
					t.Fatal(err)
				}
				defer release()
				f := newSessionFixture(t, 1, printThenExit("", 0, 0))
				f.deps.Locker = locker
				target := f.state.targets[0]
				target.entry.AllowOverlap = false
				target.entry.Lockfile = tt.lockfile

				f.start(t)
				f.waitForExit(t, time.Minute)

				isLocked := slices.Contains(target.updates, wire.TypeLocked)
				if isLocked != tt.wantLocked || f.executor.executedCount() != 0 {
					t.Errorf("updates = %v, %d executions, want locked = %v and none",
						target.updates, f.executor.executedCount(), tt.wantLocked)
				}
			})
		})
	}
}
