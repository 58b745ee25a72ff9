package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// memoryState implements ReplicatedState on a model, for one term.
type memoryState struct {
	model *stateModel
	term  uint64
}

func (s memoryState) View() View {
	<-s.model.currentGate()
	return modelView{s.model}
}

func (s memoryState) Claim(_ context.Context, claims []model.Claim) (results []model.ClaimResult, err error) {
	err = s.model.apply(s.term, "claim", func() (runs []uint64, _ bool) {
		for i := range claims {
			result := s.model.claim(&claims[i])
			if result.Outcome == model.ClaimRun {
				runs = append(runs, result.Run)
			}
			results = append(results, result)
		}
		return runs, false
	})
	return results, err
}

func (m *stateModel) claim(c *model.Claim) model.ClaimResult {
	tickText := time.Unix(c.Tick, 0).UTC().Format("15:04:05")
	j := m.jobs[c.Job]
	last := max(c.Tick, c.LastTick)
	switch {
	case j == nil || j.digest != c.Digest:
		m.logfLocked("claim %s %s: stale", c.Job, tickText)
		return model.ClaimResult{Outcome: model.ClaimStale}
	case j.ticks[c.Tick] != 0:
		j.mark = max(j.mark, c.Tick) // the mark may have been moved back
		return model.ClaimResult{Outcome: model.ClaimRun, Run: j.ticks[c.Tick]}
	case c.Tick <= j.mark &&
		slices.ContainsFunc(j.skips, func(s model.Skip) bool { return s.First <= c.Tick && c.Tick <= s.Last }):
		return model.ClaimResult{Outcome: model.ClaimSkipped}
	case c.Tick <= j.mark:
		m.logfLocked("claim %s %s: decided", c.Job, tickText)
		return model.ClaimResult{Outcome: model.ClaimAlreadyDecided}
	case time.Unix(last, 0).After(m.wall()):
		m.logfLocked("claim %s %s: early", c.Job, tickText)
		return model.ClaimResult{Outcome: model.ClaimEarly}
	}
	j.mark = last
	reason := c.Skip
	if reason == 0 && j.paused {
		reason = model.SkipPaused
	}
	if reason != 0 {
		j.skips = append(j.skips, model.Skip{Reason: reason, First: c.Tick, Last: last, Count: max(c.Count, 1)})
		m.logfLocked("skip %s %s..%s %d %s",
			c.Job, tickText, time.Unix(last, 0).UTC().Format("15:04:05"), max(c.Count, 1), reason)
		return model.ClaimResult{Outcome: model.ClaimSkipped, Skip: reason}
	}
	num := m.createRun(j, c.Tick, c.Cause)
	j.ticks[c.Tick] = num
	m.logfLocked("claim %s %s: run %d (%s)", c.Job, tickText, num, c.Cause)
	return model.ClaimResult{Outcome: model.ClaimRun, Run: num}
}

func (m *stateModel) createRun(j *modelJob, tick int64, cause string) uint64 {
	num := uint64(len(m.order) + 1)
	m.order = append(m.order, num)
	m.runs[num] = &modelRun{
		Num:             num,
		ID:              fmt.Sprintf("%s_%d", j.job.Name, tick),
		Job:             j.job.Name,
		Digest:          j.digest,
		Tick:            tick,
		Cause:           cause,
		ClaimedMillis:   time.Now().UnixMilli(),
		LostAfterMillis: m.settings.LostAfter.Milliseconds()}
	return num
}

func (s memoryState) ApplyConfig(_ context.Context, c PendingConfig, now time.Time) error {
	return s.model.apply(s.term, "config", func() ([]uint64, bool) {
		s.model.revision++
		s.model.logfLocked("config %d as of %s", s.model.revision, now.UTC().Format("15:04:05.000"))
		if apply, ok := c.(func()); ok {
			s.model.mu.Unlock()
			apply()
			s.model.mu.Lock()
		}
		return nil, true
	})
}

// FailedMachines returns none, because the model keeps no open failures.
func (memoryState) FailedMachines(*model.Run) []string { return nil }

func (s memoryState) SetTargetsAfterDepartures(
	ctx context.Context, num uint64, machines []model.ResolvedMachine, _ []string,
) error {
	return s.SetTargets(ctx, num, machines)
}

