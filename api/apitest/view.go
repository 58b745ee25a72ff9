package apitest

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// Read implements server.Node. It returns a snapshot of the state. It fails with the error set by InjectError, unless
// the caller accepts stale data.
func (n *Node) Read(_ context.Context, stale bool) (summary.View, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.injectedErr != nil && !stale {
		return nil, n.injectedErr
	}
	return n.state.newSnapshot(), nil
}

// fakeStateView is a snapshot of the fake node's state. It implements summary.View, which documents its methods.
type fakeStateView struct{ fakeState }

// newSnapshot returns a snapshot of the current replicated state.
func (s *fakeState) newSnapshot() *fakeStateView {
	v := &fakeStateView{*s}
	v.jobs = maps.Clone(s.jobs)
	v.markedRuns = maps.Clone(s.markedRuns)
	v.skips = maps.Clone(s.skips)
	v.targets = maps.Clone(s.targets)
	v.runs = slices.Clone(s.runs)
	v.windows = slices.Clone(s.windows)
	v.tokens = slices.Clone(s.tokens)
	v.planned = maps.Clone(s.planned)
	v.plansByKey = maps.Clone(s.plansByKey)
	v.awaited = maps.Clone(s.awaited)
	return v
}

func (v *fakeStateView) Index() uint64                      { return v.index }
func (v *fakeStateView) ClusterID() string                  { return "aaaaaaaa-bbbb-cccc-dddd-eeeeeeeeeeee" }
func (v *fakeStateView) Epoch() uint64                      { return v.epoch }
func (v *fakeStateView) Settings() *model.Settings          { return &v.settings }
func (v *fakeStateView) Revision() *model.Revision          { return &v.revision }
func (v *fakeStateView) Revisions() []model.RevisionSummary { return v.history }
func (v *fakeStateView) FeedReaders() []model.FeedReader    { return v.readers }
func (v *fakeStateView) RecentAlertEvents() []model.Event   { return v.alertEvents }
func (v *fakeStateView) RunsDeletedEarly() uint64           { return v.droppedEarly }
func (v *fakeStateView) JobCount() int                      { return len(v.jobs) }
func (v *fakeStateView) Windows() []model.Window            { return v.windows }
func (v *fakeStateView) Skips(job string) []model.Skip      { return v.skips[job] }
func (v *fakeStateView) Resources() []model.ResourceUse     { return v.resources }
func (v *fakeStateView) WaitReason(run uint64) string       { return v.waitReasons[run] }
func (v *fakeStateView) Tokens() []model.Token              { return v.tokens }

func (v *fakeStateView) Alerts(yield func(model.JobAlert) bool) {
	for _, a := range v.alerts {
		if !yield(a) {
			return
		}
	}
}

func (v *fakeStateView) Token(hash model.Digest) (model.Token, bool) {
	for _, t := range v.tokens {
		if t.Hash == hash {
			return t, true
		}
	}
	return model.Token{}, false
}

// Job returns a job's status. It fills in the job's most recent runs by searching v.runs.
func (v *fakeStateView) Job(name string) (model.JobStatus, bool) {
	j, ok := v.jobs[name]
	for _, r := range v.runs {
		if r.Job != name {
			continue
		}
		j.LastRun = r
		if !r.State.Final() {
			continue
		}

		// While the job still fails on some machines, a success on others doesn't change its status.
		if len(j.FailsOn) == 0 || r.State != model.RunOK || j.StatusRun == nil {
			j.StatusRun = r
		}
		if r.State != model.RunOK {
			j.LastUnsuccessfulRun = r.Num
		}
	}
	if v.derivesProblems(name) {
		v.addFailuresToStatus(&j)
	}
	return j, ok && !j.Job.OneOff // Exec stores one-off commands as jobs, but they are not listed
}

func (v *fakeStateView) Jobs(after string, yield func(model.JobStatus) bool) {
	for _, name := range slices.Sorted(maps.Keys(v.jobs)) {
		job, ok := v.Job(name)
		if !ok || name <= after {
			continue
		}
		if !yield(job) {
			return
		}
	}
}

func (v *fakeStateView) InactiveJobs(yield func(name, group string)) {
	groups := map[string]string{}
	for _, r := range v.runs {
		groups[r.Job] = r.Group
	}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		if _, isActive := v.Job(name); !isActive {
			yield(name, groups[name])
		}
	}
}

