package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// Other jobs treat a machine as off from the grant of its reboot until it has booted. Their new problems there are held
// back for longer, so that their next start or retry can end them unreported.

// problemHoldMillis is how long after the machine's turn those problems are still held back.
const problemHoldMillis = 5 * 60_000

// downtime records a reboot that a job has granted on a machine.
type downtime struct {
	Machine     string `cbor:"1,keyasint"`
	Job         string `cbor:"2,keyasint"`
	RunID       string `cbor:"3,keyasint"`
	SinceMillis int64  `cbor:"4,keyasint"`
	HasBooted   bool   `cbor:"5,keyasint,omitempty"`
	EndedMillis int64  `cbor:"6,keyasint,omitempty"` // 0 during the machine's turn
	// EndingBoot identifies the boot that the reboot is to end, if a kill has stopped the waiting.
	EndingBoot string `cbor:"7,keyasint,omitempty"`
}

func (d *downtime) hasExpired(nowMillis int64) bool {
	return d.EndedMillis != 0 && nowMillis >= d.EndedMillis+problemHoldMillis
}

// findDowntime returns the index of the machine's newest record that matches. If there is none, it returns where a new
// record belongs.
func (s *state) findDowntime(machine string, matches func(*downtime) bool) (index int, found bool) {
	first, _ := slices.BinarySearchFunc(s.Downtimes, machine, func(d *downtime, machine string) int {
		return strings.Compare(d.Machine, machine)
	})
	for k := first; k < len(s.Downtimes) && s.Downtimes[k].Machine == machine; k++ {
		if matches(s.Downtimes[k]) {
			return k, true
		}
	}
	return first, false
}

// beginDowntime records that the run r reboots the machine. Launches that are on their way there get no grant.
func (a *applier) beginDowntime(r *run, machine string) {
	s := a.s
	hasExpired := func(d *downtime) bool { return d.hasExpired(a.env.Millis) }
	s.Downtimes = slices.DeleteFunc(slices.Clone(s.Downtimes), hasExpired)
	k, _ := s.findDowntime(machine, func(*downtime) bool { return true })
	began := &downtime{Machine: machine, Job: r.Job, RunID: r.ID, SinceMillis: a.env.Millis}
	s.Downtimes = slices.Insert(s.Downtimes, k, began)

	var launched []model.TargetRef
	s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		other, _ := s.runs.Get(num)
		if i, ok := other.findMachine(machine); ok && other.targetAt(i).State == model.Launched {
			launched = append(launched, other.targetRef(i))
		}
		return true
	})
	for _, ref := range launched {
		other := s.mutableRun(ref.Run)
		a.endTargetIfRebooting(other, ref.Target)
		a.finishRunIfDone(other)
	}
}

// updateDowntime changes the record of target i's reboot, if there is one.
func (a *applier) updateDowntime(r *run, i uint32, change func(*downtime)) {
	s := a.s
	isOfRun := func(d *downtime) bool { return d.RunID == r.ID }
	if k, found := s.findDowntime(r.targetAt(i).machineName(), isOfRun); found {
		s.Downtimes = slices.Clone(s.Downtimes)
		s.Downtimes[k] = new(*s.Downtimes[k])
		change(s.Downtimes[k])
	}
}

// describeDowntime says why the machine counts as off, or returns "" if it doesn't.
func (s *state) describeDowntime(machine string) string {
	isDown := func(d *downtime) bool { return !d.HasBooted && d.EndedMillis == 0 }
	if k, found := s.findDowntime(machine, isDown); found {
		return "was being rebooted by " + s.Downtimes[k].RunID
	}
	return ""
}

// explainInterruption names the reboot in the result of a command that has failed during it.
func (s *state) explainInterruption(machine string, result *targetResult) {
	if result.state != model.Failed || result.text != "" || !s.namesInterruptingReboot() {
		return
	}
	if text := s.describeDowntime(machine); text != "" {
		result.text = "ended while the machine " + text
	}
}

// describePendingShutdown says why the wrapper's machine is about to go down although no run waits for it, or returns
// "".
func (s *state) describePendingShutdown(wrapper *model.WrapperInfo, nowMillis int64) string {
	k, found := s.findDowntime(wrapper.Machine, func(d *downtime) bool {
		return d.EndingBoot != "" && d.EndingBoot == wrapper.BootID+wrapper.PID1Start && !d.hasExpired(nowMillis)
	})
	if !found {
		return ""
	}
	return "is about to be rebooted by " + s.Downtimes[k].RunID
}

// endTargetIfRebooting ends a target without a grant as unreachable, if its machine counts as off. A user's own
// command is still tried, because it may be meant to find out why the machine doesn't go down.
func (a *applier) endTargetIfRebooting(r *run, i uint32) (hasEnded bool) {
	text := a.s.describeDowntime(r.targetAt(i).machineName())
	if text == "" || r.Cause == model.CauseExec {
		return false
	}
	a.endTargetAsDown(r, i, text)
	return true
}

// endTargetAsDown ends a target without a grant, as if its machine had missed the ping before the run.
func (a *applier) endTargetAsDown(r *run, i uint32, text string) {
	r.AllSelected = false
	r.DownAtStart++ // so it doesn't count toward stop_after_failures
	a.endTarget(r, i, targetResult{state: model.Unreachable, text: text})
}

// isCoveredByReboot reports whether another job's reboot holds back the problem. It never does for a run that reboots
// too, because a rollout that has stopped needs a person.
func (s *state) isCoveredByReboot(j *job, p *problem, nowMillis int64) bool {
	_, found := s.findDowntime(p.Machine, func(d *downtime) bool {
		return d.Job != j.Name && p.Millis >= d.SinceMillis && !d.hasExpired(nowMillis)
	})
	if !found {
		return false
	}
	r, hasRun := s.runs.Get(p.Run)
	return !hasRun || s.definitionOfRun(r).Reboot == nil
}

// ProblemsExceptReboots reports whether the job has open problems that no reboot holds back, and whether a user's mark
// covers all of those.
func (v *View) ProblemsExceptReboots(job string, nowMillis int64) (hasAny, areKnown bool) {
	j, ok := v.s.jobs.Get(job)
	counts := func(p *problem) bool { return p.Reported || !v.s.isCoveredByReboot(j, p, nowMillis) }
	if !ok || !j.hasOpenProblem(counts) {
		return false, false
	}
	return true, !j.hasOpenProblem(func(p *problem) bool { return counts(p) && !p.isKnown() })
}

// RebootingNodes returns the names of the nodes whose hosts a run has rebooted, and still waits for. A machine is a
// node's host if it has the node's name, or else a host name that no other node has.
func (v *View) RebootingNodes() (names []string) {
	for _, d := range v.s.Downtimes {
		if d.EndedMillis != 0 {
			continue
		}
		host := v.s.hostNameOf(d)
		nodes := slices.DeleteFunc(v.Nodes(), func(n NodeRecord) bool { return n.Name != d.Machine })
		if len(nodes) == 0 && host != "" {
			nodes = slices.DeleteFunc(v.Nodes(), func(n NodeRecord) bool { return cmp.Or(n.Host, n.Name) != host })
		}
		if len(nodes) == 1 {
			names = append(names, nodes[0].Name)
		}
	}
	return names
}

func (s *state) hostNameOf(d *downtime) string {
	if r := s.runs.findByID(d.RunID); r != nil {
		for _, p := range r.Reboots {
			if p.Machine == d.Machine {
				return r.targetAt(p.Target).host.Value().host
			}
		}
	}
	return ""
}
