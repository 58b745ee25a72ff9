package health

import (
	"context"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// The reserve file is created while there is free space, and deleted when a node starts on a full disk.
func TestReserveCreatedAndReleased(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		free := uint64(100 << 20)
		g := NewDiskGuard(dir, func() (uint64, uint64) { return free, 128 << 20 }, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		go func() { _ = g.Watch(ctx) }()
		time.Sleep(2 * diskCheckInterval)
		if f, err := os.Stat(g.reserveFilePath()); err != nil || f.Size() != 2<<20 {
			t.Errorf("the reserve file is missing or not 2 MiB: Stat error = %v", err)
		}
		cancel()
		synctest.Wait()
		free = 1 << 20
		if err := g.ReleaseReserve(); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(g.reserveFilePath()); !os.IsNotExist(err) {
			t.Errorf("the reserve file was not removed: Stat error = %v", err)
		}
		if err := g.ReleaseReserve(); err != nil {
			t.Errorf("ReleaseReserve without a reserve = %v, want nil", err)
		}
	})
}

func TestReserveRetriedAfterFailure(t *testing.T) {
	g := NewDiskGuard(t.TempDir(), nil, slog.New(slog.DiscardHandler))
	g.createReserveFile(-1) // the allocation fails
	g.createReserveFile(4096)
	if f, err := os.Stat(g.reserveFilePath()); err != nil || f.Size() != 4096 {
		t.Errorf("the second attempt did not create the reserve: %v", err)
	}
}

// Output is blocked only while the disk is nearly full.
func TestWatchDetectsNearlyFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const total = 100 << 30
		var free atomic.Uint64
		free.Store(total)
		g := NewDiskGuard("/nowhere", func() (uint64, uint64) { return free.Load(), total },
			slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer cancel()
		go func() { _ = g.Watch(ctx) }()
		for _, tt := range []struct {
			free           uint64
			wantNearlyFull bool
		}{
			{total, false},
			{minFreeBytesForOutput - 1, true},
			{minFreeBytesForOutput, false},
			{0, true},
			{total, false},
		} {
			synctest.Wait()
			free.Store(tt.free)
			time.Sleep(2 * diskCheckInterval)
			synctest.Wait()
			if g.NearlyFull() != tt.wantNearlyFull {
				t.Errorf("with %d bytes free: NearlyFull = %t, want the opposite", tt.free, g.NearlyFull())
			}
		}
	})
}

func TestStorageLimitsRaisedByLargeDisks(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	settings := model.DefaultSettings()
	host := func(free, total uint64) HostReport {
		g := NewDiskGuard("/nowhere", func() (uint64, uint64) { return free, total }, slog.New(slog.DiscardHandler))
		return HostReport{DiskFree: free, DiskTotal: total, OutputCapacity: g.OutputCapacity(0, 100*mib)}
	}
	for name, tt := range map[string]struct {
		hosts  map[string]HostReport
		output int64 // 0 means that the setting is unchanged
		node   string
	}{
		"very large": {map[string]HostReport{"a": host(900*gib, 1024*gib)}, 8 * gib, ""},
		"the smallest counts": {map[string]HostReport{"a": host(900*gib, 1024*gib), "b": host(45*gib, 50*gib)},
			5 * gib, ""},
		"not large":         {map[string]HostReport{"a": host(9*gib, 10*gib)}, 0, ""},
		"large, and filled": {map[string]HostReport{"a": host(4*gib, 1024*gib)}, 4*gib - 512*mib - 100*mib, "a"},
		"of unknown size":   {map[string]HostReport{"a": host(900*gib, 1024*gib), "b": host(0, 0)}, 8 * gib, ""},
		"nobody answers":    {nil, 8 * gib, ""},
	} {
		if output, _, node := StorageLimits(tt.hosts, &settings, true); output != tt.output || node != tt.node {
			t.Errorf("%s: unexpected output limit %d MiB or limiting node %q", name, output/mib, node)
		}
	}
}

// The smallest disk sets the limits for all nodes. A large disk does not lower them, even if other data fills most of
// it.
func TestStorageLimitsLoweredBySmallestDisk(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	settings := model.DefaultSettings() // 2 GiB of output, 256 MiB of events
	host := func(free, total uint64, outputBytes int64) HostReport {
		g := NewDiskGuard("/nowhere", func() (uint64, uint64) { return free, total }, slog.New(slog.DiscardHandler))
		return HostReport{DiskFree: free, DiskTotal: total, OutputCapacity: g.OutputCapacity(outputBytes, 0)}
	}
	for name, tt := range map[string]struct {
		hosts        map[string]HostReport
		output, feed int64 // limits in MiB; 0 means that the setting is unchanged
		node         string
	}{
		"large":             {map[string]HostReport{"a": host(900*gib, 1024*gib, gib)}, 0, 0, ""},
		"large, and filled": {map[string]HostReport{"a": host(2*gib, 1024*gib, gib)}, 0, 0, ""},
		"large, and full":   {map[string]HostReport{"a": host(300*mib, 1024*gib, gib)}, 812, 0, "a"},
		"one is small": {map[string]HostReport{
			"a": host(900*gib, 1024*gib, 0), "b": host(450*mib, 500*mib, 0), "c": host(2*gib, 2*gib, 0),
		}, 372, 32, "b"},
		"it holds output":    {map[string]HostReport{"b": host(50*mib, 500*mib, 300*mib)}, 272, 32, "b"},
		"it has grown":       {map[string]HostReport{"b": host(7*gib, 8*gib, 300*mib)}, 0, 0, ""},
		"full of other data": {map[string]HostReport{"b": host(0, 500*mib, mib)}, 16, 32, "b"},
		"nobody answers":     {nil, 0, 0, ""},
	} {
		output, feed, node := StorageLimits(tt.hosts, &settings, false)
		if output/mib != tt.output || feed/mib != tt.feed || node != tt.node {
			t.Errorf("%s: unexpected limits: %d MiB of output, %d MiB of events, node %q",
				name, output/mib, feed/mib, node)
		}
	}
}
