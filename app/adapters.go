package app

import (
	"context"

	"github.com/syscollective/saltpeter/app/doctor"
	"github.com/syscollective/saltpeter/app/launchers"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/app/standby"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/scheduler"
)

// machineAPIBackend serves the API's requests about machines, such as matching targets and running diagnostics.
type machineAPIBackend struct {
	*launchers.Connections
	*doctor.Doctor
}

// findLocalSaltMaster returns the Salt master on this host, or nil if there is none.
func (a *App) findLocalSaltMaster() (launchers.Master, error) {
	if m := a.opts.Hooks.Salt; m != nil { // a test hook
		return m, nil
	}
	return launchers.FindLocalMaster(&a.opts.Node, a.log)
}

// launcherFor returns the launcher that starts commands on machines under the given settings. It returns nil if that
// launcher is not available on this node.
func (a *App) launcherFor(settings *model.Settings) scheduler.Launcher {
	l := a.salt.Launcher(settings)
	if l != nil && a.opts.Hooks.WrapLauncher != nil { // a test hook
		l = a.opts.Hooks.WrapLauncher(l)
	}
	return l
}

// fetchStandbyWrappers asks every node for its standby wrappers (idle processes that wait on machines for a command).
// It calls onUpdate with each response, possibly concurrently.
func (a *App) fetchStandbyWrappers(ctx context.Context, onUpdate func(standby.ListUpdate)) {
	peer.AskAll(ctx, a.node.Members(), func(ctx context.Context, m cluster.Member) (struct{}, bool) {
		update, err := peer.Ask[standby.ListUpdate](ctx, a.peers, m.ID, peer.ListStandbys, nil)
		if err == nil {
			onUpdate(update)
		}
		return struct{}{}, false // AskAll has nothing to collect, because onUpdate got the response
	})
}

// notifyWrapperConnected notifies the scheduler and the Salt client that a launched wrapper has made contact.
func (a *App) notifyWrapperConnected(info model.WrapperInfo) {
	a.scheduler.WrapperConnected(info)
	a.salt.Client.WrapperConnected(info.Launch, info.Machine)
}
