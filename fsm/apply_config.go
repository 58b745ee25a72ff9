package fsm

import (
	"encoding/json"
	"slices"

	"github.com/syscollective/saltpeter"
)

func (c *InitCluster) apply(a *applier) any {
	if c.ClusterID == "" {
		return refuse(saltpeter.CodeInvalid, "a cluster needs an id")
	}
	switch a.s.ClusterID {
	case "", c.ClusterID:
		a.s.ClusterID = c.ClusterID
		a.s.Epoch = max(a.s.Epoch, 1)
		return Done{}
	default:
		return refuse(saltpeter.CodeConflict, "this cluster is %s, not %s", a.s.ClusterID, c.ClusterID)
	}
}

func (c *SetNode) apply(a *applier) any {
	old, known := a.s.nodes.Get(c.Node.ID)
	a.s.nodes.Set(c.Node.ID, c.Node)
	if old.Log = c.Node.Log; known && old == c.Node { // how long its log is, is no news
		return Done{}
	}
	a.event(saltpeter.Event{Type: saltpeter.EventNodeChanged, Actor: c.Node.Name, Text: c.Node.Version})
	return Done{}
}

func (c *ForgetNode) apply(a *applier) any {
	if r := a.stale(); r != nil { // only who leads knows the members
		return r
	}
	if old, ok := a.s.nodes.Delete(c.ID); ok {
		a.event(saltpeter.Event{Type: saltpeter.EventNodeChanged, Actor: old.Name, Text: "no member any more"})
	}
	return Done{}
}

func (c *PutDefinitions) apply(a *applier) any {
	fresh := make([]*definition, 0, len(c.Encoded))
	for _, enc := range c.Encoded {
		d := saltpeter.DigestOf(enc)
		if a.s.definition(d) != nil {
			continue
		}
		j, err := saltpeter.DecodeJob(enc)
		if err == nil {
			err = saltpeter.CheckJobName(j.Name)
		}
		if err != nil {
			return refuse(saltpeter.CodeInvalid, "definition %s: %v", d, err)
		}
		fresh = append(fresh, newDefinition(d, j, enc))
	}
	for _, d := range fresh {
		a.s.defs.Set(string(d.digest[:]), d)
	}
	return Done{}
}

func newDefinition(d saltpeter.Digest, j *saltpeter.Job, encoded []byte) *definition {
	def := &definition{digest: d, job: j, encoded: encoded}
	if !j.OneOff {
		def.uses = append(slices.Clone(j.Uses), saltpeter.EveryJob)
	}
	return def
}

func (c *ApplyConfig) apply(a *applier) any {
	if r := a.stale(); r != nil {
		return r
	}
	s := a.s
	if s.revision.Number > 0 && s.revision.Proposal == c.ID {
		return Done{} // this very revision is active already
	}
	draft := configDraft{ID: c.ID}
	if c.Part != 0 && s.configDraft != nil {
		draft = *s.configDraft
	}
	if draft.ID != c.ID || c.Part < 0 || draft.Next < c.Part {
		return refuse(saltpeter.CodeConflict, "part %d of configuration %s without the parts before it", c.Part, c.ID)
	}
	if draft.Next == c.Part { // else it is a repeated part
		draft.Jobs = slices.Concat(draft.Jobs, c.Jobs)
		draft.Maintenance.Global = draft.Maintenance.Global || c.Maintenance.Global
		draft.Maintenance.Machines = slices.Concat(draft.Maintenance.Machines, c.Maintenance.Machines)
		draft.Maintenance.Groups = slices.Concat(draft.Maintenance.Groups, c.Maintenance.Groups)
		draft.Maintenance.Jobs = slices.Concat(draft.Maintenance.Jobs, c.Maintenance.Jobs)
		draft.Next++
	}
	if !c.Last {
		s.configDraft = &draft
		return Done{}
	}
	return a.enforce(c, draft.Jobs, draft.Maintenance)
}

