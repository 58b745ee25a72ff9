package untidy

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/backup"
)

// operate does one random thing that an operator might do. Actions that the cluster refuses leave no trace.
func (w *world) operate() {
	job := w.jobs[0]
	if w.chance(15) {
		job = oneOf(w.dice, w.jobs...)
	}
	if job.keysAt(w.now).isRemoved {
		w.edit(job, "adds the job again", func(keys *jobKeys) { keys.isRemoved = false })
		return
	}
	oneOf(w.dice,
		w.kill, w.kill, w.kill, w.startManually, w.startManually, w.rerunFailed, w.rerunFailed, w.rerunFailed,
		w.mark, w.mark, w.unmark, w.editKeys, w.editKeys, w.changeChannels, w.setWindow, w.setWindow, w.liftWindow,
		w.removeOrRestore,
	)(job)
}

func (w *world) recordAction(job *jobHistory, format string, args ...any) {
	job.actions = append(job.actions, w.now)
	w.note(job.name, "* the operator "+format, args...)
}

// kill kills a recent run, or one of its commands.
func (w *world) kill(job *jobHistory) {
	var candidates []*run
	for i, r := range w.runs {
		if r.job == job && (i >= len(w.runs)-2 || slices.Contains(w.active, r)) {
			candidates = append(candidates, r)
		}
	}
	if len(candidates) == 0 {
		return
	}

	r := oneOf(w.dice, candidates...)
	command := &fsm.Kill{Run: r.num}
	if len(r.wrappers) > 0 && w.chance(35) {
		command.Machines = []string{oneOf(w.dice, r.wrappers...).machine.name}
	}
	stored, _ := w.store.View().Run(r.num)
	isReplaced := strings.HasPrefix(stored.KilledBy, model.KilledByNextStart) // the next start got there first
	w.apply(command, func(any) {
		if len(command.Machines) == 0 && !isReplaced {
			r.killedAt = min(r.killedAt, w.now)
		}
		w.recordAction(job, "kills %s %v", r.id, command.Machines)
	})
}

func (w *world) startManually(job *jobHistory) {
	request := model.StartRequest{Job: job.name}
	if w.chance(60) {
		request.Machines = someOf(w.dice, 30, job.keysAt(w.now).targets)
	}
	w.request(job, request)
}

// rerunFailed repeats the last finished run on some or all of the machines on which it failed.
func (w *world) rerunFailed(job *jobHistory) {
	for _, s := range slices.Backward(job.starts) {
		if s.last().ended == never || !s.isFull() {
			continue
		}
		var machines []string
		for _, name := range job.keysAt(w.now).targets {
			if s.resultsAt(w.now)[name].outcome.isFailure() {
				machines = append(machines, name)
			}
		}
		if len(machines) > 0 {
			machines = someOf(w.dice, 80, machines)
			w.request(job, model.StartRequest{Job: job.name, Parent: s.last().id, Machines: machines})
		}
		return
	}
}

func (w *world) request(job *jobHistory, request model.StartRequest) {
	request.IdempotencyKey = fmt.Sprint(w.index)
	if job.keysAt(w.now).hasParameters && w.chance(50) {
		request.Parameters = map[string]string{"VERSION": "beta"}
	}
	w.apply(&fsm.StartRun{Request: request}, func(any) { w.recordAction(job, "starts the job") })
}

func (w *world) mark(job *jobHistory) {
	var length time.Duration
	if w.store.View().RulesActive(fsm.CodeRules6) && w.chance(60) {
		length = w.minutes(5, 90)
	}
	w.apply(&fsm.MarkKnown{Job: job.name, ForMillis: length.Milliseconds()}, func(any) {
		w.endMarks(job)
		mark := &period{w.now, never}
		if length > 0 {
			mark.to = w.now + length
		}
		job.marks = append(job.marks, mark)
		w.recordAction(job, "marks the job as known for %s", length)
	})
}

func (w *world) unmark(job *jobHistory) {
	w.apply(&fsm.MarkKnown{Job: job.name, Unmark: true}, func(any) {
		w.endMarks(job)
		w.recordAction(job, "removes the mark")
	})
}

func (w *world) endMarks(job *jobHistory) {
	for _, mark := range job.marks {
		mark.to = min(mark.to, w.now)
	}
}

func (w *world) edit(job *jobHistory, what string, change func(*jobKeys)) {
	keys := *job.keysAt(w.now)
	change(&keys)
	keys.since = w.now + time.Millisecond // the instant of the next entry
	job.versions = append(job.versions, keys)
	w.activateConfig()
	w.recordAction(job, "%s: %+v", what, keys)
}

