package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file has the View's methods for the cluster as a whole. See view_jobs.go for jobs, and view_runs.go for runs and
// their targets.

// View is an immutable view of the replicated state at one log index. The values that its methods return are shared,
// and must not be modified.
type View struct{ s *state }

// Index returns the index of the last log entry that the view includes.
func (v *View) Index() uint64 { return v.s.Index }

// Epoch returns the cluster's epoch. It starts at 1, and increases each time that the cluster is restored from a backup
// or recovers from a lost majority.
func (v *View) Epoch() uint64 { return v.s.Epoch }

// ClusterID returns the cluster's UUID, or "" if the cluster is not initialized yet.
func (v *View) ClusterID() string { return v.s.ClusterID }

// Settings returns the active settings.
func (v *View) Settings() *model.Settings { return &v.s.revision.Settings }

// Revision returns the active configuration revision. Its number is 0 if no configuration has been applied yet.
func (v *View) Revision() *model.Revision { return v.s.revision }

// Revisions returns the most recent configuration revisions, newest last, including the active one.
func (v *View) Revisions() []model.RevisionSummary { return v.s.PastRevisions }

// HasAppliedConfigDigest reports whether the digest matches the files of the active configuration, or of a recent one.
func (v *View) HasAppliedConfigDigest(digest string) bool {
	return slices.Contains(v.s.FilesDigests, digest)
}

// IsConfigFromBackup reports whether the active revision was restored, and has not been replaced since.
func (v *View) IsConfigFromBackup() bool {
	return v.s.RestoredRevision != 0 && v.s.RestoredRevision == v.s.revision.Number
}

// NextRetentionRound returns the number to put in the Round field of the next Retain command.
func (v *View) NextRetentionRound() uint64 { return v.s.LastRetain.Round + 1 }

// NextLossRound returns the number to put in the Round field of the next LoseSegments command.
func (v *View) NextLossRound() uint64 { return v.s.LastLossRound + 1 }

// LastSegmentLossMillis returns when the cluster last gave up output or events that no node had, or 0.
func (v *View) LastSegmentLossMillis() int64 { return v.s.LastLossMillis }

// HighestUsedCode returns the highest command code that the cluster has ever applied. The result is at least BaseCode.
// Every member must support the returned code.
func (v *View) HighestUsedCode() Code { return max(v.s.HighestCode, BaseCode) }

// RunsDeletedEarly returns how many runs were deleted before they expired, because the history exceeded a cluster-wide
// limit such as history_targets.
func (v *View) RunsDeletedEarly() uint64 { return v.s.DroppedEarly }

// Windows returns the maintenance windows and pauses, including recently ended ones, in the order in which they were
// set.
func (v *View) Windows() []model.Window {
	out := make([]model.Window, len(v.s.windows.list))
	for i, w := range v.s.windows.list {
		out[i] = *w
	}
	return out
}

// MachineMaintenance returns a description of the maintenance window that covers the given machine at nowMillis, or ""
// if there is none. Such a window keeps jobs from running on the machine.
func (v *View) MachineMaintenance(machine string, nowMillis int64) string {
	if w := v.s.windows.activeForMachine(machine, nowMillis); w != nil {
		return describeWindow(w)
	}
	return ""
}

// JobInMaintenance reports whether a pause or a maintenance window keeps the given job from running at nowMillis.
func (v *View) JobInMaintenance(job *model.Job, nowMillis int64) bool {
	isActive := func(w *model.Window) bool { return isWindowActive(w, nowMillis) }
	return v.s.windows.findBlockingWindow(job.Name, job.Group, isActive) != nil
}

// Nodes returns the information that each node has published about itself, sorted by node ID.
func (v *View) Nodes() []NodeRecord { return v.s.nodes.Values() }

// Token returns the token with the given hash, even if it is revoked or expired.
func (v *View) Token(hash model.Digest) (model.Token, bool) {
	return v.s.tokens.Get(string(hash[:]))
}

// Tokens returns all tokens, including recently revoked ones, in no particular order.
func (v *View) Tokens() []model.Token { return v.s.tokens.Values() }

// LaunchKey returns the ID of the cluster key that applies to the given launch. The launch does not need to have
// happened yet. LaunchKey returns "" if the launch is older than all known keys.
func (v *View) LaunchKey(id model.LaunchID) string {
	if i := v.s.clusterKeyIndexForLaunch(id); i >= 0 {
		return v.s.LaunchKeys[i].Key
	}
	return ""
}

// RunsByLaunchKey groups runs by the ID of the cluster key that they were launched with. The ID is "" for runs that
// were launched before any key was set. The lists are not sorted.
//
// It includes only runs whose command may still be running at nowMillis, because those runs still need their key. A run
// with a lost machine is included for a week after the run ends.
func (v *View) RunsByLaunchKey(nowMillis int64) map[string][]*model.Run {
	out := make(map[string][]*model.Run)
	v.s.eachRunExpectingReports(nowMillis, func(r *run) {
		for _, b := range r.Batches {
			key := v.LaunchKey(b.Launch)
			// Several batches of r can share a key. If r is already listed, it is the last run in the list.
			runs := out[key]
			isListed := len(runs) > 0 && runs[len(runs)-1] == &r.Run
			if !isListed {
				out[key] = append(runs, &r.Run)
			}
		}
	})
	return out
}

// NewestLaunchKey returns the ID of the cluster key to use for launching new runs.
func (v *View) NewestLaunchKey() string { return currentLaunchKey(v.s.LaunchKeys) }

// NextEventSeq returns the sequence number of the next event in the change feed. The first event has number 1.
func (v *View) NextEventSeq() uint64 { return v.s.FeedNext }
