package saltclient

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
)

// Where Salt alone runs a job's command, publishing is executing. So each machine is published to through one master, once, and through another
// one only if it is certain that the first has published nothing. What can't be had from a minion's return can't be had at all.

// returnsGrace is how much longer than the first the other masters may take to say what came back.
const returnsGrace = 500 * time.Millisecond

// errUnasked is under the error of a question that no id can be drawn for.
var errUnasked = errors.New("no question can be asked here")

// directRun makes what runs a job's command on the machines of its target that match. Many can read it there.
func directRun(launch *saltpeter.Launch, job *saltpeter.Job, until time.Time) Publication {
	kwargs := map[string]any{
		"cmd": job.Command, "python_shell": true, "shell": "/bin/sh", "redirect_stderr": true,
		"output_loglevel": "quiet",
		"env":             directEnv(launch, job),
	}
	if job.Cwd != "" {
		kwargs["cwd"] = job.Cwd
	}
	if job.User != "" {
		kwargs["runas"] = job.User
	}
	if job.Timeout > 0 {
		kwargs["timeout"] = int((job.Timeout + time.Second - 1) / time.Second)
	}
	target := expressionOf(job)
	if own := target.ownWords(); own != nil {
		kwargs["template"] = "jinja"
		kwargs["cmd"] = "{% if " + ownMatch(own) + " %}{{ " + literal(job.Command) + " }}{% else %}" + unmatchedScript + "{% endif %}"
		if job.Cwd != "" { // is a template, too, then
			kwargs["cwd"] = "{{ " + literal(job.Cwd) + " }}"
		}
	}
	// cmd.run, by which the Python program did it, returns 0 for a command that was ended at its timeout.
	return Publication{ID: launch.ID, Target: target, Function: "cmd.run_all", Kwargs: kwargs, Deadline: until, Output: outputOf(job)}
}

// directEnv returns the variables of a command that runs without the wrapper. As in the Python program, the job's
// env is left out, except for the defaults of parameters.
func directEnv(launch *saltpeter.Launch, job *saltpeter.Job) map[string]string {
	env := make(map[string]string)
	for name := range job.Parameters {
		if value, ok := job.Env[name]; ok {
			env[name] = value
		}
	}
	maps.Copy(env, launch.Variables)
	env["SP_JOB_NAME"], env["SP_JOB_INSTANCE_NAME"] = launch.Job, launch.RunID
	return env
}

// outputOf is how much of a command's output is wanted, in bytes. It must fit into a line of the bridge, where a byte may take six.
func outputOf(job *saltpeter.Job) int { return int(min(job.OutputLimit, lineLimit/8)) }

// Execute has a job's command executed by Salt alone on the launch's machines, at most once on each, and not begun after until.
// It gives the machines that were certainly not reached, with what failed. For those it may be called again; for all others it
// must not, whatever becomes of them.
func (m *Masters) Execute(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, until time.Time) (unreached []string, err error) {
	order := m.order()
	if len(order) == 0 {
		return launch.Machines, errNoMaster
	}
	p := directRun(launch, job, until)
	lists := func(machines []string) (out []part) {
		for list := range slices.Chunk(machines, listLimit) {
			out = append(out, part{machines: list})
		}
		return out
	}
	unreached, errs := m.inRounds(ctx, order, launch.Machines, lists, func(c *connection, left int, some part) ([]string, error) {
		share := time.Until(until) / time.Duration(left) // a master that hangs leaves time for the others
		return m.executePart(ctx, c, p, share, some.machines)
	})
	return unreached, errors.Join(errs...)
}

// executePart asks the master first which of the machines it has keys of: that a machine is not named after a publish doesn't say
// that it did not get it.
func (m *Masters) executePart(ctx context.Context, c *connection, p Publication, share time.Duration, list []string) (unreached []string, err error) {
	early, cancel := context.WithDeadline(ctx, p.Deadline)
	defer cancel()
	known, err := askMaster(early, c, min(callLimit, share), func(ctx context.Context, m Master) (Matched, error) {
		return m.Resolve(ctx, Expression{Type: "list", Text: list})
	})
	if err != nil {
		return list, err
	}
	unreached = slices.DeleteFunc(slices.Clone(list), func(id string) bool { return slices.Contains(known.Minions, id) })
	here := slices.DeleteFunc(slices.Clone(list), func(id string) bool { return slices.Contains(unreached, id) })
	if len(here) == 0 {
		return unreached, nil
	}
	p.Target = p.Target.among(here)
	_, err = c.publish(ctx, &p)
	switch {
	case err == nil:
		m.history.published(p.ID, c.get().Name(), here)
		return unreached, nil
	case notPublished(err):
		return list, err
	default:
		return unreached, err
	}
}

