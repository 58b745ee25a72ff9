package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
)

func (c *cli) startCommand() *cobra.Command {
	var machines []string
	var req client.Start
	var follow, yes bool
	var failedOf string
	cmd := &cobra.Command{
		Use:   "start JOB [NAME=VALUE...]",
		Short: "Start a run of a job now",
		Long: "Start a run of a job now. With --follow it shows states and output until the run is finished, and exits with 1 if it is not ok. " +
			"On a terminal it asks before it starts on more than 10 machines. NAME=VALUE sets a parameter of the job.",
		Args: atLeast(1, "JOB"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var err error
			if req.Machines, err = machineNames(machines); err != nil {
				return err
			}
			if req.Key == "" && cmd.Flags().Changed("idempotency-key") {
				return usage("--idempotency-key is empty")
			}
			req.Job = args[0]
			if req.Parameters, err = parametersOf(args[1:]); err != nil {
				return err
			}
			if failedOf != "" {
				if len(req.Machines) > 0 {
					return usage("-m and --failed-of can't be combined").WithHint("leave out one of them")
				}
				err := c.ask(cmd.Context(), func(ctx context.Context, cl *client.Client) error { return c.failedOf(ctx, cl, failedOf, &req) })
				if err != nil {
					return err
				}
			}
			if !yes {
				if err := c.agree(cmd.Context(), req); err != nil {
					return err
				}
			}
			return c.startRun(cmd.Context(), req, follow)
		},
	}
	c.addMachines(cmd, &machines)
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "show states and output until the run is finished")
	cmd.Flags().StringVar(&failedOf, "failed-of", "", "only the machines that failed in this run")
	c.completeFlag(cmd, "failed-of", (*cli).runNames)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	cmd.Flags().StringVar(&req.Note, "note", "", "a note to store with the run")
	cmd.Flags().StringVar(&req.Key, "idempotency-key", "", "the same key gives the same run for 24 hours")
	return c.completing(cmd, (*cli).jobNames)
}

// parametersOf reads what a start sets for the command.
func parametersOf(args []string) (map[string]string, error) {
	var set map[string]string
	for _, arg := range args {
		name, value, ok := strings.Cut(arg, "=")
		if !ok || name == "" {
			return nil, usage("%q is not a parameter", arg).WithHint("write NAME=VALUE; spctl jobs show JOB has the names")
		}
		if !utf8.ValidString(arg) {
			return nil, usage("the parameter %q is not UTF-8", arg)
		}
		if set == nil {
			set = make(map[string]string)
		}
		set[name] = value
	}
	return set, nil
}

// failedOf has a start repeat a run on the machines on which it went wrong.
func (c *cli) failedOf(ctx context.Context, cl *client.Client, id string, req *client.Start) error {
	run, err := c.findRun(ctx, cl, id, false)
	if err != nil {
		return err
	}
	if run.Job != req.Job {
		return usage("run %s belongs to job %s, not %s", run.ID, run.Job, req.Job)
	}
	machines, err := cl.Machines(ctx, run.ID, nil, 0)
	if err != nil {
		return err
	}
	for i := range machines.Items {
		if wentWrong(&machines.Items[i]) {
			req.Machines = append(req.Machines, machines.Items[i].Machine)
		}
	}
	if len(req.Machines) == 0 {
		return saltpeter.Errorf(saltpeter.CodeConflict, "run %s failed on no machine", run.ID).WithHint("see: spctl runs machines %s", quote(run.ID))
	}
	req.Parent = run.ID
	return nil
}

// Bounds of the question before a start.
const (
	fewMachines = 10 // so many are started on without one
	countLimit  = 2 * time.Second
)

// agree asks whoever sits at the terminal before a start on many machines.
func (c *cli) agree(ctx context.Context, req client.Start) error {
	if !c.asks || !c.tty {
		return nil
	}
	cl, err := c.connect()
	if err != nil {
		return err
	}
	n := reaches(ctx, cl, req)
	if n <= fewMachines {
		return nil
	}
	return c.sure(ctx, fmt.Sprintf("Start %s on %d machines?", printable(req.Job), n))
}

// reaches gives how many machines a start is for, 0 where it can't be known soon: the start itself does not depend on it.
func reaches(ctx context.Context, cl *client.Client, req client.Start) int {
	if len(req.Machines) > 0 {
		return len(req.Machines)
	}
	ctx, cancel := context.WithTimeout(ctx, countLimit)
	defer cancel()
	t, err := cl.Targets(ctx, req.Job, false)
	switch most := t.Value.NumberOfTargets; {
	case err != nil:
		return 0
	case most > 0:
		return min(most, len(t.Value.Machines))
	}
	return len(t.Value.Machines)
}