func (s memoryState) SetTargets(_ context.Context, num uint64, machines []model.ResolvedMachine) error {
	return s.model.apply(s.term, "targets", func() ([]uint64, bool) {
		run := s.model.runs[num]
		if run.State != model.RunClaimed {
			return nil, false
		}
		limit := s.model.defs[run.Digest].NumberOfTargets
		selected := 0
		up := 0
		if len(run.Machines) > 0 { // a user named the machines explicitly
			limit = 0
		}
		for _, machine := range machines {
			if machine.Up {
				up++
			}
		}
		missing := limit - up // with a limit, only this many of the machines that are down become targets
		for _, machine := range machines {
			t := model.Target{
				Ref: model.TargetRef{Run: num, Target: uint32(len(run.targets))}, Machine: machine.Machine,
			}
			switch {
			case !machine.Up && limit > 0 && missing <= 0:
				continue
			case !machine.Up:
				t.State = model.Unreachable
				missing--
			case limit > 0 && selected == limit:
				continue
			default:
				selected++
			}
			run.targets = append(run.targets, t)
		}
		run.State = model.RunRunning
		run.recount()
		s.model.logfLocked("targets of %d: %d, %d down", num, len(run.targets), run.Counts[model.Unreachable])
		return []uint64{num}, false
	})
}

func (s memoryState) SetTargetsAndLaunch(
	ctx context.Context, num uint64, machines []model.ResolvedMachine,
) (*model.Launch, error) {
	if err := s.SetTargets(ctx, num, machines); err != nil {
		return nil, err
	}
	return s.LaunchBatch(ctx, num, 0)
}

func (s memoryState) LaunchBatch(_ context.Context, num uint64, batch int) (*model.Launch, error) {
	return s.launch(num, batch, false)
}

func (s memoryState) ExecuteBatch(_ context.Context, num uint64, batch int) (*model.Launch, error) {
	return s.launch(num, batch, true)
}

func (s memoryState) launch(num uint64, batch int, granted bool) (launch *model.Launch, err error) {
	var conflictErr error
	err = s.model.apply(s.term, "launch", func() ([]uint64, bool) {
		run := s.model.runs[num]
		if batch < len(run.launches) {
			launch = run.launches[batch]
			return nil, false
		}
		if run.State != model.RunRunning {
			return nil, false
		}
		if batch > len(run.launches) ||
			run.Counts[model.Launched]+run.Counts[model.Granted]+run.Counts[model.Started] > 0 {
			conflictErr = model.Errorf(model.CodeConflict, "batch %d of %s is not next", batch, run.ID)
			return nil, false
		}
		job := s.model.defs[run.Digest]
		// The launch ID is derived from the run number, so that the log does not depend on goroutine order.
		s.model.launches++
		launch = &model.Launch{
			ID:         model.LaunchID(10*int(num) + len(run.launches)),
			Run:        num,
			RunID:      run.ID,
			Job:        run.Job,
			AllMatched: job.Batch.Size == 0,
		}
		for i := range run.targets {
			t := &run.targets[i]
			if t.State != model.Waiting || len(launch.Targets) == job.Batch.SizeFor(len(run.targets)) {
				continue
			}
			if s.model.maintenance[t.Machine] {
				t.State = model.InMaintenance
				continue
			}
			t.State, t.Launch = model.Launched, launch.ID
			if granted {
				t.State = model.Granted
				t.HasGrantHolder = true
				t.Nonce = model.WrapperlessNonce(launch.ID)
				t.NextSeq = 1
			}
			launch.Machines, launch.Targets = append(launch.Machines, t.Machine), append(launch.Targets, t.Ref.Target)
		}
		if len(launch.Targets) == 0 {
			launch = nil
			run.recount()
			s.model.logIfFinished(run)
			return []uint64{num}, false
		}
		run.launches = append(run.launches, launch)
		run.Batches = append(slices.Clone(run.Batches), model.RunBatch{
			Launch: launch.ID, Millis: s.model.wall().UnixMilli(), Targets: launch.Targets,
		})
		run.recount()
		s.model.logfLocked("launch %d of run %d: %d machines", launch.ID, num, len(launch.Targets))
		return []uint64{num}, false
	})
	return launch, cmp.Or(err, conflictErr)
}

