package fsm

import (
	"encoding/json"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A configuration may be too large for one log entry, so it is uploaded in steps. First, PutDefinitions commands store
// the job definitions under their digests. Then ApplyConfig commands deliver the list of jobs in numbered parts, which
// are collected in a draft. The last part activates the draft as a new revision of the configuration.

// apply stores the job definitions that are new. If one of them is invalid, it stores none.
func (c *PutDefinitions) apply(a *applier) any {
	added := make([]*jobDefinition, 0, len(c.Encoded))
	for _, encoded := range c.Encoded {
		digest := model.DigestOf(encoded)
		if a.s.definitionByDigest(digest) != nil {
			continue
		}
		j, err := model.DecodeJob(encoded)
		if err == nil {
			err = model.CheckJobName(j.Name)
		}
		if err != nil {
			return newRefusal(model.CodeInvalid, "definition %s: %v", digest, err)
		}
		added = append(added, newJobDefinition(digest, j, encoded))
	}

	for _, def := range added {
		a.s.definitions.Set(string(def.digest[:]), def)
	}
	return Done{}
}

func newJobDefinition(digest model.Digest, j *model.Job, encoded []byte) *jobDefinition {
	def := &jobDefinition{digest: digest, job: j, encoded: encoded}

	// Every job except a one-off command (spctl exec) also uses the resource that all jobs share.
	if !j.OneOff {
		def.usesWithEveryJob = append(slices.Clone(j.Uses), model.AllJobsResource)
	}
	return def
}

// apply adds one part to the draft of a revision. If it is the last part, apply activates the revision.
func (c *ApplyConfig) apply(a *applier) any {
	s := a.s
	if s.revision.Number > 0 && s.revision.Proposal == c.ID {
		return Done{} // this proposal is already the active revision
	}

	// Part 0 starts a new draft. Later parts continue the stored one.
	draft := partialConfigUpload{ID: c.ID}
	if c.Part != 0 && s.configDraft != nil {
		draft = *s.configDraft
	}
	if draft.ID != c.ID || c.Part < 0 || draft.NextPart < c.Part {
		return newRefusal(model.CodeConflict, "part %d of configuration %s arrived before the earlier parts",
			c.Part, c.ID)
	}
	if draft.NextPart == c.Part { // otherwise this part is a repeat
		draft.Jobs = slices.Concat(draft.Jobs, c.Jobs)
		draft.Maintenance.Global = draft.Maintenance.Global || c.Maintenance.Global
		draft.Maintenance.Machines = slices.Concat(draft.Maintenance.Machines, c.Maintenance.Machines)
		draft.Maintenance.Groups = slices.Concat(draft.Maintenance.Groups, c.Maintenance.Groups)
		draft.Maintenance.Jobs = slices.Concat(draft.Maintenance.Jobs, c.Maintenance.Jobs)
		draft.Files = slices.Concat(draft.Files, c.Files)
		draft.NextPart++
	}

	if !c.Last {
		s.configDraft = &draft
		return Done{}
	}
	return a.activateRevision(c, &draft)
}

// activateRevision activates a new revision of the configuration. A revision is uploaded in parts, and c is the last
// one. The draft combines the contents of all parts.
func (a *applier) activateRevision(c *ApplyConfig, draft *partialConfigUpload) any {
	s := a.s
	jobs := draft.Jobs

	// Validate everything before the first change.
	// A push from revision 0 expects a cluster without a configuration.
	hasBaseRevision := c.BaseRevision != 0 || c.Pushed
	if hasBaseRevision && c.BaseRevision != s.revision.Number {
		return newRefusal(model.CodeConflict, "revision %d is active, but these files are based on revision %d",
			s.revision.Number, c.BaseRevision)
	}
	settings := model.DefaultSettings()
	if err := json.Unmarshal(c.Settings, &settings); err != nil {
		return newRefusal(model.CodeInvalid, "settings: %v", err)
	}
	if refusal := s.validateJobList(jobs); refusal != nil {
		return refusal
	}

	old := s.revision // never nil: a new cluster has an empty revision 0
	s.settingsJSON = c.Settings
	s.configDraft = nil
	s.revision = &model.Revision{
		Number:      old.Number + 1,
		Millis:      a.env.Millis,
		Actor:       a.env.Actor,
		Proposal:    c.ID,
		FilesDigest: c.FilesDigest,
		Settings:    settings,
		Maintenance: draft.Maintenance,
		Files:       draft.Files,
		Jobs:        jobs,
		Pushed:      c.Pushed,
	}
	a.applyHistoryLimitChange(old.Settings)
	s.dependents = s.buildDependentJobIndex()
	s.recordConfigFilesDigest(c.FilesDigest)

	// Switch the jobs to their new definitions, and release the old ones.
	for _, jd := range jobs {
		s.addDefinitionRef(jd.Digest, +1)
	}
	summary := a.replaceJobs(c, old.Jobs, jobs)
	a.recordPastRevision(c, summary)
	if s.followsRenamedJobs() {
		s.windows = s.windowsAfterRenames(s, old.Jobs, a.env.Millis)
	}
	for _, jd := range old.Jobs {
		s.addDefinitionRef(jd.Digest, -1)
	}
	s.dropUnusedDefinitions()

	// Update everything else that depends on the configuration.
	s.markJobsOverRunLimit()
	a.applyResourceChange(&old.Settings)
	s.syncConfigFileWindows(draft.Maintenance, a.env.Millis, a.env.Actor)
	a.changed.NeedsReplan = true
	a.emitEvent(model.Event{
		Type: model.EventConfigApplied, Actor: a.env.Actor, Text: c.FilesDigest, Counted: len(jobs),
	})
	a.syncSearchReaders(&old.Settings, &settings)
	a.syncChannelReaders(&settings)
	a.endRunsOfRemovedResources()
	return Done{}
}

// validateJobList rejects a job list that is not sorted by name, or that refers to a missing or mismatched definition.
func (s *state) validateJobList(jobs []model.JobDigest) *Refusal {
	for i, jd := range jobs {
		def := s.definitionByDigest(jd.Digest)
		switch {
		case def == nil:
			return newRefusal(model.CodeConflict,
				"the definition of job %q (%s) was not stored before its revision", jd.Name, jd.Digest)
		case def.job.Name != jd.Name:
			return newRefusal(model.CodeInvalid, "the definition %s of job %q belongs to job %q",
				jd.Digest, jd.Name, def.job.Name)
		case i > 0 && jobs[i-1].Name >= jd.Name:
			return newRefusal(model.CodeInvalid, "jobs %q and %q are not in order", jobs[i-1].Name, jd.Name)
		}
	}
	return nil
}

// recordPastRevision adds the revision that c has just activated to the configuration history. summary holds the
// numbers of added, changed and removed jobs.
func (a *applier) recordPastRevision(c *ApplyConfig, summary model.RevisionSummary) {
	s := a.s
	summary.Pushed = c.Pushed
	summary.By = c.By
	summary.SettingChanges = c.SettingChanges
	summary.Number = s.revision.Number
	summary.Millis = a.env.Millis
	summary.Actor = a.env.Actor
	summary.FilesDigest = c.FilesDigest
	summary.Jobs = len(s.revision.Jobs)

	excess := max(0, len(s.PastRevisions)+1-maxPastRevisions)
	s.PastRevisions = slices.Concat(s.PastRevisions[excess:], []model.RevisionSummary{summary})
}

// replaceJobs makes newJobs the active jobs in place of oldJobs. It returns which jobs were added, changed and
// removed.
func (a *applier) replaceJobs(c *ApplyConfig, oldJobs, newJobs []model.JobDigest) (summary model.RevisionSummary) {
	s := a.s
	now := a.env.Tick()

	// Add and update jobs. A new or changed schedule starts now, so that the job doesn't run for times in the past.
	active := make(map[string]bool, len(newJobs))
	for _, jd := range newJobs {
		active[jd.Name] = true
		def := s.definitionByDigest(jd.Digest)
		j := s.mutableJob(jd.Name)
		switch {
		case j == nil: // a new job
			j = &job{gen: s.gen, Name: jd.Name, HighWaterMark: now}
			s.jobs.Set(jd.Name, j)
			summary.Added++
			a.recordJobChange(c, &summary, j, "added", nil)
		case !j.Active: // a job that was removed earlier
			j.restartScheduleAt(now)
			summary.Added++
			a.recordJobChange(c, &summary, j, "added", nil)
		case j.Digest == jd.Digest: // an unchanged job
			continue
		default:
			if s.definitionByDigest(j.Digest).job.Schedule != def.job.Schedule {
				j.restartScheduleAt(now)
			}
			summary.Changed++
			a.recordJobChange(c, &summary, j, "changed", def)
		}
		s.removedJobs.Delete(jd.Name)
		j.Active = true
		j.Digest = jd.Digest
		j.Group = def.job.Group
		j.Revision = s.revision.Number
		s.endCatchUpIfDisabled(j)
		if s.usesStarts() {
			j.Reports.LastChannels = nil
			a.markJobChanged(j, nil)
		}
	}

	// Deactivate the removed jobs. They stay in the state, because their runs are still in the history.
	for _, jd := range oldJobs {
		if active[jd.Name] {
			continue
		}
		j := s.mutableJob(jd.Name)
		j.Active = false
		if s.usesStarts() {
			j.Reports.LastChannels = s.definitionByDigest(j.Digest).job.Notify
			a.markJobChanged(j, nil)
		} else {
			j.FailureStreak = 0
			a.endAlert(j, model.Event{Text: jobRemovedText.current})
		}
		s.endCatchUpIfDisabled(j)
		s.markRemovedJobForPruning(j)
		summary.Removed++
		a.recordJobChange(c, &summary, j, "removed", nil)
	}
	summary.Changes = mostImportantChanges(summary.Changes)
	return summary
}

// restartScheduleAt makes the job ignore all scheduled times up to and including now, in Unix seconds.
func (j *job) restartScheduleAt(now int64) {
	j.HighWaterMark = max(j.HighWaterMark, now)
	// End the current series of skips. If it continued, the ignored times would appear as skipped.
	j.SkipSeriesOpen = false
}

// markRemovedJobForPruning marks j for deletion if it was removed from the configuration and has no runs left.
// pruneRemovedJobs deletes it later.
func (s *state) markRemovedJobForPruning(j *job) {
	if !j.Active && len(j.Runs) == 0 {
		s.removedJobs.Set(j.Name, struct{}{})
	}
}

// dropUnusedDefinitions deletes the definitions that no job or run refers to, such as those uploaded for a revision
// that was never completed.
func (s *state) dropUnusedDefinitions() {
	var unused []string
	s.definitions.Scan(func(k string, d *jobDefinition) bool {
		if d.refs == 0 {
			unused = append(unused, k)
		}
		return true
	})
	for _, k := range unused {
		s.definitions.Delete(k)
	}
}

// markJobsOverRunLimit marks every job that has more runs than the history_runs setting allows, so that retention
// trims it. It is called when that setting may have changed.
func (s *state) markJobsOverRunLimit() {
	s.jobs.Scan(func(name string, j *job) bool {
		if len(j.Runs) > s.limits.RunsPerJob {
			s.overfullJobs.Set(name, struct{}{})
		}
		return true
	})
}

const (
	// maxFilesDigests is how many past versions of the configuration files the cluster remembers. Each version is
	// stored as a digest.
	maxFilesDigests = 1000
	// maxPastRevisions is how many revisions the configuration history keeps.
	maxPastRevisions = 200
)

// recordConfigFilesDigest remembers that the configuration files with this digest have been activated. A node that
// still has these files later can then tell that they are outdated, and won't roll the cluster back to them.
func (s *state) recordConfigFilesDigest(digest string) {
	kept := slices.DeleteFunc(slices.Clone(s.FilesDigests), func(d string) bool { return d == digest })
	if len(kept) >= maxFilesDigests {
		kept = kept[1:]
	}
	s.FilesDigests = slices.Concat(kept, []string{digest})
}