func (c *cli) startRun(ctx context.Context, req client.Start, follow bool) error {
	cl, err := c.connect()
	if err != nil {
		return err
	}
	if req.Key == "" {
		// A key of its own makes the request safe to repeat when an answer is lost.
		req.Key = "spctl-" + rand.Text()
	}
	ask, cancel := c.within(ctx)
	defer cancel()
	answer, err := cl.Start(ask, req)
	if e, ok := errors.AsType[*saltpeter.Error](err); ok && e.Code == saltpeter.CodeTimeout {
		return e.WithHint("the run may or may not have started; this command retries without starting a second run:\n%s", repeated(req))
	}
	if err != nil {
		return missingJob(ask, cl, req.Job, err)
	}
	if !follow {
		return c.sayStarted(answer)
	}
	return c.followStart(ctx, cl, &answer.Value)
}

// repeated is the command line that asks for the same run again.
func repeated(req client.Start) string {
	line := "spctl start " + quote(req.Job) + " --idempotency-key " + quote(req.Key)
	if len(req.Parameters) > 0 {
		line += " " + assignments(req.Parameters)
	}
	if len(req.Machines) > 0 && req.Parent == "" {
		line += " -m " + quote(strings.Join(req.Machines, ","))
	}
	if req.Parent != "" {
		line += " --failed-of " + quote(req.Parent)
	}
	if req.Note != "" {
		line += " --note " + quote(req.Note)
	}
	return line
}

// followStart shows a run until it is finished; one that is not ok is a failure.
func (c *cli) followStart(ctx context.Context, cl *client.Client, started *api.Run) error {
	ctx, cancel := c.follow(ctx)
	defer cancel()
	if !c.json() {
		c.stderr("%s %s by %s\n", c.paint(blue, "▶"), printable(started.ID), printable(started.Actor))
	}
	run, err := c.followAttempts(ctx, cl, started.ID)
	if err != nil {
		return err
	}
	if c.json() {
		if err := c.printJSON(run.Raw); err != nil {
			return err
		}
	} else {
		c.sayEnd(&run.Value)
	}
	return judged(nil, run.Value.State == saltpeter.RunOK.String(), exitFailed)
}

// followAttempts shows a run and, where it is tried again, the runs that follow it. It gives the last one, which decides.
func (c *cli) followAttempts(ctx context.Context, cl *client.Client, id string) (client.Answer[api.Run], error) {
	for {
		f := newFollower(c, cl, id, nil)
		f.states, f.silent = !c.json(), c.json()
		run, err := f.follow(ctx)
		if err == nil && run.Value.TriedAgain() {
			if !c.json() {
				c.sayEnd(&run.Value)
			}
			run, err = c.awaitRetry(ctx, cl, run)
		}
		if err != nil {
			return run, c.leave(id, err)
		}
		if run.Value.Retry == nil || run.Value.Retry.Next == "" {
			return run, nil
		}
		id = run.Value.Retry.Next
	}
}

// awaitRetry waits until a run is tried again, or is not after all.
func (c *cli) awaitRetry(ctx context.Context, cl *client.Client, run client.Answer[api.Run]) (client.Answer[api.Run], error) {
	tag, alive := "", c.now()
	for run.Value.Retry.At != 0 {
		a, changed, err := cl.WaitRun(ctx, run.Value.ID, tag, followWait)
		if err == nil && changed != tag {
			run, tag = a, changed
		}
		if err := c.endure(ctx, err, &alive); err != nil {
			return run, err
		}
	}
	return run, nil
}

// leave tells, when the following ends before the run, that the run does not.
func (c *cli) leave(run string, err error) error {
	if !c.json() && (errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) || saltpeter.CodeOf(err) == saltpeter.CodeTimeout) {
		c.stderr("the run continues; kill it with: spctl kill %s\n", quote(run))
	}
	return err
}

// sayEnd tells how a run went.
func (c *cli) sayEnd(r *api.Run) {
	mark := c.paint(red, "✗")
	if r.State == saltpeter.RunOK.String() {
		mark = c.paint(green, "✓")
	}
	text := r.State
	if n := r.Counts["counted"]; n > 0 {
		text = fmt.Sprintf("%s: %d of %d succeeded", r.State, r.Counts["ok"], n)
	}
	text = joined(" — ", text, r.Text) + " in " + c.span(r.Claimed, r.Ended)
	c.stderr("%s %s\n", mark, printable(joined("; ", text, c.retryOf(r))))
}
