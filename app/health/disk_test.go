package health

import (
	"context"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter"
)

// The reserve is held back while there is room, and given free by a start without.
func TestReserve(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		free := uint64(100 << 20)
		g := NewDiskGuard(dir, func() (uint64, uint64) { return free, 128 << 20 }, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		go func() { _ = g.Watch(ctx) }()
		time.Sleep(2 * diskLook)
		if f, err := os.Stat(g.reserveFile()); err != nil || f.Size() != 2<<20 {
			t.Errorf("the reserve is not held back: %v", err)
		}
		cancel()
		synctest.Wait()
		free = 1 << 20
		if err := g.ReleaseReserve(); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(g.reserveFile()); !os.IsNotExist(err) {
			t.Errorf("the reserve is still held back: %v", err)
		}
		if err := g.ReleaseReserve(); err != nil {
			t.Errorf("without a reserve: %v", err)
		}
	})
}

// Output waits while the disk is short of room, and no longer.
func TestShortDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const all = 100 << 30
		var free atomic.Uint64
		free.Store(all)
		g := NewDiskGuard("/nowhere", func() (uint64, uint64) { return free.Load(), all },
			slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer cancel()
		go func() { _ = g.Watch(ctx) }()
		for _, c := range []struct {
			free  uint64
			short bool
		}{{all, false}, {outputFloor - 1, true}, {outputFloor, false}, {0, true}, {all, false}} {
			synctest.Wait()
			free.Store(c.free)
			time.Sleep(2 * diskLook)
			synctest.Wait()
			if g.Short() != c.short {
				t.Errorf("%d bytes are free: short is %t", c.free, g.Short())
			}
		}
	})
}

func TestLargeDisksRaiseOutputTotal(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	set := saltpeter.DefaultSettings()
	host := func(free, all uint64) Host {
		g := NewDiskGuard("/nowhere", func() (uint64, uint64) { return free, all }, slog.New(slog.DiscardHandler))
		return Host{DiskFree: free, DiskAll: all, OutputRoom: g.OutputRoom(0, 100*mib)}
	}
	for name, c := range map[string]struct {
		hosts  map[string]Host
		output int64 // 0 = as the settings say
		node   string
	}{
		"very large":          {map[string]Host{"a": host(900*gib, 1024*gib)}, 8 * gib, ""},
		"the smallest counts": {map[string]Host{"a": host(900*gib, 1024*gib), "b": host(45*gib, 50*gib)}, 5 * gib, ""},
		"not large":           {map[string]Host{"a": host(9*gib, 10*gib)}, 0, ""},
		"large, and filled":   {map[string]Host{"a": host(4*gib, 1024*gib)}, 4*gib - 512*mib - 100*mib, "a"},
		"of unknown size":     {map[string]Host{"a": host(900*gib, 1024*gib), "b": host(0, 0)}, 8 * gib, ""},
		"nobody answers":      {nil, 8 * gib, ""},
	} {
		if output, _, node := SmallestDisk(c.hosts, &set, true); output != c.output || node != c.node {
			t.Errorf("%s: %d MiB of output, by %q", name, output/mib, node)
		}
	}
}

// What the smallest disk has room for holds for all nodes; a large one lowers nothing, also if others fill most of it.
func TestSmallestDisk(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	set := saltpeter.DefaultSettings() // 2 GiB of output, 256 MiB of events
	host := func(free, all uint64, has int64) Host {
		g := NewDiskGuard("/nowhere", func() (uint64, uint64) { return free, all }, slog.New(slog.DiscardHandler))
		return Host{DiskFree: free, DiskAll: all, OutputRoom: g.OutputRoom(has, 0)}
	}
	for name, c := range map[string]struct {
		hosts        map[string]Host
		output, feed int64 // MiB, at most; 0 = as the settings say
		node         string
	}{
		"large":              {map[string]Host{"a": host(900*gib, 1024*gib, gib)}, 0, 0, ""},
		"large, and filled":  {map[string]Host{"a": host(2*gib, 1024*gib, gib)}, 0, 0, ""},
		"large, and full":    {map[string]Host{"a": host(300*mib, 1024*gib, gib)}, 812, 0, "a"},
		"one is small":       {map[string]Host{"a": host(900*gib, 1024*gib, 0), "b": host(450*mib, 500*mib, 0), "c": host(2*gib, 2*gib, 0)}, 372, 32, "b"},
		"it holds output":    {map[string]Host{"b": host(50*mib, 500*mib, 300*mib)}, 272, 32, "b"},
		"it has grown":       {map[string]Host{"b": host(7*gib, 8*gib, 300*mib)}, 0, 0, ""},
		"full of other data": {map[string]Host{"b": host(0, 500*mib, mib)}, 16, 32, "b"},
		"nobody answers":     {nil, 0, 0, ""},
	} {
		output, feed, node := SmallestDisk(c.hosts, &set, false)
		if output/mib != c.output || feed/mib != c.feed || node != c.node {
			t.Errorf("%s: %d MiB of output, %d MiB of events, by %q", name, output/mib, feed/mib, node)
		}
	}
}
