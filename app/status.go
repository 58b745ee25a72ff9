package app

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/backlog"
	"github.com/syscollective/saltpeter/internal/model/zones"
)

// status returns this node's status as the API reports it.
func (a *App) status() summary.NodeStatus {
	raftStatus := a.node.Status()
	status := summary.NodeStatus{
		Name:          a.opts.Node.Name,
		ID:            raftStatus.ID,
		Version:       buildinfo.Version(),
		Role:          raftStatus.State,
		Term:          raftStatus.Term,
		Commit:        raftStatus.CommitIndex,
		Applied:       raftStatus.AppliedIndex,
		Started:       a.startedAt,
		Diagnostics:   a.configProblems(),
		LauncherFault: a.salt.Fault(), // empty if the launcher works
	}
	status.UnmergedDiagnostics = a.files.UnmergedDiagnostics()
	status.UploadedBackupParts = a.state.View().UploadedBackupParts()
	status.Leader = a.roster.Lookup(raftStatus.LeaderID).Name
	status.Members = a.describeMembers(&raftStatus)

	// Explain why the node is not ready, if it isn't.
	membershipProblem := a.membership.NotWorkingReason()
	status.NotMemberReason = membershipProblem // why the node is not a working member
	if membershipProblem != "" {
		status.UnreadyReasons = append(status.UnreadyReasons, membershipProblem)
	} else if !a.caughtUp.Load() {
		status.UnreadyReasons = append(status.UnreadyReasons, "it may be missing changes committed before it started")
	}

	if store := a.state.Feed(); store != nil {
		bounds := store.Bounds()
		status.Feed = api.FeedInfo{First: bounds.First, Next: bounds.Next, Dropped: bounds.Dropped}
	}
	status.Faults = a.faults()
	if warning := a.members.Backlog().Warning(); warning != "" {
		status.Overload = warning + "; " + backlog.Advice
	}
	status.FailedChecks = a.members.FailedChecks()
	status.ClusterFaults = a.membership.Faults()
	for _, w := range a.retentionWarnings() {
		status.RetentionWarnings = append(status.RetentionWarnings, w.Text)
	}
	return status
}

// configProblems returns this node's problems with its settings and its files.
func (a *App) configProblems() []model.Diagnostic {
	return slices.Concat(a.settings.currentWarnings(), a.files.Diagnostics())
}

// describeMembers returns what this node knows about each member of the cluster, sorted by name.
func (a *App) describeMembers(raftStatus *cluster.Status) (members []api.Member) {
	gossipPeers := member.GossipPeersByID(a.gossip)
	for _, m := range raftStatus.Members {
		record := a.roster.Lookup(m.ID)
		members = append(members, api.Member{
			Name:         record.Name,
			ID:           m.ID,
			Address:      m.Addr,
			Voter:        m.Voter,
			Leader:       m.ID == raftStatus.LeaderID,
			Version:      record.Version,
			ConfigDigest: record.FilesDigest,
			GossipState:  gossipPeers[m.ID].State,
			UnfitReason:  a.members.UnfitReason(m.ID),
		})
	}
	slices.SortFunc(members, func(x, y api.Member) int { return strings.Compare(x.Name, y.Name) })
	return members
}

// faults returns a description of each problem that this node currently has.
func (a *App) faults() (faults []string) {
	if err := a.node.Status().Err; err != nil {
		faults = append(faults, err.Error())
	}
	if !a.hasMinimumRules() && a.node.LeaderID() != "" && a.state.View().Revision().Number > 0 {
		faults = append(faults, "its data is still in the form of an older release: "+
			"upgrade all other nodes, and remove those that are gone for good")
	}
	faults = append(faults, a.clockFaults()...)
	if problem := a.diskGuard.Warning(); problem != "" {
		faults = append(faults, problem)
	}
	return faults
}

// clockFaults returns the reasons why this node's clock may be wrong. Only the leader detects such faults.
func (a *App) clockFaults() (faults []string) {
	if problem := a.clocks.Warning(); problem != "" {
		faults = append(faults, problem)
	}
	if s := a.scheduler.Status(); s.PauseReason != "" {
		faults = append(faults, s.PauseReason)
	}
	return faults
}

