package app

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/syscollective/saltpeter/app/internal/orphans"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/buildinfo"
)

// ErrRestart is returned by Run when the node must be closed and created again, for example because it has joined or
// left a cluster. See [member.ErrRestart].
var ErrRestart = member.ErrRestart

// shutdownTimeout is how long Serve waits for the components of a failed node to stop. Without a limit, a hanging disk
// could keep the process from exiting, and so from being restarted.
const shutdownTimeout = 20 * time.Second

// Serve creates a node and runs it until ctx is done or a component fails. When the node's membership changes, Serve
// closes the node and creates it again. Commands that are running on machines are not affected.
//
// If Serve returns an error, the process must exit, because components of the node may still be blocked.
func Serve(ctx context.Context, opts Options) error {
	var notifier systemdNotifier
	if opts.OwnsProcess {
		var wg sync.WaitGroup
		defer wg.Wait()
		backgroundCtx, cancel := context.WithCancel(ctx)
		defer cancel()
		wg.Go(func() { notifier.run(backgroundCtx) })
		wg.Go(func() { orphans.Reap(backgroundCtx) })
	}

	// Keep the API's sockets open while the node is recreated.
	opts.socketCache = new(listenSocketCache)
	defer opts.socketCache.releaseAll()
	// Release the sockets as soon as the shutdown begins, so that new clients don't wait in vain.
	stopWatchingCtx := context.AfterFunc(ctx, opts.socketCache.releaseAll)
	defer stopWatchingCtx()

	for {
		notifier.setNode(nil)
		a, err := New(opts)
		if errors.Is(err, ErrRestart) {
			continue
		}
		if err != nil {
			return err
		}
		opts.socketCache.closeUnused()
		a.log.Info("node started", "node", a.opts.Node.Name, "version", buildinfo.Version(),
			"config", a.opts.Node.ConfigDir, "data", a.opts.Node.DataDir)
		notifier.setNode(a)
		notifySystemd(daemon.SdNotifyReady)
		if err := a.runAndClose(ctx); !errors.Is(err, ErrRestart) {
			return err
		}
	}
}

// runAndClose runs the node and then closes it. If the node asks to be restarted, runAndClose returns ErrRestart,
// unless closing failed or ctx is done.
func (a *App) runAndClose(ctx context.Context) error {
	done := make(chan error, 1)
	go func() {
		err := a.Run(ctx)
		reporter := a.newDiskFailureReporter()
		closeErr := a.Close()
		if a.isDiskFailure(err) {
			reporter.Report(ctx, err)
		}
		canRestart := closeErr == nil && ctx.Err() == nil
		if errors.Is(err, ErrRestart) && !canRestart {
			err = nil
		}
		done <- errors.Join(err, closeErr)
	}()

	var raftErr error
	select {
	case err := <-done:
		return err
	case raftErr = <-a.raftFailed:
	}

	// Raft has failed, possibly because the disk hangs. Don't wait forever for the other components.
	select {
	case err := <-done:
		return err
	case <-time.After(shutdownTimeout):
		return fmt.Errorf("%w; parts of the node had not stopped after %v", raftErr, shutdownTimeout)
	}
}

// isDiskFailure reports whether the node has stopped with err because its disk is full or broken.
func (a *App) isDiskFailure(err error) bool {
	if err == nil || errors.Is(err, ErrRestart) {
		return false
	}
	causes := []error{cluster.ErrStore, syscall.ENOSPC, syscall.EDQUOT, syscall.EIO, syscall.EROFS}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) }) ||
		a.diskGuard.NearlyFull()
}
