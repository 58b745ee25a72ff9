package server

import (
	"slices"

	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// maskedView is the state of a [maskedNode]. It overrides each method that returns a job, a run or a revision.
type maskedView struct {
	summary.View
	node *maskedNode
}

func (v maskedView) Revision() *model.Revision {
	masked := *v.View.Revision()
	masked.FilesDigest = v.node.digests.encryptText(masked.FilesDigest)
	masked.Jobs = nil // only their digests
	return &masked
}

func (v maskedView) Revisions() []model.RevisionSummary {
	history := slices.Clone(v.View.Revisions())
	for i := range history {
		history[i].FilesDigest = v.node.digests.encryptText(history[i].FilesDigest)
	}
	return history
}

func (v maskedView) maskStatus(j model.JobStatus) model.JobStatus {
	j.Job = v.node.maskJob(j.Job)
	j.Digest = v.node.digests.encrypt(j.Digest)
	j.LastRun = v.node.lastRuns.get(j.LastRun, v.node.maskRun)
	j.StatusRun = v.node.lastRuns.get(j.StatusRun, v.node.maskRun)
	return j
}

func (v maskedView) Job(name string) (model.JobStatus, bool) {
	j, ok := v.View.Job(name)
	return v.maskStatus(j), ok
}

func (v maskedView) Jobs(after string, yield func(model.JobStatus) bool) {
	v.View.Jobs(after, func(j model.JobStatus) bool { return yield(v.maskStatus(j)) })
}

func (v maskedView) Definition(d model.Digest) (*model.Job, bool) {
	job, ok := v.View.Definition(v.node.digests.decrypt(d))
	return v.node.maskJob(job), ok
}

func (v maskedView) Run(num uint64) (*model.Run, bool) {
	r, ok := v.View.Run(num)
	return v.node.maskRun(r), ok
}

func (v maskedView) RunByID(id string) (*model.Run, bool) {
	r, ok := v.View.RunByID(id)
	return v.node.maskRun(r), ok
}

func (v maskedView) BlockingRun(run uint64) *model.Run {
	return v.node.maskRun(v.View.BlockingRun(run))
}

func (v maskedView) maskEach(yield func(*model.Run) bool) func(*model.Run) bool {
	return func(r *model.Run) bool { return yield(v.node.maskRun(r)) }
}

func (v maskedView) Runs(before uint64, yield func(*model.Run) bool) {
	v.View.Runs(before, v.maskEach(yield))
}

func (v maskedView) RunsOfJob(job string, before uint64, yield func(*model.Run) bool) {
	v.View.RunsOfJob(job, before, v.maskEach(yield))
}

func (v maskedView) UnfinishedRuns(yield func(*model.Run) bool) {
	v.View.UnfinishedRuns(v.maskEach(yield))
}

func (v maskedView) FindRuns(f model.RunFilter, yield func(*model.Run, *model.Target) bool) {
	v.View.FindRuns(f, func(r *model.Run, t *model.Target) bool { return yield(v.node.maskRun(r), t) })
}
