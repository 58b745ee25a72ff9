package scheduler

import (
	"cmp"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// modelView implements View. It reads the model's live state rather than a snapshot.
type modelView struct{ model *stateModel }

func (v modelView) Settings() *model.Settings {
	v.model.mu.Lock()
	defer v.model.mu.Unlock()
	settings := v.model.settings
	return &settings
}

func (j *modelJob) status() model.JobStatus {
	return model.JobStatus{Job: j.job, Digest: j.digest, DecidedThrough: j.mark}
}

func (v modelView) Job(name string) (model.JobStatus, bool) {
	v.model.mu.Lock()
	defer v.model.mu.Unlock()
	j := v.model.jobs[name]
	if j == nil {
		return model.JobStatus{}, false
	}
	status := j.status()
	for _, num := range slices.Backward(v.model.order) {
		r := v.model.runs[num]
		if r.Job == name && status.LastRun == nil {
			status.LastRun = new(r.Run)
		}
		if r.Job == name && r.State.Final() && (status.StatusRun == nil || num == j.failedRun) {
			copied := r.Run
			status.StatusRun = &copied
		}
	}
	return status, true
}

func (v modelView) Jobs(after string, yield func(model.JobStatus) bool) {
	v.model.mu.Lock()
	all := make([]model.JobStatus, 0, len(v.model.jobs))
	for _, j := range v.model.jobs {
		if j.job.Name > after {
			status := j.status()
			if last := v.model.runs[j.ticks[j.mark]]; last != nil {
				status.LastRun = new(last.Run)
			}
			all = append(all, status)
		}
	}
	v.model.mu.Unlock()
	slices.SortFunc(all, func(a, b model.JobStatus) int { return cmp.Compare(a.Job.Name, b.Job.Name) })
	for _, status := range all {
		if !yield(status) {
			return
		}
	}
}

func (v modelView) Definition(d model.Digest) (*model.Job, bool) {
	v.model.mu.Lock()
	defer v.model.mu.Unlock()
	j, ok := v.model.defs[d]
	return j, ok
}

func (v modelView) RunsWithAssumedResults(after int64, yield func(*model.Run) bool) {
	v.model.mu.Lock()
	var all []*model.Run
	for _, num := range slices.Backward(v.model.order) {
		r := v.model.runs[num]
		if r.State.Final() && r.EndedMillis > after &&
			slices.ContainsFunc(r.targets, func(t model.Target) bool { return t.Assumed }) {
			copied := r.Run
			all = append(all, &copied)
		}
	}
	v.model.mu.Unlock()
	for _, r := range all {
		if !yield(r) {
			return
		}
	}
}

func (v modelView) Run(num uint64) (*model.Run, bool) {
	v.model.mu.Lock()
	defer v.model.mu.Unlock()
	r := v.model.runs[num]
	if r == nil {
		return nil, false
	}
	copied := r.Run
	return &copied, true
}

func (v modelView) RunsOfJob(name string, beforeNum uint64, yield func(*model.Run) bool) {
	v.model.mu.Lock()
	nums := slices.Clone(v.model.order)
	v.model.mu.Unlock()
	for _, num := range slices.Backward(nums) {
		r, ok := v.Run(num)
		if !ok || r.Job != name || (beforeNum != 0 && num >= beforeNum) {
			continue
		}
		if !yield(r) {
			return
		}
	}
}

func (v modelView) UnfinishedRuns(yield func(*model.Run) bool) {
	v.model.mu.Lock()
	var all []*model.Run
	for _, num := range v.model.order {
		if r := v.model.runs[num]; !r.State.Final() {
			copied := r.Run
			all = append(all, &copied)
		}
	}
	v.model.mu.Unlock()
	for _, r := range all {
		if !yield(r) {
			return
		}
	}
}

func (v modelView) DueRetries(millis int64, limit int) (due []uint64, next int64) {
	v.model.mu.Lock()
	defer v.model.mu.Unlock()
	return dueKeys(v.model.retries, millis, limit)
}

func (v modelView) DuePlannedStarts(millis int64, limit int) (due []string, next int64) {
	v.model.mu.Lock()
	defer v.model.mu.Unlock()
	return dueKeys(v.model.planned, millis, limit)
}

func (v modelView) CatchUpCandidates(_ int64, yield func(string, []string)) {
	v.model.mu.Lock()
	awaited := maps.Clone(v.model.awaited)
	v.model.mu.Unlock()
	for _, job := range slices.Sorted(maps.Keys(awaited)) {
		yield(job, slices.Clone(awaited[job]))
	}
}

// dueKeys returns up to limit keys whose time is at most millis, and the earliest time of the other keys.
func dueKeys[K cmp.Ordered](times map[K]int64, millis int64, limit int) (due []K, next int64) {
	for _, key := range slices.Sorted(maps.Keys(times)) {
		if dueMillis := times[key]; dueMillis <= millis && len(due) < limit {
			due = append(due, key)
		} else if next == 0 || dueMillis < next {
			next = dueMillis
		}
	}
	return due, next
}

// The model has no resource limits or queued runs, so the following methods return constants.
func (modelView) BlockingRun(uint64) *model.Run  { return nil }
func (modelView) ResourcesOfRun(uint64) []string { return nil }
func (modelView) HasFreeSlot(uint64) bool        { return true }

func (modelView) NextLaunchEndsTargets(uint64, int64) bool { return false }

func (v modelView) StartDeadline(num uint64) (int64, string) {
	run, ok := v.Run(num)
	if !ok {
		return 0, ""
	}
	if job, ok := v.Definition(run.Digest); ok && job.StartWithin > 0 {
		return run.Tick*1000 + job.StartWithin.Milliseconds(), "too late"
	}
	return 0, ""
}

func (v modelView) ReconnectedRuns(yield func(*model.Run) bool) {
	v.model.mu.Lock()
	var all []*model.Run
	for _, num := range v.model.order {
		if r := v.model.runs[num]; r.ReconnectedTargets > 0 {
			copied := r.Run
			all = append(all, &copied)
		}
	}
	v.model.mu.Unlock()
	for _, r := range all {
		if !yield(r) {
			return
		}
	}
}

func (v modelView) Target(ref model.TargetRef) (model.Target, bool) {
	v.model.mu.Lock()
	defer v.model.mu.Unlock()
	r := v.model.runs[ref.Run]
	if r == nil || int(ref.Target) >= len(r.targets) {
		return model.Target{}, false
	}
	return r.targets[ref.Target], true
}

func (v modelView) TargetsOf(run uint64, from uint32, yield func(model.Target) bool) {
	v.model.mu.Lock()
	var all []model.Target
	if r := v.model.runs[run]; r != nil && int(from) < len(r.targets) {
		all = slices.Clone(r.targets[from:])
	}
	v.model.mu.Unlock()
	for _, t := range all {
		if !yield(t) {
			return
		}
	}
}

func (v modelView) JobInMaintenance(job *model.Job, _ int64) bool {
	v.model.mu.Lock()
	defer v.model.mu.Unlock()
	j := v.model.jobs[job.Name]
	return j == nil || j.paused
}

func (v modelView) MachineMaintenance(machine string, _ int64) string {
	v.model.mu.Lock()
	defer v.model.mu.Unlock()
	if v.model.maintenance[machine] {
		return "maintenance of " + machine
	}
	return ""
}
