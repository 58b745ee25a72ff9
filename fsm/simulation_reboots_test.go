package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// addReboot gives the job the key "reboot", and removes the keys that the configuration refuses with it.
func (sim *simulation) addReboot(j *model.Job) {
	j.Reboot = &model.Reboot{
		If: pick(sim, "if", "", "needed"), Command: "go down", Check: pick(sim, "check", "healthy", ""),
		Timeout: time.Minute,
	}
	j.Batch.Size = max(j.Batch.Size, pick(sim, "batch", 1, 2))
	j.StopAfterFailures.Machines = pick(sim, "stop", 1, 2)
	j.OverlapScope = ""
	if j.OverlapAction == model.QueueReplace {
		j.OverlapAction = ""
	}
}

// rebootJob returns the name of an active job with "reboot", or "" if there is none.
func (sim *simulation) rebootJob() (name string) {
	sim.primary.store.View().Jobs("", func(status model.JobStatus) bool {
		if status.Job.Reboot != nil {
			name = status.Job.Name
		}
		return name == ""
	})
	return name
}

func (sim *simulation) hasRebootJob() bool { return sim.rebootJob() != "" }

// seqOffsetOf returns the difference between the target's sequence numbers and those of its current wrapper.
func seqOffsetOf(t model.Target) uint64 {
	if t.Reboot == nil {
		return 0
	}
	return t.Reboot.SeqOffset
}

// advanceReboot takes a machine through several steps of a reboot, with other actions in between. Independent actions
// would hardly ever get that far.
func (sim *simulation) advanceReboot() {
	job := sim.rebootJob()
	sim.apply(&StartRun{Request: model.StartRequest{Job: job, IdempotencyKey: fmt.Sprint("reboot-", sim.index)}})
	var ref model.TargetRef
	for run := range sim.primary.store.View().UnfinishedRuns {
		if run.Job == job && ref.Run == 0 {
			ref = model.TargetRef{Run: run.Num, Target: uint32(sim.intn(2, "target"))}
		}
	}
	sim.apply(&SetTargets{Run: ref.Run, ListID: "1", Last: true, Launch: true, Machines: []string{"m1", "m2"}})

	for range 10 - sim.intn(8, "fewer steps") {
		t, ok := sim.primary.store.View().Target(ref)
		switch {
		case !ok || t.HasWrapperResult || t.Launch == 0:
			return
		case !sim.chance(70, "undisturbed"):
			pick(sim, "step", sim.report, sim.endSilentTargets, sim.changeWindows, sim.snapshotStep, sim.kill)()
		case !t.HasGrantHolder || (t.Reboot != nil && t.Reboot.State == model.Waiting):
			sim.requestStepGrant(t)
		default:
			sim.finishStep(t)
		}
	}
}

// requestStepGrant lets a new wrapper ask for the target's grant. Its machine may have booted.
func (sim *simulation) requestStepGrant(t model.Target) {
	wrapper := model.WrapperInfo{Launch: t.Launch, Machine: t.Machine, BootID: "b1", PID1Start: "1"}
	if _, wasGranted := sim.reboots[t.Ref]; wasGranted || !sim.chance(90, "no crash") {
		wrapper.BootID = pick(sim, "boot", "b1", "b2")
		wrapper.PID1Start = pick(sim, "init", "1", "2", model.UnknownPID1Start)
	}
	nonce := model.Nonce{3, byte(sim.index), byte(sim.index >> 8)}
	sim.apply(&StartTarget{Request: model.GrantRequest{Wrapper: wrapper, Ref: t.Ref, Nonce: nonce, RequestNum: 1}})
}

// finishStep lets the target's grant holder report output and an exit code.
func (sim *simulation) finishStep(t model.Target) {
	seq := t.NextSeq - seqOffsetOf(t)
	updates := []model.Update{
		outputUpdate(seq, fmt.Sprint(sim.index)), resultUpdate(seq+1, pick(sim, "code", 0, 0, 0, 0, 0, 1, 3)),
	}
	report := model.Report{Ref: t.Ref, Nonce: t.Nonce, Updates: updates}
	before := sim.primary.store.View()
	if res, ok := sim.apply(&Report{Reports: []model.Report{report}}).(ReportResult); ok {
		sim.recordAcceptedOutput(before, report, res.Answers[0])
	}
}

// checkReboots checks that only one wrapper per target is granted reboot.command, and that no progress or downtime
// outlasts a machine's turn.
func (sim *simulation) checkReboots(c Command, result any) {
	view := sim.primary.store.View()
	if start, ok := c.(*StartTarget); ok {
		answer, _ := result.(GrantResult)
		t, _ := view.Target(start.Request.Ref)
		if answer.Granted && t.Reboot != nil && t.Reboot.Step == model.StepBoot {
			if first, ok := sim.reboots[t.Ref]; (ok && first != start.Request.Nonce) || t.Killing {
				sim.t.Fatalf("the reboot of %+v was granted twice, or after a kill", t)
			}
			sim.reboots[t.Ref] = start.Request.Nonce
		}
	}

	for _, r := range view.s.runs.all() {
		for _, p := range r.Reboots {
			if r.targetAt(p.Target).State.Final() {
				sim.t.Fatalf("%s has ended on %s, but keeps the progress %+v", r.ID, p.Machine, p)
			}
		}
	}
	for _, d := range view.s.Downtimes {
		r, ok := view.RunByID(d.RunID)
		isOnMachine := func(p *model.RebootProgress) bool { return p.Machine == d.Machine }
		if d.EndedMillis == 0 && (!ok || !slices.ContainsFunc(r.Reboots, isOnMachine)) {
			sim.t.Fatalf("the downtime %+v has outlasted the machine's turn", d)
		}
	}
}
