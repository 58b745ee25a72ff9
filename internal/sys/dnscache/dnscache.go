// Package dnscache resolves host names and remembers their addresses, so that a slow or unavailable DNS server does not
// delay connections that worked before.
//
// A [Cache] runs each lookup in its own goroutine, and [Cache.Close] cancels and waits for them. [Cache.Dial] starts a
// short-lived goroutine for each connection attempt.
package dnscache

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

const (
	// cacheTTL is how long the result of a DNS lookup is used before the host is looked up again.
	cacheTTL = 2 * time.Second
	// maxRefreshWait is how long a caller waits for a lookup before it falls back to stale addresses.
	maxRefreshWait = 100 * time.Millisecond
	// lookupTimeout limits a DNS lookup for a host that has no cached addresses.
	lookupTimeout = 10 * time.Second
	// refreshTimeout limits a DNS lookup that refreshes cached addresses. It is short, so that a query lost in a DNS
	// outage can be retried soon.
	refreshTimeout = 3 * time.Second
	// maxHosts limits the number of host names in the cache. A cluster has only a few.
	maxHosts = 256
)

// LookupFunc returns the addresses of a host.
type LookupFunc func(ctx context.Context, host string) ([]string, error)

// Cache holds the last known addresses of other hosts. It is safe for concurrent use.
type Cache struct {
	lookup  LookupFunc
	file    string // where the cache is saved; "" disables saving
	ctx     context.Context
	cancel  context.CancelFunc
	lookups sync.WaitGroup

	saveMu sync.Mutex // held while the file is written, so that the newest contents win

	mu    sync.Mutex // guards hosts
	hosts map[string]*hostEntry
}

// hostEntry is the cached lookup result for one host name.
type hostEntry struct {
	addrs      []string
	updatedAt  time.Time     // when the last lookup ended; zero if loaded from the file
	lookupErr  error         // result of the last lookup
	lookupDone chan struct{} // closed when the running lookup ends; nil if none is running
}

// Open returns a Cache with the addresses saved in file, or an empty Cache if the file can't be read. A nil lookup
// means the system's resolver. The caller must call Close.
func Open(file string, lookup LookupFunc) *Cache {
	if lookup == nil {
		lookup = net.DefaultResolver.LookupHost
	}
	c := &Cache{lookup: lookup, file: file, hosts: map[string]*hostEntry{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.load()
	return c
}

// load fills the cache from its file. It ignores a file that is missing or invalid.
func (c *Cache) load() {
	data, err := os.ReadFile(c.file)
	if err != nil {
		return
	}
	var saved map[string][]string
	if err := json.Unmarshal(data, &saved); err != nil {
		return
	}
	for name, addrs := range saved {
		c.hosts[name] = &hostEntry{addrs: addrs}
	}
}

// Close cancels the running lookups and waits for them to end.
func (c *Cache) Close() {
	c.cancel()
	c.lookups.Wait()
}

// Addresses returns the addresses of a host in the order in which to try them. If name is an IP address, it is the only
// result.
func (c *Cache) Addresses(ctx context.Context, name string) ([]string, error) {
	if net.ParseIP(name) != nil {
		return []string{name}, nil
	}
	addrs, lookupDone := c.getOrRefresh(name)
	if lookupDone == nil {
		return addrs, nil
	}

	// A lookup is running. If there are stale addresses to fall back on, wait for it only briefly.
	var giveUp <-chan time.Time
	if len(addrs) > 0 {
		timer := time.NewTimer(maxRefreshWait)
		defer timer.Stop()
		giveUp = timer.C
	}
	select {
	case <-lookupDone:
	case <-giveUp:
		return addrs, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("look up %s: %w", name, ctx.Err())
	}

	// The lookup has ended. The entry may be gone if the cache was cleared in the meantime.
	c.mu.Lock()
	defer c.mu.Unlock()
	entry := c.hosts[name]
	if entry != nil && len(entry.addrs) > 0 {
		return entry.addrs, nil
	}
	if entry != nil && entry.lookupErr != nil {
		return nil, entry.lookupErr
	}
	return nil, fmt.Errorf("look up %s: no address", name)
}

// getOrRefresh returns the cached addresses of a host. If they are stale or missing, it also makes sure that a lookup
// is running, and returns a channel that is closed when the lookup ends. Otherwise the channel is nil.
func (c *Cache) getOrRefresh(name string) (addrs []string, lookupDone <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry := c.hosts[name]
	if entry == nil {
		if len(c.hosts) >= maxHosts {
			clear(c.hosts)
		}
		entry = &hostEntry{}
		c.hosts[name] = entry
	}

	isFresh := !entry.updatedAt.IsZero() && time.Since(entry.updatedAt) < cacheTTL
	if isFresh && len(entry.addrs) > 0 {
		return entry.addrs, nil
	}

	if entry.lookupDone == nil {
		entry.lookupDone = make(chan struct{})
		timeout := lookupTimeout
		if len(entry.addrs) > 0 {
			timeout = refreshTimeout
		}
		c.lookups.Go(func() { c.refresh(name, entry, timeout) })
	}
	return entry.addrs, entry.lookupDone
}

// refresh looks up one host and records the result. It saves the cache if the addresses have changed.
func (c *Cache) refresh(name string, entry *hostEntry, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	addrs, err := c.lookup(ctx, name)
	changed := c.recordLookupResult(entry, addrs, err)
	if changed {
		c.save()
	}
}

// recordLookupResult stores the result of a lookup, and reports whether the addresses have changed. A failed lookup
// keeps the old addresses.
func (c *Cache) recordLookupResult(entry *hostEntry, addrs []string, err error) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil && len(addrs) > 0 {
		changed = !slices.Equal(entry.addrs, addrs)
		entry.addrs = addrs
	}

	// Treat the addresses as fresh even after a failure, so that repeated dials don't each wait for the DNS server.
	entry.updatedAt = time.Now()
	entry.lookupErr = err
	close(entry.lookupDone)
	entry.lookupDone = nil
	return changed
}

// save writes the cache to its file without blocking lookups. It ignores errors, because the file is only an
// optimization: it avoids waiting for DNS after a restart.
func (c *Cache) save() {
	if c.file == "" {
		return
	}
	c.saveMu.Lock()
	defer c.saveMu.Unlock()
	if data, err := json.Marshal(c.snapshot()); err == nil {
		_ = fileutil.WriteAtomic(c.file, append(data, '\n'))
	}
}

// snapshot returns the addresses of all hosts that have any, by host name.
func (c *Cache) snapshot() map[string][]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	resolved := map[string][]string{}
	for name, entry := range c.hosts {
		if len(entry.addrs) > 0 {
			resolved[name] = entry.addrs
		}
	}
	return resolved
}
