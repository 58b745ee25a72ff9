package app

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/internal/zones"
)

// status says how this node is.
func (a *App) status() summary.NodeStatus {
	st := a.node.Status()
	out := summary.NodeStatus{
		Name: a.opts.Node.Name, ID: st.ID, Version: buildinfo.Version(), Role: st.State, Term: st.Term, Commit: st.CommitIndex,
		Applied: st.AppliedIndex, Started: a.started, Problems: a.files.Problems(), Launcher: a.salt.Problem(),
	}
	out.Leader = a.roster.About(st.LeaderID).Name
	seen := member.Seen(a.gossip)
	for _, m := range st.Members {
		rec := a.roster.About(m.ID)
		out.Members = append(out.Members, api.Member{Name: rec.Name, ID: m.ID, Address: m.Addr, Voter: m.Voter, Leader: m.ID == st.LeaderID,
			Version: rec.Version, ConfigDigest: rec.Files, Seen: seen[m.ID].State})
	}
	slices.SortFunc(out.Members, func(x, y api.Member) int { return strings.Compare(x.Name, y.Name) })
	if out.Forming = a.membership.Problem(); out.Forming != "" {
		out.Unready = append(out.Unready, out.Forming)
	}
	if out.Forming == "" && !a.caughtUp.Load() {
		out.Unready = append(out.Unready, "it may be missing changes committed before it started")
	}
	if store := a.state.Feed(); store != nil {
		b := store.Bounds()
		out.Feed = api.FeedInfo{First: b.First, Next: b.Next, Dropped: b.Dropped}
	}
	out.Faults, out.ClusterFaults = a.faults(), a.membership.Faults()
	for _, w := range a.retentionWarnings() {
		out.Retention = append(out.Retention, w.Text)
	}
	return out
}

// faults says what is wrong with this node.
func (a *App) faults() (why []string) {
	if err := a.node.Status().Err; err != nil {
		why = append(why, err.Error())
	}
	why = append(why, a.clockFaults()...)
	if full := a.disk.Problem(); full != "" {
		why = append(why, full)
	}
	return why
}

// clockFaults says why this node's clock is in doubt while it leads.
func (a *App) clockFaults() (why []string) {
	if off := a.clocks.Problem(); off != "" {
		why = append(why, off)
	}
	if s := a.scheduler.Status(); s.Alarm != "" {
		why = append(why, s.Alarm)
	}
	return why
}

// tellLeading says what only the leader knows; nil from who isn't.
func (a *App) tellLeading() *health.Leading {
	led, claims, p99, leads := a.claims.Figures()
	if !leads {
		return nil
	}
	st := a.scheduler.Status()
	return &health.Leading{Millis: led.Milliseconds(), Next: st.NextTick, NextJob: st.NextJob, Claims: claims, Lag: p99}
}

// tellHealth says what may be wrong with this node.
func (a *App) tellHealth(struct{}) (health.Host, error) {
	var r health.Host
	r.DiskFree, r.DiskAll = a.disk.Free()
	r.Missing = a.segments.Lacking()
	if out := a.state.Output(); out != nil {
		u := out.Usage()
		has := u.Live
		if u.Missing > 0 {
			has = u.Here
		}
		r.OutputRoom = a.disk.OutputRoom(has+u.Retired, a.state.SnapshotSize())
		if err := out.Damaged(); err != nil {
			r.Damaged = err.Error()
		}
	}
	r.Errors = countErrors(a.files.Problems())
	r.Faults = a.faults()
	pace := a.node.Pace()
	r.Slow, r.Elections = pace.Slow, pace.Elections
	for _, trip := range pace.Trips {
		r.Trip = max(r.Trip, trip.Milliseconds())
	}
	if a.gateway != nil {
		r.Wrappers = a.gateway.Sessions().Sessions
	}
	r.Leads, r.Zones = a.tellLeading(), zones.Version()
	if a.api != nil { // else it is about to be made
		if cert := a.api.Certificate(); cert != nil {
			r.Certificate, r.NoTLS = cert.Problem, cert.Level == api.LevelFail
		}
	}
	return r, nil
}

// countErrors counts the problems that keep files from becoming active.
func countErrors(problems []saltpeter.Problem) (n int) {
	for _, p := range problems {
		if p.Level == config.LevelError {
			n++
		}
	}
	return n
}