// leaderStats returns the statistics that only the leader has, or nil if this node is not the leader.
func (a *App) leaderStats() *health.LeaderStats {
	leadDuration, claims, p99LagMillis, isLeader := a.claimStats.Stats()
	if !isLeader {
		return nil
	}
	schedulerStatus := a.scheduler.Status()
	return &health.LeaderStats{
		LeadingMillis: leadDuration.Milliseconds(),
		NextTick:      schedulerStatus.NextTick,
		NextJob:       schedulerStatus.NextJob,
		Claims:        claims,
		P99LagMillis:  p99LagMillis,
	}
}

// healthReport returns this node's health report. It is the handler for peer.Health requests.
func (a *App) healthReport(struct{}) (health.HostReport, error) {
	var report health.HostReport

	// Disk and stored output.
	report.DiskFree, report.DiskTotal = a.diskGuard.Free()
	report.PausedJobLogDir = a.diskGuard.PausedJobLogDir()
	report.OldKeyRuns = a.launchKeys.DescribeRunsWithOldKeys()
	report.JobLogFault = a.jobLogs.FailureReason()
	var scrubErr error
	report.Scrubbing, scrubErr = a.scrubber.Status()
	report.DamagedFiles = append(a.segments.DamagedFiles(), a.node.DamagedSnapshots()...)
	sinceLoss := a.wallClock().Sub(time.UnixMilli(a.state.View().LastSegmentLossMillis()))
	report.RecentLoss = a.leaderTerm.Load() != 0 && sinceLoss < time.Hour
	report.MissingSegments = a.segments.MissingCount() // files that are still to be fetched from other nodes
	if store := a.state.Output(); store != nil {
		usage := store.Usage()
		storedBytes := usage.Live
		if usage.Missing > 0 {
			storedBytes = usage.Local // Live is unknown until this node has fetched all output files
		}
		// Retired files are about to be deleted, so their space is available for output.
		report.OutputCapacity = a.diskGuard.OutputCapacity(storedBytes+usage.ObsoleteBytes, a.state.SnapshotSize())
		if err := cmp.Or(scrubErr, store.CompactionErr()); err != nil {
			report.DamageReason = err.Error()
		}
	}

	report.ConfigErrors = countConfigErrors(a.files.Diagnostics())
	report.SettingWarnings = a.settings.currentWarnings()
	report.Faults = a.faults()

	// Network.
	linkStats := a.node.LinkStats()
	report.RaftMultiplier = linkStats.TimeoutMultiplier // the factor by which Raft's timeouts are extended
	report.Elections = linkStats.Elections
	report.Behind = linkStats.Behind
	report.UnreachedVoters = linkStats.UnreachedVoters
	report.WriteMillis = linkStats.WriteTime.Milliseconds()
	report.AvoidsLeading = a.opts.Node.AvoidLeading
	report.RoundTripMillis = map[string]int64{}
	for id, trip := range linkStats.RoundTrips {
		report.RoundTripMillis[id] = trip.Milliseconds()
		report.MaxRoundTripMillis = max(report.MaxRoundTripMillis, trip.Milliseconds())
	}
	if a.gateway != nil {
		report.Wrappers = a.gateway.Stats().Sessions
		report.Backlog = a.ownBacklog()
	}

	report.LeaderStats = a.leaderStats()
	report.StateHash = a.stateChecker.Last()
	report.TZDataVersion = zones.Version()
	if a.api != nil { // nil while the node is still being opened
		report.SaltFault = a.salt.Fault()
		report.MembershipFaults = a.membership.Faults()
		if cert := a.api.Certificate(); cert != nil {
			report.CertificateFault = cert.Problem
			report.CertificateRejected = cert.Level == api.LevelFail // clients already reject the certificate
		}
	}
	return report, nil
}

// ownBacklog returns the launches and updates that wait on this node.
func (a *App) ownBacklog() backlog.ByJob {
	shares := a.scheduler.Backlog()
	view := a.state.View()
	for num, share := range a.gateway.Backlog() {
		if run, ok := view.Run(num); ok {
			shares.Add(run.Job, share)
		}
	}
	return shares
}

// countConfigErrors returns the number of problems that prevent the configuration files from being activated.
func countConfigErrors(problems []model.Diagnostic) (n int) {
	for _, p := range problems {
		if p.Level == config.LevelError {
			n++
		}
	}
	return n
}

// statusOnLeader returns the cluster's status if this node leads. A follower would have to wait for a log entry.
func (a *App) statusOnLeader(ctx context.Context) (status api.Cluster) {
	if a.leaderTerm.Load() != 0 {
		status, _ = a.members.Inspect(ctx)
	}
	return status
}
