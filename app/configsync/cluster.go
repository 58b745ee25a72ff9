package configsync

import (
	"context"
	"uuid"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/scheduler"
)

// ClusterLeadership implements [Leadership] for a real cluster. It is valid for one term of the leader.
type ClusterLeadership struct {
	*commit.Leadership
	Members func() []cluster.Member
	// Roster looks up the records that nodes publish about themselves. Roster.State is the replicated state.
	Roster commit.NodeDirectory
	// Self returns the record that this node currently publishes about itself.
	Self      func() fsm.NodeRecord
	Scheduler *scheduler.Scheduler
	// Begins is true at the beginning of the term, until the scheduler starts.
	Begins bool
}

// Active implements [Leadership]. It returns the active revision.
func (c ClusterLeadership) Active() *model.Revision { return c.Roster.State.View().Revision() }

// Known implements [Leadership]. It reports whether files with this digest were ever active.
func (c ClusterLeadership) Known(digest string) bool {
	return c.Roster.State.View().HasAppliedConfigDigest(digest)
}

// Have implements [Leadership]. It reports whether all or most members have the same files as the leader, and whether
// those files are newer than the active ones.
//
// The first digest is that of the leader's files, and the second is that of the active files.
func (c ClusterLeadership) Have(digest, activeDigest string) MembersWithSameFiles {
	members := c.Members()
	// The files are newer than a backup, even if another leader has restored it.
	areNewer := c.Roster.State.View().IsConfigFromBackup()
	withFiles := 0
	for _, m := range members {
		record := c.Roster.Lookup(m.ID)
		// activeAtArrival identifies the configuration that was active when the member received its files.
		memberDigest, activeAtArrival := record.Files, record.FilesOver
		switch {
		case m.Self:
			withFiles++
		case memberDigest == digest:
			withFiles++
			if activeAtArrival == activeDigest {
				areNewer = true
			}
		}
	}
	return MembersWithSameFiles{
		All:  withFiles == len(members),
		Most: 2*withFiles > len(members),
		Came: areNewer, // the files came after the active configuration
	}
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
	// Enable the state machine features that the files need.
	if err := c.UpgradeRulesForConfig(ctx, files); err != nil {
		return err
	}
	// Commit the job definitions before involving the scheduler. Jobs then keep starting on time even if there are
	// thousands of definitions to commit, as happens when a default changes.
	if _, err := c.PutDefinitions(ctx, c.Envelope(), files.Jobs); err != nil {
		return err
	}

	rev := &commit.Revision{ID: uuid.NewV4().String(), Files: files, From: baseRevision, By: userName}
	if c.Begins {
		return c.activateBeforeSchedulerStarts(ctx, rev)
	}
	return c.Scheduler.Apply(ctx, rev)
}

// activateBeforeSchedulerStarts activates a configuration revision when this node has just become the leader. Jobs may
// have missed scheduled times while there was no leader. The scheduler needs the new schedules to decide which of those
// times to skip.
func (c ClusterLeadership) activateBeforeSchedulerStarts(ctx context.Context, rev *commit.Revision) error {
	schedules := make(map[string]model.Schedule, len(rev.Files.Jobs))
	for _, j := range rev.Files.Jobs {
		schedules[j.Name] = j.Schedule
	}
	newSchedule := func(job string) (schedule model.Schedule, exists bool) {
		schedule, exists = schedules[job]
		return schedule, exists
	}
	return c.Scheduler.ApplyConfigBeforeLead(ctx, c.Term(), rev, newSchedule)
}
