package main

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// handleSignals starts a goroutine that handles the process's signals. SIGTERM and SIGINT cancel the returned context.
// Each SIGHUP requests a configuration reload through the returned channel.
func handleSignals(log *slog.Logger) (ctx context.Context, reload <-chan struct{}) {
	// Catch SIGPIPE, which would otherwise kill the node when the process that reads its log exits. Don't use
	// signal.Ignore, because child processes would then ignore the signal too.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)

	ctx, stop := context.WithCancel(context.Background())
	signals := make(chan os.Signal, 8)
	reloads := make(chan struct{}, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)

	go func() {
		for sig := range signals {
			name := unix.SignalName(sig.(syscall.Signal))
			if sig != syscall.SIGHUP {
				log.Info("stopping: " + name)
				stop()
				continue
			}
			log.Info("reading the configuration files again: " + name)
			select {
			case reloads <- struct{}{}:
			default: // a reload is already pending
			}
		}
	}()
	return ctx, reloads
}
