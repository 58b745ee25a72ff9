package server

import (
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/summary"
)

// maskedView is the state of a [maskedNode]. It overrides each method that returns a job, a run or a revision.
type maskedView struct {
	summary.View
	node *maskedNode
}

func (v maskedView) Revision() *saltpeter.Revision {
	masked := *v.View.Revision()
	masked.FilesDigest = v.node.digests.encryptText(masked.FilesDigest)
	masked.Jobs = nil // only their digests
	return &masked
}

func (v maskedView) History() []saltpeter.PastRevision {
	history := slices.Clone(v.View.History())
	for i := range history {
		history[i].FilesDigest = v.node.digests.encryptText(history[i].FilesDigest)
	}
	return history
}

func (v maskedView) maskStatus(j saltpeter.JobStatus) saltpeter.JobStatus {
	j.Job = v.node.maskJob(j.Job)
	j.Digest = v.node.digests.encrypt(j.Digest)
	j.LastRun = v.node.lastRuns.get(j.LastRun, v.node.maskRun)
	j.LastEnd = v.node.lastRuns.get(j.LastEnd, v.node.maskRun)
	return j
}

func (v maskedView) Job(name string) (saltpeter.JobStatus, bool) {
	j, ok := v.View.Job(name)
	return v.maskStatus(j), ok
}

func (v maskedView) Jobs(after string, yield func(saltpeter.JobStatus) bool) {
	v.View.Jobs(after, func(j saltpeter.JobStatus) bool { return yield(v.maskStatus(j)) })
}

func (v maskedView) Definition(d saltpeter.Digest) (*saltpeter.Job, bool) {
	job, ok := v.View.Definition(v.node.digests.decrypt(d))
	return v.node.maskJob(job), ok
}

func (v maskedView) Run(num uint64) (*saltpeter.Run, bool) {
	r, ok := v.View.Run(num)
	return v.node.maskRun(r), ok
}

func (v maskedView) RunByID(id string) (*saltpeter.Run, bool) {
	r, ok := v.View.RunByID(id)
	return v.node.maskRun(r), ok
}

func (v maskedView) Held(run uint64) *saltpeter.Run { return v.node.maskRun(v.View.Held(run)) }

func (v maskedView) maskEach(yield func(*saltpeter.Run) bool) func(*saltpeter.Run) bool {
	return func(r *saltpeter.Run) bool { return yield(v.node.maskRun(r)) }
}

func (v maskedView) Runs(before uint64, yield func(*saltpeter.Run) bool) {
	v.View.Runs(before, v.maskEach(yield))
}

func (v maskedView) RunsOfJob(job string, before uint64, yield func(*saltpeter.Run) bool) {
	v.View.RunsOfJob(job, before, v.maskEach(yield))
}

func (v maskedView) Unfinished(yield func(*saltpeter.Run) bool) { v.View.Unfinished(v.maskEach(yield)) }

func (v maskedView) FindRuns(f saltpeter.RunFilter, yield func(*saltpeter.Run, *saltpeter.Target) bool) {
	v.View.FindRuns(f, func(r *saltpeter.Run, t *saltpeter.Target) bool { return yield(v.node.maskRun(r), t) })
}
