package summary

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// Frame gives what stands around every page, with the counts of one group or of all jobs. It does without a leader.
func (sc *Summarizer) Frame(ctx context.Context, group string) api.Frame {
	contact, n := sc.m.Node.Contact(), sc.m.Node.Status(ctx)
	f := api.Frame{
		Cluster: clusterName(sc.View), Node: n.Name, Leader: n.Leader, Version: n.Version, Now: api.TimeOf(sc.Now), Index: sc.View.Index(),
		Shadow: shadowOf(sc.View.Settings()), Members: n.Members,
	}
	if sc.View.Settings().Auth == "none" {
		f.Banner = api.Banner
	}
	if sc.Stale {
		f.AgeMillis = max(contact.Age.Milliseconds(), 1)
	}
	if n.Leader == "" && contact.Known {
		f.LeaderLost = api.TimeOf(sc.Now.Add(-contact.Age))
	}
	for _, p := range n.Problems {
		if isError(p) {
			f.ConfigProblems++
		}
	}
	for _, r := range sc.View.Readers() {
		if saltpeter.IsChannelReader(r.Name) && r.Problem != "" {
			f.ChannelsDown++
		}
	}
	f.Voters, f.CanLose = spare(n.Members)
	f.Groups = []string{}
	for name, t := range sc.tally() {
		if f.Groups = append(f.Groups, name); group == "" || group == name {
			f.Known, f.Failing = f.Known+t.known, f.Failing+t.failing
		}
	}
	slices.Sort(f.Groups)
	return f
}

// tally counts the failing jobs of a group.
type tally struct{ known, failing int }

func (sc *Summarizer) count() map[string]tally {
	groups := map[string]tally{}
	sc.View.Jobs("", func(j saltpeter.JobStatus) bool {
		t := groups[j.Job.Group]
		switch {
		case !failing(&j):
		case j.Known != nil:
			t.known++
		default:
			t.failing++
		}
		groups[j.Job.Group] = t
		return true
	})
	return groups
}

// clusterName gives what people call the cluster.
func clusterName(v View) string {
	if name := v.Settings().ClusterName; name != "" {
		return name
	}
	return v.ClusterID()[:min(8, len(v.ClusterID()))]
}

// spare counts the voters, and how many of them may still go before nothing starts any more, as far as gossip tells who is there.
func spare(members []api.Member) (voters, canLose int) {
	there := 0
	for _, m := range members {
		if m.Voter {
			voters++
			if m.Seen != "gone" {
				there++
			}
		}
	}
	return voters, max(there-voters/2-1, 0)
}
