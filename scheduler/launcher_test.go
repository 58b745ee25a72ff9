package scheduler

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
)

// scriptedPinger reports its replies concurrently, and then fails with errHung.
type scriptedPinger struct {
	Launcher
	replies []string
}

func (p scriptedPinger) PingMachines(_ context.Context, _ []string, answered func(string)) error {
	var wg sync.WaitGroup
	for _, machine := range p.replies {
		wg.Go(func() { answered(machine) })
	}
	wg.Wait()
	return errHung
}

func TestPingAndWaitListsEachRequestedMachineOnce(t *testing.T) {
	launcher := scriptedPinger{replies: []string{"a", "stranger", "c", "a"}}

	up, err := PingAndWait(t.Context(), launcher, []string{"c", "b", "a"})

	if !slices.Equal(up, []string{"c", "a"}) || !errors.Is(err, errHung) {
		t.Errorf("PingAndWait = %q, %v, want c, a and the launcher's error", up, err)
	}
}
