package summary

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// Status returns the status of the node, its cluster and the replicated state. It leaves the fields about the Salt
// masters and the TLS certificate empty, for the caller to fill in.
func (s *Summarizer) Status(ctx context.Context) api.Status {
	v := s.View
	now := s.Now
	settings := s.View.Settings()
	node := s.service.Node.Status(ctx)

	// Members and Faults are appended to empty slices, so that they are encoded as [] rather than null.
	status := api.Status{
		Node: api.NodeInfo{
			Name:    node.Name,
			ID:      node.ID,
			Role:    node.Role,
			Started: timeOrNull(node.Started),
			Applied: node.Applied,
			Commit:  node.Commit,
		},
		Cluster: api.ClusterInfo{
			ID: v.ClusterID(), Leader: node.Leader, Term: node.Term, Members: append([]api.Member{}, node.Members...),
		},
		Version:            node.Version,
		Time:               api.TimeOf(now),
		Index:              v.Index(),
		Auth:               settings.Auth,
		NotMemberReason:    node.NotMemberReason,
		Config:             configInfo(v, &node),
		Jobs:               api.JobsInfo{Total: v.JobCount()},
		Runs:               api.RunsInfo{DroppedEarly: v.RunsDeletedEarly()},
		Feed:               node.Feed,
		Retention:          node.RetentionWarnings,
		Overload:           node.Overload,
		Readers:            s.feedReaderStatuses(),
		Channels:           failingChannels(v),
		ChannelsThatGaveUp: channelsWithLostNotifications(v, now),
		Heartbeats:         failingHeartbeats(v),
		Maintenance:        []api.Window{},
		Faults:             append(append([]string{}, node.Faults...), node.ClusterFaults...),
		Shadow:             shadowModeStatus(settings),
	}
	status.FailedChecks = node.FailedChecks
	status.RestoredParts = node.UploadedBackupParts

	// Forming and LauncherFault are texts that describe a problem, and are empty if there is none.
	if node.NotMemberReason == "" { // the node is a working member of the cluster
		status.Launcher = api.Launcher{Kind: settings.Launcher, Problem: node.LauncherFault}
	}
	if settings.Auth == "none" {
		status.Banner = api.AuthOffBanner
	}

	// List the active maintenance windows, and count the paused jobs.
	isPaused := map[string]bool{}
	for _, w := range v.Windows() {
		window := WindowOf(&w, now)
		if !window.Active {
			continue
		}
		if !window.Pause {
			status.Maintenance = append(status.Maintenance, window)
			continue
		}
		if _, ok := v.Job(w.Name); ok { // a pause remains after its job is removed
			isPaused[w.Name] = true
		}
	}
	status.Jobs.Paused = len(isPaused)

	for range v.UnfinishedRuns {
		status.Runs.Unfinished++
	}
	v.Runs(fromNewestRun, func(r *model.Run) bool {
		status.Runs.Last = runToAPIOrNil(r)
		return false
	})
	return status
}

// maxRevisionsListed limits how many recent revisions of the configuration [Summarizer.Config] lists.
const maxRevisionsListed = 20

// Config returns the active configuration, its recent revisions, and the problems in this node's files.
func (s *Summarizer) Config(ctx context.Context) api.ConfigDetail {
	node := s.service.Node.Status(ctx)
	out := api.ConfigDetail{
		ConfigInfo: configInfo(s.View, &node), DiagnosticTexts: []string{}, History: []api.Revision{},
	}
	for _, p := range node.Diagnostics {
		out.DiagnosticTexts = append(out.DiagnosticTexts, s.service.FormatDiagnostic(p))
	}
	for _, r := range slices.Backward(s.View.Revisions()) {
		if len(out.History) < maxRevisionsListed {
			out.History = append(out.History, RevisionOf(&r))
		}
	}
	return out
}

func configInfo(v View, node *NodeStatus) api.ConfigInfo {
	rev := v.Revision()
	return api.ConfigInfo{
		Revision: rev.Number,
		Since:    api.Time(rev.Millis),
		Actor:    rev.Actor,
		Digest:   rev.FilesDigest,
		Source:   api.SourceOf(rev),
		Valid:    !slices.ContainsFunc(node.Diagnostics, isErrorLevel),
		Problems: append([]model.Diagnostic{}, node.Diagnostics...),
	}
}

// CountConfigErrors returns the number of errors in the node's configuration files.
func (s *NodeStatus) CountConfigErrors() (count int) {
	for _, p := range s.Diagnostics {
		if isErrorLevel(p) {
			count++
		}
	}
	return count
}

func isErrorLevel(p model.Diagnostic) bool { return p.Level == "error" }

// shadowModeStatus returns nil unless the cluster is in shadow mode. In that mode, another scheduler starts the jobs,
// except for those that Saltpeter has taken over.
func shadowModeStatus(settings *model.Settings) *api.Shadow {
	if !settings.Shadow {
		return nil
	}
	return &api.Shadow{TakenOver: append([]string{}, settings.TakenOverGroups...)}
}

// timeOrNull converts t to an API time. The zero time becomes 0, which is encoded as null.
func timeOrNull(t time.Time) api.Time {
	if t.IsZero() {
		return 0
	}
	return api.TimeOf(t)
}
