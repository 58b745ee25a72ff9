package scheduler

import "testing"

type wrappedLauncher struct{ Launcher }

func (l wrappedLauncher) Unwrap() Launcher { return l.Launcher }

type batchingLauncher struct{ Launcher }

func (batchingLauncher) Gathers() bool { return true }

func TestWrappedLauncherKeepsItsAbilities(t *testing.T) {
	launcher := wrappedLauncher{wrappedLauncher{batchingLauncher{}}}

	batcher, canBatch := abilityOf[BatchLauncher](launcher)
	_, canPrestart := abilityOf[Prestarter](launcher)

	if !canBatch || !batcher.Gathers() || canPrestart {
		t.Errorf("it can batch: %t, and prestart: %t; want only the first", canBatch, canPrestart)
	}
}