// enforce activates a complete revision.
func (a *applier) enforce(c *ApplyConfig, jobs []saltpeter.JobDigest, fm saltpeter.FileMaintenance) any {
	s := a.s
	if (c.From != 0 || c.Pushed) && c.From != s.revision.Number {
		return refuse(saltpeter.CodeConflict, "revision %d is active, and this was made from %d", s.revision.Number, c.From)
	}
	settings := saltpeter.DefaultSettings()
	if err := json.Unmarshal(c.Settings, &settings); err != nil {
		return refuse(saltpeter.CodeInvalid, "settings: %v", err)
	}
	if r := s.checkJobs(jobs); r != nil {
		return r
	}
	old := s.revision
	s.settings = c.Settings
	s.configDraft = nil
	s.revision = &saltpeter.Revision{
		Number: old.Number + 1, Millis: a.env.Millis, Actor: a.env.Actor, Proposal: c.ID, FilesDigest: c.FilesDigest,
		Settings: settings, Maintenance: fm, Jobs: jobs, Pushed: c.Pushed,
	}
	a.changeLimits(old.Settings)
	s.after = s.followers()
	s.rememberFiles(c.FilesDigest)
	for _, jd := range jobs {
		s.ref(jd.Digest, +1)
	}
	past := a.replaceJobs(old.Jobs, jobs)
	past.Pushed, past.By = c.Pushed, c.By
	past.Number, past.Millis, past.Actor, past.FilesDigest, past.Jobs = s.revision.Number, a.env.Millis, a.env.Actor, c.FilesDigest, len(jobs)
	s.History = slices.Concat(s.History[max(0, len(s.History)-keepRevisions+1):], []saltpeter.PastRevision{past})
	for _, jd := range old.Jobs {
		s.ref(jd.Digest, -1)
	}
	s.dropUnneeded()
	s.noteOverfull()
	a.followResources(&old.Settings)
	s.setFileMaintenance(fm, a.env.Millis, a.env.Actor)
	a.changed.Plan = true
	a.event(saltpeter.Event{Type: saltpeter.EventConfigApplied, Actor: a.env.Actor, Text: c.FilesDigest, Counted: len(jobs)})
	a.followSearch(&old.Settings, &settings)
	a.followChannels(&settings)
	a.endRunsOfRemovedResources()
	return Done{}
}

// checkJobs says what keeps a list of jobs from being active, nil for nothing.
func (s *state) checkJobs(jobs []saltpeter.JobDigest) *Refusal {
	for i, jd := range jobs {
		def := s.definition(jd.Digest)
		switch {
		case def == nil:
			return refuse(saltpeter.CodeConflict, "the definition of job %q (%s) was not put before its revision", jd.Name, jd.Digest)
		case def.job.Name != jd.Name:
			return refuse(saltpeter.CodeInvalid, "the definition %s of job %q is that of %q", jd.Digest, jd.Name, def.job.Name)
		case i > 0 && jobs[i-1].Name >= jd.Name:
			return refuse(saltpeter.CodeInvalid, "jobs %q and %q are not in order", jobs[i-1].Name, jd.Name)
		}
	}
	return nil
}

// replaceJobs activates the new list and counts what differs. New, re-added and rescheduled jobs start at the time of this commit.
func (a *applier) replaceJobs(old, jobs []saltpeter.JobDigest) (past saltpeter.PastRevision) {
	s, now := a.s, a.env.Tick()
	active := make(map[string]bool, len(jobs))
	for _, jd := range jobs {
		active[jd.Name] = true
		def := s.definition(jd.Digest)
		j := s.mutJob(jd.Name)
		switch {
		case j == nil:
			j = &job{gen: s.gen, Name: jd.Name, Mark: now}
			s.jobs.Set(jd.Name, j)
			past.Added++
		case !j.Active:
			j.startAt(now)
			past.Added++
		case j.Digest == jd.Digest:
			continue
		default:
			if s.definition(j.Digest).job.Schedule != def.job.Schedule {
				j.startAt(now)
			}
			past.Changed++
		}
		s.gone.Delete(jd.Name)
		j.Active, j.Digest, j.Group, j.Revision = true, jd.Digest, def.job.Group, s.revision.Number
	}
	for _, jd := range old {
		if active[jd.Name] {
			continue
		}
		j := s.mutJob(jd.Name)
		j.Active, j.Failures = false, 0
		a.endAlert(j, saltpeter.Event{Text: "the job was removed"})
		s.noteGone(j)
		past.Removed++
	}
	return past
}

// startAt begins the job's ticks after now. A series of skips doesn't go on over the ticks that this passes over.
func (j *job) startAt(now int64) {
	j.Mark, j.InRow = max(j.Mark, now), false
}

// noteGone notes a job that is not active and has no runs: retention will forget it.
func (s *state) noteGone(j *job) {
	if !j.Active && len(j.Runs) == 0 {
		s.gone.Set(j.Name, struct{}{})
	}
}

// dropUnneeded forgets definitions that came for a revision that was never completed.
func (s *state) dropUnneeded() {
	var gone []string
	s.defs.Scan(func(k string, d *definition) bool {
		if d.refs == 0 {
			gone = append(gone, k)
		}
		return true
	})
	for _, k := range gone {
		s.defs.Delete(k)
	}
}

// noteOverfull finds the jobs with more runs than the settings, which may have changed, allow.
func (s *state) noteOverfull() {
	s.jobs.Scan(func(name string, j *job) bool {
		if len(j.Runs) > s.limits.Runs {
			s.overfull.Set(name, struct{}{})
		}
		return true
	})
}

const (
	// keepDigests is how many revisions' files are remembered.
	keepDigests = 1000
	// keepRevisions is how many revisions the history has.
	keepRevisions = 200
)

// rememberFiles notes whose files have been active: a node whose files lag behind must never turn the cluster back.
func (s *state) rememberFiles(digest string) {
	kept := slices.DeleteFunc(slices.Clone(s.Digests), func(d string) bool { return d == digest })
	if len(kept) >= keepDigests {
		kept = kept[1:]
	}
	s.Digests = slices.Concat(kept, []string{digest})
}