func (w *world) editKeys(job *jobHistory) {
	other := newJobKeys(w.dice, w.fleet)
	w.edit(job, "edits the job", func(keys *jobKeys) {
		switch w.IntN(5) {
		case 0:
			keys.retries = other.retries
			keys.retryDelay = other.retryDelay
			keys.retriesLost = other.retriesLost
		case 1:
			keys.notifyAfter = other.notifyAfter
		case 2:
			keys.successPercent = other.successPercent
			keys.unreachablePercent = other.unreachablePercent
		default:
			if len(other.targets) >= keys.numberOfTargets {
				keys.targets = other.targets
			}
		}
	})
}

func (w *world) changeChannels(job *jobHistory) {
	w.edit(job, "changes the channels", func(keys *jobKeys) { keys.channels = someOf(w.dice, 40, channelNames) })
}

func (w *world) setWindow(job *jobHistory) {
	added := oneOf(w.dice,
		&window{job: job.name}, &window{job: job.name, isPause: true}, &window{},
		&window{machine: oneOf(w.dice, w.fleet...)}, &window{machine: oneOf(w.dice, w.fleet...)})
	if added.job == waitingJob {
		added.isPause = true // a second maintenance would not replace its planned one
	}
	until := w.now + w.minutes(2, 70)
	stored := added.stored()
	stored.UntilMillis = origin.Add(until).UnixMilli()
	w.apply(&fsm.SetWindow{Window: stored}, func(any) {
		w.endWindowsLike(added)
		added.period = period{w.now, until}
		w.windows = append(w.windows, added)
		w.note("", "* the operator sets %+v", *added)
	})
}

func (w *world) liftWindow(*jobHistory) {
	if i := slices.IndexFunc(w.windows, func(active *window) bool { return active.contains(w.now) }); i >= 0 {
		w.lift(w.windows[i])
	}
}

func (w *world) lift(lifted *window) {
	stored := lifted.stored()
	w.apply(&fsm.LiftWindow{Scope: stored.Scope, Name: stored.Name, Pause: stored.Pause, AnyOwner: true}, func(any) {
		w.endWindowsLike(lifted)
		w.note("", "* the operator lifts %+v", *lifted)
	})
}

func (w *world) endWindowsLike(model *window) {
	for _, other := range w.windows {
		if other.stored() == model.stored() {
			other.to = min(other.to, w.now)
		}
	}
}

// stored converts the window to the product's form, without its times.
func (w *window) stored() model.Window {
	switch {
	case w.job != "":
		return model.Window{Scope: model.ScopeJob, Name: w.job, Pause: w.isPause}
	case w.machine != "":
		return model.Window{Scope: model.ScopeMachine, Name: w.machine}
	default:
		return model.Window{Scope: model.ScopeAll}
	}
}

func (w *world) removeOrRestore(job *jobHistory) {
	if w.chance(50) {
		w.edit(job, "removes the job", func(keys *jobKeys) { keys.isRemoved = true })
		return
	}

	// A recovery from a lost majority, or a restore of a backup that was just taken. Both start maintenance.
	w.deliver()
	var command fsm.Command = &fsm.BeginEpoch{Epoch: w.store.View().Epoch() + 1, Reason: "recovered"}
	if w.chance(60) {
		command = w.uploadBackup()
	}
	everything := &window{}
	isAccepted := w.apply(command, func(any) {
		w.endWindowsLike(everything)
		everything.period = period{w.now, never}
		w.windows = append(w.windows, everything)
		w.restores = append(w.restores, w.now)
		w.note("", "* the operator applies %T", command)
	})
	if !isAccepted {
		w.t.Fatalf("%T was refused", command)
	}
	w.report()
	w.lift(everything)
}

// uploadBackup takes a backup and uploads it. It returns the command that restores it.
func (w *world) uploadBackup() *fsm.Restore {
	var file bytes.Buffer
	_, err := w.store.WriteBackup(&file, backup.Metadata{})
	w.check(err)

	restore := &fsm.Restore{ID: fmt.Sprint(w.index)}
	_, _, err = backup.Read(&file, func(kind backup.PartKind, data []byte) error {
		w.mustApply(&fsm.RestorePart{ID: restore.ID, Part: restore.Parts, Kind: kind, Data: data})
		restore.Parts++
		return nil
	})
	w.check(err)
	return restore
}
