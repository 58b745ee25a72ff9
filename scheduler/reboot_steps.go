package scheduler

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// In a job with "reboot", the replicated state hands each step to the next wrapper that asks (see fsm/reboot.go). The
// leader only starts those wrappers, and enforces the timeout. Like silence, that counts from a new leader's barrier.

const (
	rebootPollInterval = 500 * time.Millisecond
	// stepRetryInterval is the time between two attempts to reach a machine, or to pass its check. It is shorter if the
	// timeout would otherwise allow fewer than minStepAttempts.
	stepRetryInterval = 5 * time.Second
	minStepAttempts   = 10
)

// rebootWait holds the leader's timers for one machine, as readings of the activeTimeClock.
type rebootWait struct {
	progress             *model.RebootProgress // as last seen
	deadline, nextLaunch time.Duration
	// staysUpAt is the time after which a wrapper shows that no reboot will come. It is 0 unless the shell could not
	// run reboot.command.
	staysUpAt time.Duration
}

func retryIntervalOf(reboot *model.Reboot) time.Duration {
	return min(stepRetryInterval, reboot.Timeout/minStepAttempts)
}

// update sets the timers according to the machine's current progress.
func (w *rebootWait) update(p *model.RebootProgress, reboot *model.Reboot, now time.Duration) {
	if w.progress == nil || w.progress.SinceMillis != p.SinceMillis {
		w.deadline = now + reboot.Timeout
	}
	if w.progress != nil && w.progress.Step != p.Step && p.Step != model.StepBoot && !p.HasBooted {
		w.nextLaunch = now
	}
	const cannotExecute, notFound = 126, 127
	if p.Step != model.StepBoot {
		w.staysUpAt = 0
	} else if w.staysUpAt == 0 && (p.Code == cannotExecute || p.Code == notFound) {
		w.staysUpAt = now + 2*retryIntervalOf(reboot) // an earlier part of the command may have worked
	}
	w.progress = p
}

func (r *runController) startSupervisingReboots(ctx context.Context, job *model.Job) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { r.superviseReboots(ctx, job) })
	r.stopReboots = func() {
		cancel()
		wg.Wait()
	}
}

// superviseReboots leads the run's machines through the steps of their reboots, until ctx is done.
func (r *runController) superviseReboots(ctx context.Context, job *model.Job) {
	var publishes sync.WaitGroup
	defer publishes.Wait()
	var waits map[uint32]rebootWait
	for sleep.For(ctx, rebootPollInterval) {
		view := r.leader.state.View()
		run, ok := view.Run(r.num)
		if !ok {
			return
		}

		now := r.leader.clock.now()
		previous := waits
		waits = make(map[uint32]rebootWait)
		var due []model.Target
		for _, p := range run.Reboots {
			if p.Step == model.StepCommand {
				continue
			}
			target, _ := view.Target(model.TargetRef{Run: r.num, Target: p.Target})
			wait := previous[p.Target]
			wait.update(p, job.Reboot, now)
			needsWrapper := p.State == model.Waiting || p.Step == model.StepBoot
			lastContact := r.leader.silence.lastContactOf(target.Ref)
			switch {
			case now >= wait.deadline:
				r.failReboot(p, describeRebootTimeout(p, job.Reboot, now-lastContact))
			case wait.staysUpAt != 0 && lastContact > wait.staysUpAt:
				r.failReboot(p, "did not go down"+describeStepResult(p, "reboot.command"))
			case needsWrapper && now >= wait.nextLaunch:
				wait.nextLaunch = now + retryIntervalOf(job.Reboot)
				due = append(due, target)
			}
			waits[p.Target] = wait
		}
		for _, launch := range rebuildLaunches(view, due) {
			publishes.Go(func() { r.publishFollowUp(ctx, launch, job) })
		}
	}
}

func (r *runController) failReboot(p *model.RebootProgress, text string) {
	r.ends.add([]model.TargetEnd{
		{Target: p.Target, From: model.Started, State: model.Failed, Step: p.Step, Text: text},
	})
}

func (r *runController) publishFollowUp(ctx context.Context, launch *model.Launch, job *model.Job) {
	settings := r.leader.state.View().Settings()
	ctx, cancel := context.WithTimeout(ctx, publishTimeout(settings))
	defer cancel()
	launch.IsFollowUp = true
	err := errNoLauncher
	if launcher := r.leader.launcherFor(settings); launcher != nil {
		err = launcher.Publish(ctx, launch, job, settings.StartWindow)
	}
	if err != nil {
		r.leader.log.Info("can't reach rebooting machines yet", "run", launch.RunID, "err", err)
	}
}

// describeRebootTimeout tells the user where a machine was when its time ran out. silence is the time since the last
// sign of a wrapper there.
func describeRebootTimeout(p *model.RebootProgress, reboot *model.Reboot, silence time.Duration) string {
	within := " within " + units.FormatDuration(reboot.Timeout)
	isUp := silence < 4*retryIntervalOf(reboot)
	switch {
	case p.Step == model.StepBoot && isUp:
		return "did not go down" + within + describeStepResult(p, "reboot.command")
	case p.Step == model.StepBoot:
		return "did not come back" + within + " of its reboot"
	case p.Step == model.StepCheck && p.HasBooted:
		return "rebooted, but did not pass its check" + within + describeStepResult(p, "reboot.check")
	case p.Step == model.StepCheck:
		return "needed no reboot, but did not pass its check" + within + describeStepResult(p, "reboot.check")
	case p.State != model.Waiting:
		return "was not rebooted: reboot.if did not end" + within
	default:
		return "was not rebooted: its command succeeded, but then no wrapper could be started there" + within
	}
}

func describeStepResult(p *model.RebootProgress, key string) string {
	switch {
	case p.Text != "":
		return ": " + key + ": " + p.Text
	case p.Code != 0:
		return fmt.Sprintf(": %s exited with %d", key, p.Code)
	case p.State == model.Started:
		return ": " + key + " did not end"
	default:
		return ""
	}
}