// notPublished reports whether an error says for certain that nothing was published.
func notPublished(err error) bool {
	return !errors.Is(err, ErrOutcomeUnknown) && (errors.Is(err, ErrUnreachable) || errors.Is(err, ErrDenied) || errors.Is(err, ErrExpression))
}

// Returned gives what came back of an execution on the launch's machines to any master, as far as those say within a moment. Where a machine's
// return is known to several, the first counts.
func (m *Masters) Returned(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job) ([]saltpeter.Returned, error) {
	order := m.order()
	if len(order) == 0 {
		return nil, errNoMaster
	}
	by := make(map[string]Return)
	var errs []error
	for _, a := range askAll(ctx, order, returnsGrace, func(ctx context.Context, master Master) ([]Return, error) {
		return master.Returns(ctx, launch.ID, launch.Machines, outputOf(job))
	}) {
		for _, r := range a.answer {
			if _, known := by[r.Minion]; !known {
				by[r.Minion] = r
			}
		}
		if a.err != nil {
			errs = append(errs, a.err)
		}
	}
	if len(errs) == len(order) {
		return nil, errors.Join(errs...)
	}
	var out []saltpeter.Returned
	for _, machine := range launch.Machines {
		if r, ok := by[machine]; ok {
			out = append(out, r.executed())
		}
	}
	return out, nil
}

// refusedText is how much of a refusal of Salt's stands in the replicated state, in bytes; all of it is in the output.
const refusedText = 200

// executed says what a return means where the function ran a command.
func (r Return) executed() saltpeter.Returned {
	out := saltpeter.Returned{Machine: r.Minion, Code: r.Code, TimedOut: r.TimedOut, Output: []byte(r.Stdout + r.Stderr), LeftOut: r.LeftOut}
	if r.unmatched() {
		return saltpeter.Returned{Machine: r.Minion, Declined: true, Unmatched: true, Text: r.complaint()}
	}
	if r.Refused != "" {
		line, _, _ := strings.Cut(r.Refused, "\n")
		out.Text = "salt: " + strings.ToValidUTF8(line[:min(len(line), refusedText)], "")
		out.Output = []byte(r.Refused)
		out.Code = cmp.Or(out.Code, 1)
	}
	return out
}

// Running asks machines, through every master, which of them still execute a launch (saltutil.find_job). An error says that none
// could be asked.
func (m *Masters) Running(ctx context.Context, launch *saltpeter.Launch, machines []string) (running []string, err error) {
	replies, err := m.ask(ctx, "saltutil.find_job", launch.ID, machines)
	if err != nil {
		return nil, err
	}
	for _, machine := range machines {
		if r, ok := replies[machine]; ok && r.Refused == "" && r.Stdout != "" && r.Stdout != "{}" {
			running = append(running, machine)
		}
	}
	return running, nil
}

// Stop has machines end an execution with all its processes: SIGTERM, or SIGKILL where it is hard. A minion returns nothing of
// a job that was ended so.
func (m *Masters) Stop(ctx context.Context, launch *saltpeter.Launch, machines []string, hard bool) error {
	function := "saltutil.term_job"
	if hard {
		function = "saltutil.kill_job"
	}
	_, err := m.ask(ctx, function, launch.ID, machines)
	return err
}

// ask has machines do something about a job, under an id of its own.
func (m *Masters) ask(ctx context.Context, function string, about saltpeter.LaunchID, machines []string) (map[string]Reply, error) {
	if m.o.QuestionID == nil {
		return nil, errUnasked
	}
	return m.Ask(ctx, Publication{ID: m.o.QuestionID(machines), Function: function, Kwargs: map[string]any{"jid": about.String()}}, machines)
}