// Report applies updates like the real state machine, which accepts them only in order and only from the grant holder.
func (s memoryState) Report(_ context.Context, reports []model.Report) error {
	var runs []uint64
	return s.model.apply(s.model.term, "report", func() ([]uint64, bool) {
		for _, report := range reports {
			run := s.model.runs[report.Ref.Run]
			t := &run.targets[report.Ref.Target]
			for _, update := range report.Updates {
				if t.HasGrantHolder && t.Nonce == report.Nonce && (update.Seq == 0 || update.Seq == t.NextSeq) {
					s.model.applyUpdate(run, t, &update)
				}
			}
			run.recount()
			s.model.logIfFinished(run)
			runs = append(runs, report.Ref.Run)
		}
		return runs, false
	})
}

func (m *stateModel) applyUpdate(run *modelRun, t *model.Target, update *model.Update) {
	if update.Seq > 0 {
		t.NextSeq++
	}
	switch update.Kind {
	case model.UpdateStarted:
		t.State = model.Started
		if update.AtMillis > 0 {
			m.logfLocked("started %d %s, published %d ms after the grant", run.Num, t.Machine, update.AtMillis)
		} else {
			m.logfLocked("started %d %s", run.Num, t.Machine)
		}
		return
	case model.UpdateOutput:
		t.StoredBytes += uint64(len(update.Data))
		return
	case model.UpdateSkip:
		t.LeftOutBytes += update.SkippedBytes
		return
	case model.UpdateDeclined:
		t.State = model.NotStarted
		if update.Cause == model.EndKill {
			t.State = model.Killed
		}
	case model.UpdateResult:
		switch {
		case update.Cause == model.EndTimeout:
			t.State = model.TimedOut
		case update.Code == 0:
			t.State = model.OK
		default:
			t.State = model.Failed
		}
	}
	t.Code = update.Code
	t.Text = update.Text
	t.Assumed = false
	t.HasGrantHolder = false
	m.logfLocked("result %d %s %s %d, %d bytes, %d left out: %s",
		run.Num, t.Machine, t.State, update.Code, t.StoredBytes, t.LeftOutBytes, update.Text)
}

func (s memoryState) EndTargets(_ context.Context, num uint64, ends []model.TargetEnd) error {
	return s.model.apply(s.term, "ends", func() ([]uint64, bool) {
		run := s.model.runs[num]
		for _, end := range ends {
			t := &run.targets[end.Target]
			if t.State == end.From && end.From == end.State && t.Reconnected {
				t.Reconnected = false
				s.model.logfLocked("back no more %d %s: %s", num, t.Machine, end.Text)
				continue
			}
			rebooted := end.State == model.Failed && end.Text == rebootText
			if t.State != end.From || (!rebooted && !end.From.CanBecome(end.State)) {
				s.model.logfLocked("end %d %s refused: is %s", num, t.Machine, t.State)
				continue
			}
			t.State = end.State
			t.Code = end.State.Code()
			t.Text = end.Text
			t.Assumed = !rebooted && end.From > model.Launched
			s.model.logfLocked("end %d %s %d: %s", num, t.Machine, t.Code, end.Text)
		}
		run.recount()
		s.model.logIfFinished(run)
		return []uint64{num}, false
	})
}

func (s memoryState) EndRun(_ context.Context, num uint64, state model.RunState, text string) error {
	if len(text) > 256<<10 {
		return errors.New("an entry does not hold this")
	}
	return s.model.apply(s.term, "end run", func() ([]uint64, bool) {
		run := s.model.runs[num]
		if run.State != model.RunClaimed {
			return nil, false
		}
		run.State, run.Text = state, text
		s.model.logfLocked("run %d %s: %s", num, state, text)
		return []uint64{num}, false
	})
}

func (s memoryState) Retry(_ context.Context, runs []uint64) error {
	return s.model.apply(s.term, "retry", func() ([]uint64, bool) {
		for _, num := range runs {
			delete(s.model.retries, num)
			s.model.logfLocked("retry run %d", num)
		}
		return runs, false
	})
}

