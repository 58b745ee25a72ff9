package summary

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// Frame returns the status that is shown around every web page. The job counts are for group, or for all jobs if group
// is empty. Frame works without a leader.
func (s *Summarizer) Frame(ctx context.Context, group string) api.Frame {
	contact := s.service.Node.Contact()
	status := s.service.Node.Status(ctx)
	frame := api.Frame{
		Cluster: clusterName(s.View),
		Node:    status.Name,
		Leader:  status.Leader,
		Version: status.Version,
		Now:     api.TimeOf(s.Now),
		Index:   s.View.Index(),
		Shadow:  shadowStatus(s.View.Settings()),
		Members: status.Members,
	}
	if s.View.Settings().Auth == "none" {
		frame.Banner = api.Banner
	}
	if s.Stale {
		frame.AgeMillis = max(contact.Age.Milliseconds(), 1)
	}
	if status.Leader == "" && contact.Known {
		frame.LeaderLost = api.TimeOf(s.Now.Add(-contact.Age))
	}
	for _, p := range status.Problems {
		if isErrorLevel(p) {
			frame.ConfigProblems++
		}
	}
	for _, r := range s.View.Readers() {
		if saltpeter.IsChannelReader(r.Name) && r.Problem != "" {
			frame.ChannelsDown++
		}
	}
	frame.Voters, frame.CanLose = faultTolerance(status.Members)
	frame.Groups = []string{}
	for name, counts := range s.failingByGroup() {
		frame.Groups = append(frame.Groups, name)
		if group == "" || group == name {
			frame.Known += counts.known
			frame.Failing += counts.failing
		}
	}
	slices.Sort(frame.Groups)
	return frame
}

// failingCounts counts the failing jobs of a group. A job whose failure is marked as known counts only in known.
type failingCounts struct{ known, failing int }

func (s *Summarizer) countFailingJobs() map[string]failingCounts {
	groups := map[string]failingCounts{}
	s.View.Jobs("", func(j saltpeter.JobStatus) bool {
		counts := groups[j.Job.Group]
		if isFailing(&j) {
			if j.Known != nil {
				counts.known++
			} else {
				counts.failing++
			}
		}
		groups[j.Job.Group] = counts
		return true
	})
	return groups
}

// clusterName returns the cluster's configured name, or the beginning of its ID if it has no name.
func clusterName(v View) string {
	if name := v.Settings().ClusterName; name != "" {
		return name
	}
	return v.ClusterID()[:min(8, len(v.ClusterID()))]
}

// faultTolerance returns the number of voters, and how many more of them may fail without stopping jobs from starting.
// It relies on gossip to know which voters are alive.
func faultTolerance(members []api.Member) (voters, canLose int) {
	alive := 0
	for _, m := range members {
		if m.Voter {
			voters++
			if m.Seen != "gone" {
				alive++
			}
		}
	}
	return voters, max(alive-voters/2-1, 0)
}
