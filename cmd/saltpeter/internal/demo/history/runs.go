package history

import (
	"os"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/cmd/saltpeter/internal/demo/sample"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/salt/match"
	"github.com/syscollective/saltpeter/internal/salt/saltstate"
)

// This file simulates the life of a run. In a real cluster, the leader chooses the run's machines (its targets) and
// launches them in batches. On each machine, a wrapper process asks for permission to start, runs the command and
// reports the result. Here the simulation applies the commands of both sides directly to the state machine.

// bootDuration is how long a simulated machine is down when a job reboots it.
const bootDuration = 70 * time.Second

// advanceRuns does the leader's work for all unfinished runs. It assigns machines to new runs, and launches each batch
// of machines that is ready to start.
func (s *simulation) advanceRuns() error {
	view := s.store.View()
	for run := range view.UnfinishedRuns {
		job, _ := view.Definition(run.Digest)
		if run.State == model.RunClaimed { // the run is new, and has no machines yet
			if err := s.setTargets(run, job); err != nil {
				return err
			}
		}
		if err := s.launchNextBatch(run.Num, job); err != nil {
			return err
		}
	}
	return nil
}

func (s *simulation) setTargets(run *model.Run, job *model.Job) error {
	machines := run.Machines
	if len(machines) == 0 {
		matched, err := match.Machines(s.store.View().Settings().LocalMinions, job.TargetType, job.Targets)
		if err != nil {
			return err
		}
		machines = matched
	}

	// A job that runs on only a few of its machines gets the first ones. Rotate the list, so that they take turns.
	if job.NumberOfTargets > 0 {
		first := int(run.Num) % len(machines)
		machines = slices.Concat(machines[first:], machines[:first])
	}

	// Attempt is an arbitrary ID for the list. The list is sent in one part, which is thus the last.
	return s.apply(leaderActor, &fsm.SetTargets{Run: run.Num, ListID: "1", Last: true, Machines: machines})
}

// launchNextBatch starts the run's next machines, unless they have to wait for the previous batch or for a resource.
func (s *simulation) launchNextBatch(num uint64, job *model.Job) error {
	view := s.store.View()
	run, _ := view.Run(num)

	// A batch may start once the previous one has ended, which leaves only waiting machines. A job that uses a shared
	// resource needs a free slot of that resource instead.
	mayLaunch := run.Counts.Unfinished() == int(run.Counts[model.Waiting])
	if len(job.Uses) > 0 {
		mayLaunch = view.HasFreeSlot(num)
	}
	if run.State != model.RunRunning || !mayLaunch {
		return nil
	}

	result, err := s.applyForResult(leaderActor, &fsm.LaunchBatch{Run: num, Batch: len(run.Batches)})
	if err != nil {
		return err
	}
	launched, _ := result.(fsm.BatchLaunched)
	if launched.Launch == nil {
		return nil
	}
	for i := range launched.Launch.Machines {
		if err := s.startCommand(launched.Launch, i, *job, model.StepCommand); err != nil {
			return err
		}
	}
	return nil
}

// startCommand simulates the job's command, or a step of its reboot, on launch.Machines[i]. The command starts now. Its
// output and result are reported together, at the simulated time when it ends.
func (s *simulation) startCommand(launch *model.Launch, i int, job model.Job, step model.RebootStep) error {
	initStart := "1"
	if step == model.StepBoot { // the machine is back
		initStart = "2"
		step = model.StepCheck
	}
	if step != model.StepCommand {
		job.Command = job.Reboot.CommandOf(step)
	}
	wrapperNonce := model.Nonce{1, byte(step)} // each step has its own wrapper
	machine := launch.Machines[i]
	ref := model.TargetRef{Run: launch.Run, Target: launch.Targets[i]}
	report := func(updates ...model.Update) *fsm.Report {
		return &fsm.Report{Reports: []model.Report{{Ref: ref, Nonce: wrapperNonce, Updates: updates}}}
	}

	// Schedule the end of the command, and then the run's retry or the next step of a reboot.
	result := s.simulateCommand(&job, machine, launch.Variables)
	result.Duration = min(result.Duration, s.end.Sub(s.now)) // no command outlasts the simulation
	s.scheduleAt(s.now.Add(result.Duration), func() error {
		if err := s.apply(machine, report(toWrapperUpdates(result)...)); err != nil {
			return err
		}
		if result.ExitCode != 0 && job.Retry.Times > 0 {
			s.scheduleAt(s.now.Add(job.Retry.Delay), s.startDueRetries)
		}
		if target, _ := s.store.View().Target(ref); target.Reboot != nil {
			due := s.now
			if target.Reboot.Step == model.StepBoot {
				due = due.Add(bootDuration)
			}
			s.scheduleAt(due, func() error { return s.startCommand(launch, i, job, target.Reboot.Step) })
		}
		return nil
	})

	// Ask for permission to start, as a wrapper does, and report the start.
	wrapper := model.WrapperInfo{
		Launch: launch.ID, Machine: machine, BootID: "sample", PID1Start: initStart, Host: machine,
	}
	const requestNumber = 1
	request := model.GrantRequest{Ref: ref, Nonce: wrapperNonce, RequestNum: requestNumber, Wrapper: wrapper}
	started := report(model.Update{Kind: model.UpdateStarted})
	return s.apply(machine, &fsm.StartTarget{Request: request}, started)
}

func (s *simulation) startDueRetries() error {
	const maxRuns = 100
	due, _ := s.store.View().DueRetries(s.now.UnixMilli(), maxRuns)
	return s.apply(leaderActor, &fsm.RetryRuns{Runs: due})
}

// simulateCommand returns the output, exit code and duration that a wrapper would report for the job's command. It uses
// no shell, so the command may contain only plain words and variables such as $VERSION.
func (s *simulation) simulateCommand(
	job *model.Job, machine string, variables map[string]string,
) sample.ProgramResult {
	unquoted := strings.ReplaceAll(job.Command, `"`, "")
	words := strings.Fields(os.Expand(unquoted, func(name string) string { return variables[name] }))
	call := sample.SimulatedProgramCall{
		Program: words[0], Args: words[1:], Machine: machine, Time: s.now, DemoStart: s.end,
	}
	result := call.Simulate()
	if job.Function == "" {
		return result
	}

	// The job calls a Salt function. Summarize its JSON output, as the wrapper does. There are no secrets to mask.
	noMask := func(text string) string { return text }
	answer := saltstate.ReadCallResult(strings.NewReader(strings.Join(result.Lines, "\n")), noMask)
	isDryRun := saltstate.CallArgs(call.Args).IsTest()
	result.Lines, result.ExitCode = answer.Summarize(saltstate.SaltCallExit{ExitCode: result.ExitCode}, isDryRun)
	return result
}

// toWrapperUpdates converts a simulated command's result to the messages that a wrapper would send: one per line of
// output, and then one with the exit code.
func toWrapperUpdates(result sample.ProgramResult) (updates []model.Update) {
	add := func(offset time.Duration, update model.Update) {
		update.Seq = uint64(len(updates) + 1)
		update.AtMillis = uint64(offset.Milliseconds())
		updates = append(updates, update)
	}
	for i, line := range result.Lines {
		add(result.TimeUntilLine(i), model.Update{Kind: model.UpdateOutput, Data: []byte(line + "\n")})
	}
	add(result.Duration, model.Update{Kind: model.UpdateResult, Code: result.ExitCode})
	return updates
}