func (s memoryState) StartPlanned(_ context.Context, ids []string) error {
	return s.model.apply(s.term, "planned", func() ([]uint64, bool) {
		for _, id := range ids {
			delete(s.model.planned, id)
			s.model.logfLocked("start planned %s", id)
		}
		return nil, false
	})
}

func (s memoryState) CatchUp(_ context.Context, job string, machines []string) error {
	return s.model.apply(s.term, "catch-up", func() ([]uint64, bool) {
		s.model.awaited[job] = slices.DeleteFunc(slices.Clone(s.model.awaited[job]), func(machine string) bool {
			return slices.Contains(machines, machine)
		})
		s.model.logfLocked("catch up %s on %v", job, machines)
		return nil, false
	})
}

func (s memoryState) RewindSchedules(_ context.Context, tick int64) error {
	return s.model.apply(s.term, "pull", func() ([]uint64, bool) {
		for _, j := range s.model.jobs {
			j.mark = min(j.mark, tick)
		}
		s.model.logfLocked("pull marks to %s", time.Unix(tick, 0).UTC().Format("15:04:05"))
		return nil, true
	})
}

// recount recomputes the run's counts, and finishes the run if all targets have an outcome.
func (r *modelRun) recount() {
	r.Counts, r.ReconnectedTargets = model.Counts{}, 0
	for i := range r.targets {
		r.Counts[r.targets[i].State]++
		if r.targets[i].Reconnected {
			r.ReconnectedTargets++
		}
	}
	if r.State != model.RunRunning || r.Counts.Unfinished() > 0 {
		return
	}
	r.State = model.RunOK
	if int(r.Counts[model.OK]) < r.Counts.Counted() {
		r.State = model.RunFailed
	}
}

func (m *stateModel) logIfFinished(r *modelRun) {
	if r.State.Final() {
		r.EndedMillis = m.wall().UnixMilli()
		m.logfLocked("run %d %s", r.Num, r.State)
	}
}

// setTargetState moves the target on the named machine to state, as a wrapper's update would. The name "*" selects all
// targets that can make the transition.
func (m *stateModel) setTargetState(num uint64, name string, state model.TargetState) (moved []model.TargetRef) {
	m.applyExternal(func() ([]uint64, bool) {
		run := m.runs[num]
		for i := range run.targets {
			t := &run.targets[i]
			if (t.Machine == name || name == "*") && t.State.CanBecome(state) && t.State != model.Waiting {
				t.State = state
				moved = append(moved, t.Ref)
			}
		}
		run.recount()
		m.logIfFinished(run)
		return []uint64{num}, false
	})
	return moved
}

// reconnect simulates the grant holder on the named machine reconnecting after it was assumed lost.
func (m *stateModel) reconnect(num uint64, name string) (refs []model.TargetRef) {
	m.applyExternal(func() ([]uint64, bool) {
		run := m.runs[num]
		for i := range run.targets {
			if t := &run.targets[i]; t.Machine == name && t.State == model.Lost {
				t.Reconnected = true
				refs = append(refs, t.Ref)
			}
		}
		run.recount()
		return []uint64{num}, false
	})
	return refs
}

// confirmResult simulates a late, successful result from a grant holder that reconnected.
func (m *stateModel) confirmResult(num uint64, name string) {
	m.applyExternal(func() ([]uint64, bool) {
		run := m.runs[num]
		for i := range run.targets {
			if t := &run.targets[i]; t.Machine == name && t.Reconnected {
				t.Reconnected = false
				t.State = model.OK
				t.Assumed = false
			}
		}
		run.recount()
		return []uint64{num}, false
	})
}

// kill kills the run's targets on the given machines, or the whole run if no machines are given.
func (m *stateModel) kill(num uint64, machines ...string) {
	m.applyExternal(func() ([]uint64, bool) {
		run := m.runs[num]
		for i := range run.targets {
			if len(machines) > 0 && !slices.Contains(machines, run.targets[i].Machine) {
				continue
			}
			if state := run.targets[i].State; state == model.Waiting || state == model.Launched {
				run.targets[i].State = model.Killed
			}
			run.targets[i].Killing = run.targets[i].HasGrantHolder
		}
		run.recount()
		if run.State == model.RunClaimed || run.State == model.RunFailed {
			run.State = model.RunKilled
		}
		m.logIfFinished(run)
		return []uint64{num}, false
	})
}
