package summary

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

const maxPastShown = 20

// Config tells how the configuration is, and what is wrong in this node's files.
func (sc *Summarizer) Config(ctx context.Context) api.ConfigDetail {
	n := sc.m.Node.Status(ctx)
	out := api.ConfigDetail{ConfigInfo: configInfo(sc.View, &n), Texts: []string{}, History: []api.Revision{}}
	for _, p := range n.Problems {
		out.Texts = append(out.Texts, sc.m.Show(p))
	}
	for _, r := range slices.Backward(sc.View.History()) {
		if len(out.History) < maxPastShown {
			out.History = append(out.History, RevisionOf(&r))
		}
	}
	return out
}

func (sc *Summarizer) readers() []api.Reader {
	out := []api.Reader{}
	_, next := sc.m.Node.Events().Bounds()
	for _, r := range sc.View.Readers() {
		if saltpeter.IsChannelReader(r.Name) || r.Name == saltpeter.ReaderHeartbeat { // what they lack is no news to people: see Notifications
			continue
		}
		shape := api.Reader{
			Name: r.Name, Next: r.Next, Moved: api.Time(r.Millis), Refused: r.Refused, Refusal: r.Refusal, Dropped: r.Dropped, Problem: r.Problem, Since: api.Time(r.Since),
		}
		if next > r.Next {
			shape.Behind = next - r.Next
			err := sc.m.Node.Events().Events(r.Next, func(e saltpeter.Event) bool {
				shape.Oldest = api.Time(e.Millis)
				return false
			})
			if err != nil {
				sc.m.Log.Debug("read the oldest event that is not brought yet", "reader", r.Name, "err", err)
			}
		}
		out = append(out, shape)
	}
	return append(out, missingReaders(sc.View)...)
}

// missingReaders tells of search servers that are set and get nothing yet: nodes of the first release don't know how far others have written.
func missingReaders(v View) (out []api.Reader) {
	set := v.Settings()
	for _, server := range [...]struct{ name, address string }{{saltpeter.ReaderElasticsearch, set.Elasticsearch}, {saltpeter.ReaderOpensearch, set.Opensearch}} {
		if server.address != "" && !slices.ContainsFunc(v.Readers(), func(r saltpeter.Reader) bool { return r.Name == server.name }) {
			out = append(out, api.Reader{Name: server.name, Problem: "every node has to be upgraded first"})
		}
	}
	return out
}

func shadowOf(set *saltpeter.Settings) *api.Shadow {
	if !set.Shadow {
		return nil
	}
	return &api.Shadow{TakenOver: append([]string{}, set.TakenOver...)}
}

// Status tells how the node, its cluster and the replicated state are. Masters and Certificate are for who knows them.
func (sc *Summarizer) Status(ctx context.Context) api.Status {
	v, now, set, n := sc.View, sc.Now, sc.View.Settings(), sc.m.Node.Status(ctx)
	st := api.Status{
		Node: api.NodeInfo{
			Name: n.Name, ID: n.ID, Role: n.Role, Started: started(n.Started), Applied: n.Applied, Commit: n.Commit,
		},
		Cluster: api.ClusterInfo{ID: v.ClusterID(), Leader: n.Leader, Term: n.Term, Members: append([]api.Member{}, n.Members...)},
		Version: n.Version, Time: api.TimeOf(now), Index: v.Index(), Auth: set.Auth, Forming: n.Forming,
		Config:      configInfo(v, &n),
		Jobs:        api.JobsInfo{Total: v.JobCount()},
		Runs:        api.RunsInfo{DroppedEarly: v.DroppedEarly()},
		Feed:        n.Feed,
		Retention:   n.Retention,
		Readers:     sc.readers(),
		Channels:    deafChannels(v),
		NotTold:     lossyChannels(v, now),
		Heartbeats:  lostHeartbeats(v),
		Maintenance: []api.Window{},
		Faults:      append(append([]string{}, n.Faults...), n.ClusterFaults...),
		Shadow:      shadowOf(set),
	}
	if n.Forming == "" {
		st.Launcher = api.Launcher{Kind: set.Launcher, Problem: n.Launcher}
	}
	if set.Auth == "none" {
		st.Banner = api.Banner
	}
	for _, w := range v.Windows() {
		switch shape := WindowOf(&w, now); {
		case !shape.Active:
		case shape.Pause:
			if _, ok := v.Job(w.Name); ok { // a pause outlasts the removal of its job
				st.Jobs.Paused++
			}
		default:
			st.Maintenance = append(st.Maintenance, shape)
		}
	}
	v.Unfinished(func(*saltpeter.Run) bool { st.Runs.Unfinished++; return true })
	v.Runs(0, func(r *saltpeter.Run) bool { st.Runs.Last = runOrNil(r); return false })
	return st
}

func configInfo(v View, n *NodeStatus) api.ConfigInfo {
	rev := v.Revision()
	return api.ConfigInfo{
		Revision: rev.Number, Since: api.Time(rev.Millis), Actor: rev.Actor, Digest: rev.FilesDigest, Source: api.SourceOf(rev),
		Valid: !slices.ContainsFunc(n.Problems, isError), Problems: append([]saltpeter.Problem{}, n.Problems...),
	}
}

func isError(p saltpeter.Problem) bool { return p.Level == "error" }

func started(t time.Time) api.Time {
	if t.IsZero() {
		return 0
	}
	return api.TimeOf(t)
}
