package ingest

import (
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// stepOutputShare divides output_limit for the commands of a reboot, so that many checks fit into the stored output.
const stepOutputShare = 64

// targetForWrapper returns a target as the wrapper with the nonce must see it. To a wrapper, each step of a reboot is
// a command like any other.
func targetForWrapper(view *fsm.View, ref model.TargetRef, nonce model.Nonce) (model.Target, bool) {
	target, ok := view.Target(ref)
	if p := target.Reboot; p != nil {
		target.HasGrantHolder = p.State != model.Waiting && target.Nonce == nonce
		target.HasWrapperResult = !target.HasGrantHolder
		target.State = p.State
		target.NextSeq -= p.SeqOffset
	}
	return target, ok
}

// jobOfStep returns the job with the command of a reboot's step in place of its own.
func jobOfStep(job model.Job, step model.RebootStep) *model.Job {
	job.Command = job.Reboot.CommandOf(step)
	job.Function = ""
	job.Timeout = job.Reboot.Timeout
	job.SoftTimeout = 0
	job.OutputLimit = max(job.OutputLimit/stepOutputShare, 1<<10)
	return &job
}
