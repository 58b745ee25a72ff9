package fsm

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A revision renames a job if it removes that job, and adds one with the same work. If several removed jobs have that
// work, those with the same schedule take precedence. The windows that name the job then move to its new name.

// workKeys returns a key for what a job runs where, and one that also has its schedule.
func workKeys(def *model.Job) (work, scheduledWork string) {
	fields := []any{def.Command, def.Function, def.Cwd, def.User, def.Env, def.TargetType, def.Targets}
	work = string(must(json.Marshal(fields)))
	return work, work + string(must(json.Marshal(def.Schedule)))
}

func (s *state) hasActiveJob(name string) bool {
	j, ok := s.jobs.Get(name)
	return ok && j.Active
}

// windowsAfterRenames returns the windows of old, after they have followed the jobs that have another name in the
// active revision of s. oldJobs lists the jobs of the revision before it, whose definitions are in old.
func (s *state) windowsAfterRenames(old *state, oldJobs []model.JobDigest, nowMillis int64) windowSet {
	wasActive := make(map[string]bool, len(oldJobs))
	isRemovedWork := map[string]bool{}
	keysOfRemoved := map[string][2]string{}
	for _, jd := range oldJobs {
		wasActive[jd.Name] = true
		if !s.hasActiveJob(jd.Name) {
			work, scheduledWork := workKeys(old.definitionByDigest(jd.Digest).job)
			isRemovedWork[scheduledWork] = true
			keysOfRemoved[jd.Name] = [2]string{work, scheduledWork}
		}
	}
	if len(keysOfRemoved) == 0 {
		return old.windows
	}

	added := map[string][]string{} // the names of the new jobs, by the key under which removed jobs match them
	for _, jd := range s.revision.Jobs {
		if !wasActive[jd.Name] {
			key, scheduledWork := workKeys(s.definitionByDigest(jd.Digest).job)
			if isRemovedWork[scheduledWork] {
				key = scheduledWork
			}
			added[key] = append(added[key], jd.Name)
		}
	}

	list := slices.Clone(old.windows.list)
	for i, w := range old.windows.list {
		if w.Scope != model.ScopeJob || w.IsPattern || !w.IsOpen(nowMillis) {
			continue
		}
		keys := keysOfRemoved[w.Name]
		for _, name := range slices.Concat(added[keys[0]], added[keys[1]]) {
			moved := *w
			moved.Name = name
			if w.FromFiles {
				moved.FormerJobName = cmp.Or(w.FormerJobName, w.Name)
			}
			list[i] = canceledWindow(w, nowMillis)
			list = append(list, &moved)
		}
	}
	return newWindowSet(list)
}