func (v *fakeStateView) Definition(d model.Digest) (*model.Job, bool) {
	for _, j := range v.jobs {
		if j.Digest == d {
			return j.Job, true
		}
	}
	return nil, false
}

func (v *fakeStateView) Run(num uint64) (*model.Run, bool) {
	if num == 0 || num > uint64(len(v.runs)) {
		return nil, false
	}
	return v.runs[num-1], true // runs are numbered from 1, and never deleted
}

func (v *fakeStateView) RunByID(id string) (*model.Run, bool) {
	for _, r := range v.runs {
		if r.ID == id {
			return r, true
		}
	}
	return nil, false
}

func (v *fakeStateView) Runs(before uint64, yield func(*model.Run) bool) {
	for _, r := range slices.Backward(v.runs) {
		inRange := before == 0 || r.Num < before
		if inRange && !yield(r) {
			return
		}
	}
}

func (v *fakeStateView) RunsOfJob(job string, before uint64, yield func(*model.Run) bool) {
	v.Runs(before, func(r *model.Run) bool {
		if r.Job != job {
			return true
		}
		return yield(r)
	})
}

func (v *fakeStateView) FindRuns(f model.RunFilter, yield func(*model.Run, *model.Target) bool) {
	v.Runs(0, func(r *model.Run) bool {
		if !f.Matches(r) {
			return true
		}
		if f.Machine == "" {
			return yield(r, nil)
		}
		t, ok := v.FindTarget(r.Num, f.Machine)
		if !ok {
			return true
		}
		return yield(r, &t)
	})
}

func (v *fakeStateView) TargetStates(run uint64, yield func(uint32, string, model.TargetState) bool) {
	v.TargetsOf(run, 0, func(t model.Target) bool { return yield(t.Ref.Target, t.Machine, t.State) })
}

func (v *fakeStateView) FindMachinesByState(run uint64, wanted func(model.TargetState) bool, yield func(string)) {
	for _, t := range v.targets[run] {
		if wanted(t.State) {
			yield(t.Machine)
		}
	}
}

// HasDeletedRuns lets tests see the warnings about missing history, unless they have called SetNewCluster.
func (v *fakeStateView) HasDeletedRuns() bool { return !v.isNewCluster }

func (v *fakeStateView) HistoryStartMillis(job string) int64 {
	if len(v.runs) == 0 {
		return 0
	}
	for _, r := range v.runs {
		if r.Job == job {
			return r.ClaimedMillis
		}
	}
	return v.runs[0].ClaimedMillis // the job has no runs, or no job was named
}

func (v *fakeStateView) LastSkips(job string, since int64, minCount int) []model.Skip {
	skips := v.skips[job]
	for len(skips) > minCount && skips[0].Last < since {
		skips = skips[1:]
	}
	return skips
}

func (v *fakeStateView) UnfinishedRuns(yield func(*model.Run) bool) {
	for _, r := range v.runs {
		if !r.State.Final() && !yield(r) {
			return
		}
	}
}

// DueRetries returns the runs that are due for a retry, up to the given limit. next is the time of the earliest retry
// that is not in the list, or 0 if there is none.
func (v *fakeStateView) DueRetries(nowMillis int64, limit int) (due []uint64, next int64) {
	var awaitingRetry []*model.Run
	for _, r := range v.runs {
		if r.Attempt != nil && r.Attempt.RetryMillis != 0 {
			awaitingRetry = append(awaitingRetry, r)
		}
	}
	slices.SortFunc(awaitingRetry, func(a, b *model.Run) int {
		return cmp.Compare(a.Attempt.RetryMillis, b.Attempt.RetryMillis)
	})

	for _, r := range awaitingRetry {
		if r.Attempt.RetryMillis > nowMillis || len(due) == limit {
			return due, r.Attempt.RetryMillis
		}
		due = append(due, r.Num)
	}
	return due, 0
}

func (v *fakeStateView) FindTarget(run uint64, machine string) (model.Target, bool) {
	for _, t := range v.targets[run] {
		if t.Machine == machine {
			return t, true
		}
	}
	return model.Target{}, false
}

func (v *fakeStateView) TargetsOf(run uint64, from uint32, yield func(model.Target) bool) {
	for i, t := range v.targets[run] {
		if i >= int(from) && !yield(t) {
			return
		}
	}
}

func (v *fakeStateView) BlockingRun(uint64) *model.Run { return nil }
