package summary

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter/api"
)

// PageHeaderStatus returns the cluster status for the header of every web page. Its job counts cover the named job
// group, or all jobs if the name is empty. It works without a leader.
func (s *Summarizer) PageHeaderStatus(ctx context.Context, group string) api.Frame {
	contact := s.service.Node.LastLeaderContact()
	status := s.service.Node.Status(ctx)
	frame := api.Frame{
		Cluster: clusterName(s.View),
		Node:    status.Name,
		Leader:  status.Leader,
		Version: status.Version,
		Now:     api.TimeOf(s.Now),
		Index:   s.View.Index(),
		Shadow:  shadowModeStatus(s.View.Settings()),
		Members: status.Members,

		FailedChecks: status.FailedChecks,
		Overload:     status.Overload,
	}
	if s.View.Settings().Auth == "none" {
		frame.Banner = api.AuthOffBanner
	}

	// Report how long the node has been out of touch with a leader.
	if s.Stale {
		frame.AgeMillis = max(contact.Age.Milliseconds(), 1) // 0 would mean that the data is current
	}
	if status.Leader == "" && contact.HadContact { // Known: the node has had contact with a leader before
		frame.LeaderLost = api.TimeOf(s.Now.Add(-contact.Age))
	}

	frame.ConfigProblems = status.CountConfigErrors()
	frame.ChannelsDown = len(failingChannels(s.View))
	frame.Voters, frame.CanLose = faultTolerance(status.Members)

	// List all job groups, but count the failing jobs of the selected group only.
	frame.Groups = []string{}
	for name, counts := range s.failingByGroup() { // the cached result of countFailingJobs
		frame.Groups = append(frame.Groups, name)
		if group == "" || group == name {
			frame.Known += counts.known
			frame.Failing += counts.failing
		}
	}
	slices.Sort(frame.Groups)
	return frame
}

// failingJobCounts counts the failing jobs in a job group. The "known" field counts the jobs whose failure a user has
// acknowledged, and the "failing" field counts the rest.
type failingJobCounts struct{ known, failing int }

// countFailingJobs counts the failing jobs in each job group. Groups without failures are included.
func (s *Summarizer) countFailingJobs() map[string]failingJobCounts {
	groups := map[string]failingJobCounts{}
	for j := range jobsIn(s.View) {
		counts := groups[j.Job.Group]
		if j.IsFailing() {
			if j.Known != nil {
				counts.known++
			} else {
				counts.failing++
			}
		}
		groups[j.Job.Group] = counts
	}
	return groups
}

// clusterName returns the cluster's configured name, or the beginning of its ID if it has no name.
func clusterName(v View) string {
	if name := v.Settings().ClusterName; name != "" {
		return name
	}
	const shortIDLength = 8
	id := v.ClusterID()
	return id[:min(len(id), shortIDLength)]
}

// faultTolerance returns the number of Raft voters, and how many more of them can fail before the cluster loses its
// quorum. Without a quorum, no jobs start.
func faultTolerance(members []api.Member) (voters, canLose int) {
	alive := 0
	for _, m := range members {
		if m.Voter {
			voters++
			if m.GossipState != "gone" && m.UnfitReason == "" { // Seen is the member's state according to gossip
				alive++
			}
		}
	}
	quorum := voters/2 + 1
	return voters, max(alive-quorum, 0)
}
