package files

import (
	"context"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/uuid"
	"github.com/syscollective/saltpeter/scheduler"
)

// ClusterLeadership implements [Leadership] for a real cluster. It is valid for one term of the leader.
type ClusterLeadership struct {
	*commit.Leadership
	Members func() []cluster.Member
	Roster  commit.NodeDirectory
	// Self returns the record that this node currently publishes about itself.
	Self      func() fsm.NodeRecord
	Scheduler *scheduler.Scheduler
	// Begins is set while the scheduler has not yet started in this term.
	Begins bool
}

// Active implements [Leadership]. It returns the active revision.
func (c ClusterLeadership) Active() *saltpeter.Revision { return c.Roster.State.View().Revision() }

// Known implements [Leadership]. It reports whether files with this digest were ever active.
func (c ClusterLeadership) Known(digest string) bool {
	return c.Roster.State.View().HasAppliedConfigDigest(digest)
}

// Have reports whether all cluster members, or at least a majority, have the same configuration files. The digest
// argument identifies the files to look for. activeDigest identifies the files that are currently in use.
//
// Have implements [Leadership].
func (c ClusterLeadership) Have(digest, activeDigest string) MembersWithSameFiles {
	members := c.Members()
	// Clusters that haven't activated Rules2 don't record when files arrive. Assume that the files are newer.
	areNewer := !c.Roster.State.View().RulesActive(fsm.CodeRules2)
	count := 0
	for _, m := range members {
		record := c.Roster.Lookup(m.ID)
		switch {
		case m.Self:
			count++
		case record.Files == digest:
			count++
			// FilesOver identifies the configuration that was active when the member received its files.
			if record.FilesOver == activeDigest {
				areNewer = true
			}
		}
	}
	return MembersWithSameFiles{All: count == len(members), Most: 2*count > len(members), Came: areNewer}
}

// Announce implements [Leadership]. It tells the cluster that this node has configuration files with the given digest.
func (c ClusterLeadership) Announce(ctx context.Context, digest string) error {
	self := c.Self()
	self.Files = digest
	_, err := c.Propose(ctx, cluster.Normal, &fsm.SetNode{Node: self})
	return err
}

// Activate implements [Leadership]. It makes the given files the active configuration.
func (c ClusterLeadership) Activate(
	ctx context.Context, files *config.Result, baseRevision uint64, userName string,
) error {
	if err := c.UpgradeRulesForConfig(ctx, files); err != nil {
		return err
	}
	// Commit the job definitions before involving the scheduler. Jobs then keep starting on time even if there are
	// thousands of definitions to commit, as happens when a default changes.
	if _, err := c.PutDefinitions(ctx, c.Envelope(), files.Jobs); err != nil {
		return err
	}

	if !c.Roster.State.View().RulesActive(fsm.CodeRules2) {
		baseRevision, userName = 0, "" // older members don't support these fields
	}
	rev := &commit.Revision{ID: uuid.New(), Files: files, From: baseRevision, By: userName}
	if !c.Begins {
		return c.Scheduler.Apply(ctx, rev)
	}

	// The scheduler has not started yet. It needs the new schedules to decide which missed times to skip.
	schedules := make(map[string]saltpeter.Schedule, len(files.Jobs))
	for _, j := range files.Jobs {
		schedules[j.Name] = j.Schedule
	}
	newSchedule := func(job string) (schedule saltpeter.Schedule, exists bool) {
		schedule, exists = schedules[job]
		return schedule, exists
	}
	return c.Scheduler.ApplyConfigBeforeLead(ctx, c.Term(), rev, newSchedule)
}
