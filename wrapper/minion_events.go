package wrapper

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"net"
	"path/filepath"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// Only the Salt minion knows whether it is in blackout, and launches that go to a standby wrapper bypass it. A blackout
// begins when the minion reloads its grains or its pillar. So a standby wrapper watches the minion's events, and stops
// accepting launches at each reload. Its replacement is started through the minion, which refuses during a blackout.
//
// A wrapper that waits for its splay reports a reload when it asks to start, so that the targets are checked again.

// minionRedialInterval is how often a wrapper checks whether its stopped minion is back.
const minionRedialInterval = 2 * time.Second

// watchMinionReloads returns a channel that receives a value when the minion reloads its grains or pillar, or starts
// again. location is the value of wire.MinionEventsEnv. The goroutines that watch the minion end with ctx.
func watchMinionReloads(ctx context.Context, location string) <-chan struct{} {
	if location == "" {
		return nil
	}
	network, addresses := "tcp", []string{net.JoinHostPort("127.0.0.1", location)}
	if filepath.IsAbs(location) {
		// The name contains a hash of the minion's ID, with a configurable algorithm.
		network = "unix"
		addresses, _ = filepath.Glob(filepath.Join(location, "minion_event_*_pub.ipc"))
	}

	reloaded := make(chan struct{}, len(addresses))
	for _, address := range addresses {
		go func() {
			if awaitMinionReload(ctx, network, address) {
				reloaded <- struct{}{}
			}
		}()
	}
	return reloaded
}

// awaitMinionReload returns true once the minion at address has reloaded its data, or false if ctx ends first.
func awaitMinionReload(ctx context.Context, network, address string) bool {
	var dialer net.Dialer
	if conn, err := dialer.DialContext(ctx, network, address); err == nil && awaitReloadEvent(ctx, conn) {
		return true
	}

	// The minion has stopped. Jobs continue without it, but it loads everything again when it starts.
	for {
		if !sleep.For(ctx, minionRedialInterval) {
			return false
		}
		if conn, err := dialer.DialContext(ctx, network, address); err == nil {
			conn.Close()
			return true
		}
	}
}

// awaitReloadEvent reads the minion's events from conn until one is about a reload, and reports whether there was one.
// It closes conn.
func awaitReloadEvent(ctx context.Context, conn net.Conn) bool {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	// An event is its tag, a blank line and binary data. The tags of interest are pillar_refresh, grains_refresh,
	// module_refresh and /salt/minion/minion_pillar_refresh_complete.
	const longestEnding = len("_refresh_complete\n")
	events := bufio.NewReader(conn)
	var line []byte
	for {
		part, err := events.ReadSlice('\n')
		line = append(line, part...)
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			line = append(line[:0], line[len(line)-longestEnding:]...)
		case err != nil:
			return false
		case bytes.HasSuffix(line, []byte("_refresh\n")), bytes.HasSuffix(line, []byte("_refresh_complete\n")):
			return true
		default:
			line = line[:0]
		}
	}
}
