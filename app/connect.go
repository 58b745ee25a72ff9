package app

import (
	"context"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/doctor"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/app/salt"
	"github.com/syscollective/saltpeter/app/waiting"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/scheduler"
)

// reach is the connection to machines as the API sees it.
type reach struct {
	*salt.Connections
	*doctor.Doctor
}

// saltMaster gives the Salt master on this host, nil where there is none.
func (a *App) saltMaster() (salt.Master, error) {
	if m := a.opts.Seams.Salt; m != nil {
		return m, nil
	}
	return salt.OnHost(&a.opts.Node, a.log)
}

// launcherFor gives the launcher that settings name, nil where this node has none.
func (a *App) launcherFor(set *saltpeter.Settings) scheduler.Launcher {
	l := a.salt.Launcher(set)
	if l != nil && a.opts.Seams.Launcher != nil {
		l = a.opts.Seams.Launcher(l)
	}
	return l
}

// askWhoWaits asks all nodes which wrappers wait there.
func (a *App) askWhoWaits(ctx context.Context, heard func(waiting.Update)) {
	peer.AskAll(ctx, a.node.Members(), func(ctx context.Context, m cluster.Member) (struct{}, bool) {
		w, err := peer.Ask[waiting.Update](ctx, a.peers, m.ID, peer.WhoWaits, nil)
		if err == nil { // an older node has none
			heard(w)
		}
		return struct{}{}, false
	})
}

// heardLaunch tells all who wait for it that a launch's wrapper gave a sign.
func (a *App) heardLaunch(s saltpeter.WrapperInfo) {
	a.scheduler.Came(s)
	a.salt.Client.WrapperCame(s.Launch, s.Machine)
}
