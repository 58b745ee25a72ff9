package app

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/syscollective/saltpeter/app/internal/orphans"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/internal/buildinfo"
)

// ErrRestart is returned by Run when the node's membership state has changed, so that the node must be recreated. See
// [member.ErrRestart].
var ErrRestart = member.ErrRestart

// shutdownTimeout is how long the components of a failed node may take to stop. A hanging disk can block some of them
// forever, and the service manager can't restart the node until the process exits.
const shutdownTimeout = 20 * time.Second

// Serve creates a node and runs it until ctx is done or a component fails. It recreates the node whenever its
// membership state changes, which does not affect commands that are running on machines.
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
	opts.heldPorts = new(listenSocketCache)
	defer opts.heldPorts.releaseAll()
	// Release the sockets as soon as the shutdown begins, so that new clients don't wait in vain.
	stopWatchingCtx := context.AfterFunc(ctx, opts.heldPorts.releaseAll)
	defer stopWatchingCtx()
	for {
		notifier.setNode(nil)
		a, err := New(opts)
		if err != nil {
			return err
		}
		opts.heldPorts.closeUnused()
		a.log.Info("node started", "node", a.opts.Node.Name, "version", buildinfo.Version(),
			"config", a.opts.Node.ConfigDir, "data", a.opts.Node.DataDir)
		notifier.setNode(a)
		notifySystemd(daemon.SdNotifyReady)
		if err := a.runAndClose(ctx); !errors.Is(err, ErrRestart) {
			return err
		}
	}
}

// runAndClose runs the node and then closes it. It returns ErrRestart only if the node closed cleanly and ctx is not
// done.
func (a *App) runAndClose(ctx context.Context) error {
	done := make(chan error, 1)
	go func() {
		err := a.Run(ctx)
		closeErr := a.Close()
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
