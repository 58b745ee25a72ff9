package sim

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/client"
)

// If the parts of a backup overtook each other, they would have to be sent again one by one.
func TestRestoreThroughFarNodeSendsPartsTogether(t *testing.T) {
	const roundTrip = 100 * time.Millisecond
	keyring, keyFile := newClusterKey(t)
	dir := memoryTempDir(t)
	synctest.Test(t, func(t *testing.T) {
		s := &sites{world: newWorld(t, newSitesPlan(1), keyring, keyFile, dir)}
		s.faultPeriods.begin()
		s.startNodes()
		defer s.shutdown()
		s.sleep(10 * time.Second)
		s.runNoisyJob()
		follower := s.nodes[(slices.Index(s.nodes, s.lastLeader.Load())+1)%3]

		err := s.operator.withClient(follower, time.Minute, func(ctx context.Context, c *client.Client) error {
			var backup bytes.Buffer
			if err := c.SaveSnapshot(ctx, &backup, true, false); err != nil {
				return err
			}
			s.setRoundTrip(roundTrip)
			stop := watchRestoredParts(ctx, c)
			start := time.Now()

			restored, err := c.RestoreSnapshot(ctx, &backup, false, false)

			parts, progress := restored.Value.Totals.Parts, stop()
			if took := time.Since(start); took > time.Duration(parts)*roundTrip {
				t.Errorf("%d parts took %s, want less than a round trip for each", parts, took)
			}
			if len(progress) < 3 || !slices.IsSorted(progress) || slices.Max(progress) > parts {
				t.Errorf("the status showed %v of %d parts, want them to arrive bit by bit", progress, parts)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// watchRestoredParts polls a node's status until stop is called, which returns each new number of restored parts.
func watchRestoredParts(ctx context.Context, c *client.Client) (stop func() []int) {
	ctx, cancel := context.WithCancel(ctx)
	var seen []int
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for ctx.Err() == nil {
			if status, err := c.Status(ctx); err == nil && status.Value.RestoredParts > 0 {
				seen = append(seen, status.Value.RestoredParts)
			}
			time.Sleep(50 * time.Millisecond)
		}
	})
	return func() []int {
		cancel()
		watcher.Wait()
		return slices.Compact(seen)
	}
}
