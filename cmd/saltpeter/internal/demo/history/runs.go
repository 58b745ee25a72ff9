package history

import (
	"os"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/cmd/saltpeter/internal/demo/sample"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/match"
	"github.com/syscollective/saltpeter/internal/saltstate"
)

// wrapperNonce identifies the simulated wrapper of every target.
var wrapperNonce = saltpeter.Nonce{1}

// advanceRuns does the leader's work for all unfinished runs. It assigns target machines to new runs, and launches each
// run's next batch of machines if that batch may start.
func (s *simulation) advanceRuns() error {
	view := s.store.View()
	for run := range view.Unfinished {
		job, _ := view.Definition(run.Digest)
		if run.State == saltpeter.RunClaimed {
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

func (s *simulation) setTargets(run *saltpeter.Run, job *saltpeter.Job) error {
	machines := run.Machines
	if len(machines) == 0 {
		matched, err := match.Machines(s.store.View().Settings().LocalMinions, job.TargetType, job.Targets)
		if err != nil {
			return err
		}
		machines = matched
	}
	if job.NumberOfTargets > 0 { // the first machines are picked, so let them take turns
		first := int(run.Num) % len(machines)
		machines = slices.Concat(machines[first:], machines[:first])
	}
	return s.apply(leaderActor, &fsm.SetTargets{Run: run.Num, Attempt: "1", Last: true, Machines: machines})
}

// launchNextBatch starts the run's next machines, unless they have to wait for the previous batch or for a resource.
func (s *simulation) launchNextBatch(num uint64, job *saltpeter.Job) error {
	view := s.store.View()
	run, _ := view.Run(num)

	// A batch may start once the previous one has ended, which leaves only waiting machines. A job that uses a shared
	// resource needs a free slot of that resource instead.
	mayLaunch := run.Counts.Unfinished() == int(run.Counts[saltpeter.Waiting])
	if len(job.Uses) > 0 {
		mayLaunch = view.FindsPlace(num)
	}
	if run.State != saltpeter.RunRunning || !mayLaunch {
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
		if err := s.startCommand(launched.Launch, i, job); err != nil {
			return err
		}
	}
	return nil
}

// startCommand simulates the wrapper on machine i of the launch. It reports now that the command has started, and
// schedules a step for the command's end that reports all of the output and the result.
func (s *simulation) startCommand(launch *saltpeter.Launch, i int, job *saltpeter.Job) error {
	machine := launch.Machines[i]
	ref := saltpeter.TargetRef{Run: launch.Run, Target: launch.Targets[i]}
	report := func(updates ...saltpeter.Update) *fsm.Report {
		return &fsm.Report{Reports: []saltpeter.Report{{Ref: ref, Nonce: wrapperNonce, Updates: updates}}}
	}
	result := s.simulateCommand(job, machine, launch.Variables)
	result.Duration = min(result.Duration, s.end.Sub(s.now))
	s.scheduleAt(s.now.Add(result.Duration), func() error {
		if err := s.apply(machine, report(toWrapperUpdates(result)...)); err != nil {
			return err
		}
		if result.ExitCode != 0 && job.Retry.Times > 0 {
			s.scheduleAt(s.now.Add(job.Retry.Delay), s.startDueRetries)
		}
		return nil
	})
	wrapper := saltpeter.WrapperInfo{Launch: launch.ID, Machine: machine, BootID: "sample", Host: machine}
	firstRequest := saltpeter.GrantRequest{Ref: ref, Nonce: wrapperNonce, Ask: 1, Sight: wrapper}
	started := report(saltpeter.Update{Kind: saltpeter.UpdateStarted})
	return s.apply(machine, &fsm.StartTarget{Ask: firstRequest}, started)
}

func (s *simulation) startDueRetries() error {
	const maxRuns = 100
	due, _ := s.store.View().Retries(s.now.UnixMilli(), maxRuns)
	return s.apply(leaderActor, &fsm.RetryRuns{Runs: due})
}

// simulateCommand returns the output, exit code and duration that a wrapper would report for the job's command. No
// shell is involved, so the command may contain only plain words and references to the given variables, such as
// $VERSION.
func (s *simulation) simulateCommand(
	job *saltpeter.Job, machine string, variables map[string]string,
) sample.ProgramResult {
	unquoted := strings.ReplaceAll(job.Command, `"`, "")
	words := strings.Fields(os.Expand(unquoted, func(name string) string { return variables[name] }))
	call := sample.ProgramCall{Program: words[0], Args: words[1:], Machine: machine, Time: s.now, DemoStart: s.end}
	result := call.Simulate()
	if job.Function == "" {
		return result
	}
	noMask := func(text string) string { return text }
	answer := saltstate.ReadCallResult(strings.NewReader(strings.Join(result.Lines, "\n")), noMask)
	isDryRun := saltstate.CallArgs(call.Args).IsTest()
	result.Lines, result.ExitCode = answer.Summarize(saltstate.SaltCallExit{ExitCode: result.ExitCode}, isDryRun)
	return result
}

// toWrapperUpdates converts a simulated command's result to the messages that a wrapper would send: one per line of
// output, and then one with the exit code.
func toWrapperUpdates(result sample.ProgramResult) (updates []saltpeter.Update) {
	add := func(offset time.Duration, update saltpeter.Update) {
		update.Seq = uint64(len(updates) + 1)
		update.AtMillis = uint64(offset.Milliseconds())
		updates = append(updates, update)
	}
	for i, line := range result.Lines {
		add(result.TimeUntilLine(i), saltpeter.Update{Kind: saltpeter.UpdateOutput, Data: []byte(line + "\n")})
	}
	add(result.Duration, saltpeter.Update{Kind: saltpeter.UpdateResult, Code: result.ExitCode})
	return updates
}
