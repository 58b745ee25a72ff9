package summary

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

const maxRevisionsListed = 20

// Config returns the active configuration, its recent revisions, and the problems in this node's files.
func (s *Summarizer) Config(ctx context.Context) api.ConfigDetail {
	node := s.service.Node.Status(ctx)
	out := api.ConfigDetail{ConfigInfo: configInfo(s.View, &node), Texts: []string{}, History: []api.Revision{}}
	for _, p := range node.Problems {
		out.Texts = append(out.Texts, s.service.Show(p))
	}
	for _, r := range slices.Backward(s.View.History()) {
		if len(out.History) < maxRevisionsListed {
			out.History = append(out.History, RevisionOf(&r))
		}
	}
	return out
}

func (s *Summarizer) feedReaderStatuses() []api.Reader {
	out := []api.Reader{}
	_, next := s.service.Node.Events().Bounds()
	for _, r := range s.View.Readers() {
		// Skip channels and heartbeats, because their event backlog means nothing to users. [Summarizer.Notifications]
		// reports their status.
		if saltpeter.IsChannelReader(r.Name) || r.Name == saltpeter.ReaderHeartbeat {
			continue
		}
		reader := api.Reader{
			Name:    r.Name,
			Next:    r.Next,
			Moved:   api.Time(r.Millis),
			Refused: r.Refused,
			Refusal: r.Refusal,
			Dropped: r.Dropped,
			Problem: r.Problem,
			Since:   api.Time(r.Since),
		}
		if next > r.Next {
			reader.Behind = next - r.Next
			err := s.service.Node.Events().Events(r.Next, func(e saltpeter.Event) bool {
				reader.Oldest = api.Time(e.Millis)
				return false
			})
			if err != nil {
				s.service.Log.Debug("failed to read the oldest undelivered event", "reader", r.Name, "err", err)
			}
		}
		out = append(out, reader)
	}
	return append(out, sinksAwaitingClusterUpgrade(s.View)...)
}

// sinksAwaitingClusterUpgrade returns the status of the configured Elasticsearch and OpenSearch servers that receive no
// events yet. Saltpeter's first release can't track which events were delivered. Delivery therefore begins only after
// every node has been upgraded.
func sinksAwaitingClusterUpgrade(v View) (out []api.Reader) {
	settings := v.Settings()
	for _, server := range [...]struct{ name, address string }{
		{saltpeter.ReaderElasticsearch, settings.Elasticsearch}, {saltpeter.ReaderOpensearch, settings.Opensearch},
	} {
		if server.address != "" &&
			!slices.ContainsFunc(v.Readers(), func(r saltpeter.FeedReader) bool { return r.Name == server.name }) {
			out = append(out, api.Reader{Name: server.name, Problem: "every node has to be upgraded first"})
		}
	}
	return out
}

func shadowModeStatus(settings *saltpeter.Settings) *api.Shadow {
	if !settings.Shadow {
		return nil
	}
	return &api.Shadow{TakenOver: append([]string{}, settings.TakenOver...)}
}

// Status returns the status of the node, its cluster and the replicated state. The caller must fill in the Salt masters
// and the certificate.
func (s *Summarizer) Status(ctx context.Context) api.Status {
	v := s.View
	now := s.Now
	settings := s.View.Settings()
	node := s.service.Node.Status(ctx)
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
		Version:     node.Version,
		Time:        api.TimeOf(now),
		Index:       v.Index(),
		Auth:        settings.Auth,
		Forming:     node.Forming,
		Config:      configInfo(v, &node),
		Jobs:        api.JobsInfo{Total: v.JobCount()},
		Runs:        api.RunsInfo{DroppedEarly: v.DroppedEarly()},
		Feed:        node.Feed,
		Retention:   node.Retention,
		Readers:     s.feedReaderStatuses(),
		Channels:    failingChannels(v),
		NotTold:     channelsWithLostNotifications(v, now),
		Heartbeats:  failingHeartbeats(v),
		Maintenance: []api.Window{},
		Faults:      append(append([]string{}, node.Faults...), node.ClusterFaults...),
		Shadow:      shadowModeStatus(settings),
	}
	if node.Forming == "" {
		status.Launcher = api.Launcher{Kind: settings.Launcher, Problem: node.Launcher}
	}
	if settings.Auth == "none" {
		status.Banner = api.Banner
	}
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
			status.Jobs.Paused++
		}
	}
	v.Unfinished(func(*saltpeter.Run) bool { status.Runs.Unfinished++; return true })
	v.Runs(0, func(r *saltpeter.Run) bool { status.Runs.Last = runToAPIOrNil(r); return false })
	return status
}

func configInfo(v View, node *NodeStatus) api.ConfigInfo {
	rev := v.Revision()
	return api.ConfigInfo{
		Revision: rev.Number,
		Since:    api.Time(rev.Millis),
		Actor:    rev.Actor,
		Digest:   rev.FilesDigest,
		Source:   api.SourceOf(rev),
		Valid:    !slices.ContainsFunc(node.Problems, isErrorLevel),
		Problems: append([]saltpeter.Problem{}, node.Problems...),
	}
}

// CountConfigErrors returns the number of errors in the node's configuration files.
func (s *NodeStatus) CountConfigErrors() (count int) {
	for _, p := range s.Problems {
		count += boolToInt(isErrorLevel(p))
	}
	return count
}

func isErrorLevel(p saltpeter.Problem) bool { return p.Level == "error" }

func timeOrNull(t time.Time) api.Time {
	if t.IsZero() {
		return 0
	}
	return api.TimeOf(t)
}
