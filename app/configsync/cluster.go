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
	// OwnRecord returns the record that this node currently publishes about itself.
	OwnRecord func() fsm.NodeRecord
	Scheduler *scheduler.Scheduler
	// IsTermStarting is true at the beginning of the term, until the scheduler starts.
	IsTermStarting bool
}

// ActiveRevision implements [Leadership]. It returns the active revision.
func (c ClusterLeadership) ActiveRevision() *model.Revision { return c.Roster.State.View().Revision() }

// WasEverActive implements [Leadership]. It reports whether files with this digest were ever active.
func (c ClusterLeadership) WasEverActive(digest string) bool {
	return c.Roster.State.View().HasAppliedConfigDigest(digest)
}

// MembersWithFiles implements [Leadership]. It reports whether all or most members have the same files as the leader,
// and whether those files are newer than the active ones.
//
// The first digest is that of the leader's files, and the second is that of the active files.
func (c ClusterLeadership) MembersWithFiles(digest, activeDigest string) MembersWithSameFiles {
	members := c.Members()
	// The files are newer than a backup, even if another leader has restored it.
	areNewer := c.Roster.State.View().IsConfigFromBackup()
	withFiles := 0
	for _, m := range members {
		record := c.Roster.Lookup(m.ID)
		// activeAtArrival identifies the configuration that was active when the member received its files.
		memberDigest, activeAtArrival := record.FilesDigest, record.FilesBaseDigest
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
		All:             withFiles == len(members),
		Majority:        2*withFiles > len(members),
		NewerThanActive: areNewer, // the files came after the active configuration
	}
}

// AnnounceFiles implements [Leadership]. It notifies the cluster that this node has configuration files with the given
// digest.
func (c ClusterLeadership) AnnounceFiles(ctx context.Context, digest string) error {
	self := c.OwnRecord()
	self.FilesDigest = digest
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

	rev := &commit.Revision{ID: uuid.NewV4().String(), Files: files, BaseRevision: baseRevision, By: userName}
	if c.IsTermStarting {
		return c.activateBeforeSchedulerStarts(ctx, rev)
	}
	return c.Scheduler.ApplyConfig(ctx, rev)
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
