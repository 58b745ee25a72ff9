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

// ErrRestart ends Run when the node's standing in a cluster has changed: see member.ErrRestart.
var ErrRestart = member.ErrRestart

// endLimit is how long the parts of a node that has failed may take to end. A disk that hangs holds some of them for ever, and
// whoever starts the node again waits for the process to end.
const endLimit = 20 * time.Second

// Serve makes a node and runs it until ctx ends or a part fails, again whenever its standing changes. Commands that run on
// machines don't notice. After an error the process is to end: parts of the node may still hang.
func Serve(ctx context.Context, opts Options) error {
	var s supervised
	if opts.OwnsProcess {
		var wg sync.WaitGroup
		defer wg.Wait()
		telling, end := context.WithCancel(ctx)
		defer end()
		wg.Go(func() { s.run(telling) })
		wg.Go(func() { orphans.Reap(telling) })
	}
	opts.held = new(heldPorts)
	defer opts.held.release()
	defer context.AfterFunc(ctx, opts.held.release)()
	for {
		s.set(nil)
		a, err := New(opts)
		if err != nil {
			return err
		}
		opts.held.renew()
		a.log.Info("node started", "node", a.opts.Node.Name, "version", buildinfo.Version(), "config", a.opts.Node.ConfigDir, "data", a.opts.Node.DataDir)
		s.set(a)
		tell(daemon.SdNotifyReady)
		if err := a.serve(ctx); !errors.Is(err, ErrRestart) {
			return err
		}
	}
}

// serve runs and closes the node. It gives ErrRestart only where the node can begin again.
func (a *App) serve(ctx context.Context) error {
	ended := make(chan error, 1)
	go func() {
		err := a.Run(ctx)
		closed := a.Close()
		if errors.Is(err, ErrRestart) && (closed != nil || ctx.Err() != nil) {
			err = nil
		}
		ended <- errors.Join(err, closed)
	}()
	select {
	case err := <-ended:
		return err
	case err := <-a.failed:
		select {
		case err := <-ended:
			return err
		case <-time.After(endLimit):
			return fmt.Errorf("%w; parts of the node still hang %v later", err, endLimit)
		}
	}
}
