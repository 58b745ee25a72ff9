package saltclient

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
	"github.com/syscollective/saltpeter/internal/text/script"
)

// This file runs jobs without the wrapper. Salt then executes the job's command itself, so publishing twice could run
// the command twice. Each machine therefore gets the job through only one master. Another master is tried only if the
// first one certainly published nothing.
//
// Without a wrapper, the node learns about the command only through Salt: it fetches the minion's result (see
// execute_results.go), and calls Salt's saltutil functions to find or stop the command.

// CanExecute implements scheduler.WrapperlessLauncher. Salt can run a command without a wrapper.
func (m *Masters) CanExecute() bool { return true }

// Execute runs a job's command on the launch's machines without the wrapper, at most once on each. It publishes nothing
// after the deadline.
//
// It returns the machines that certainly did not receive the command, and any errors. The caller may retry only those
// machines. All others may be running the command, even if there was an error.
func (m *Masters) Execute(
	ctx context.Context, launch *model.Launch, job *model.Job, deadline time.Time,
) (unreached []string, err error) {
	conns := m.connectionsHealthyFirst()
	if len(conns) == 0 {
		return launch.Machines, errNoMaster
	}

	// sendWithFailover tries the masters in turn. It splits a master's machines into groups, and calls send for each
	// group. The machines that send returns as unreached go on to the next master.
	p := wrapperlessPublication(launch, m.withExpandedTargets(ctx, job), deadline)
	if hasNodegroup(jobTargetExpression(job).minionDataMatchTerms()) {
		p.unexpanded = new(wrapperlessPublication(launch, job, deadline))
	}
	splitIntoLists := func(machines []string) (out []recipientGroup) {
		for list := range slices.Chunk(machines, maxMachinesPerListTarget) {
			out = append(out, recipientGroup{machines: list})
		}
		return out
	}
	send := func(c *masterConnection, mastersLeft int, group recipientGroup) ([]string, error) {
		// Leave time for the other masters in case this one hangs.
		keyCheckTimeout := time.Until(deadline) / time.Duration(mastersLeft)
		return m.runCommandWithoutWrapper(ctx, c, p, keyCheckTimeout, group.machines)
	}
	// A minion that has missed the ping may be failing over, and a guessed master would lose its command.
	silent := slices.DeleteFunc(slices.Clone(launch.Machines), func(machine string) bool {
		return len(conns) == 1 || !m.history.fellSilentAfter(machine, launch.SilenceCutoff)
	})
	unreached, errs := m.sendWithFailover(ctx, conns, machinesExcept(launch.Machines, silent), splitIntoLists, send)
	unreached = append(unreached, silent...)
	if target := jobTargetExpression(job); len(errs) == 0 && len(unreached) > 0 && target.Type != "list" {
		if departed := m.findDeparted(ctx, target, unreached); len(departed) > 0 {
			return unreached, targeting.UnknownMachinesError{Departed: departed}
		}
	}
	return unreached, errors.Join(errs...)
}

// runCommandWithoutWrapper sends a Salt job to the given machines through one master. It returns the machines that
// definitely did not receive the job.
//
// Before sending, it checks that the master has a key for each machine. keyCheckTimeout limits how long that check may
// take.
func (m *Masters) runCommandWithoutWrapper(
	ctx context.Context, c *masterConnection, p Publication, keyCheckTimeout time.Duration, machines []string,
) (unreached []string, err error) {
	// Ask the master first which machines it has keys for, and publish only to those. The publish response also lists
	// recipients, but a machine that is missing from that list may still have received the job.
	queryCtx, cancel := context.WithDeadline(ctx, p.Deadline)
	defer cancel()
	resolve := func(ctx context.Context, master Master) (MatchResult, error) {
		return master.Resolve(ctx, TargetExpression{Type: "list", Text: machines})
	}
	keyCheck, err := queryMaster(queryCtx, c, min(masterCallTimeout, keyCheckTimeout), resolve)
	if err != nil {
		return machines, err
	}

	withoutKey := machinesExcept(machines, keyCheck.Minions)
	withKey := machinesExcept(machines, withoutKey)
	if len(withKey) == 0 {
		return withoutKey, nil
	}

	if c.mustExpandItself(ctx, &p) {
		p = *p.unexpanded
	}
	p.Target = p.Target.saltTargetForMinions(withKey) // narrow the job's target to these machines
	_, err = c.publish(ctx, &p)
	switch {
	case err == nil:
		m.history.recordPublish(p.ID, c.getMaster().Name())
		return withoutKey, nil
	case isDefinitelyNotPublished(err):
		return machines, err
	default: // the job may have been published, so the machines with a key must not be retried
		return withoutKey, err
	}
}

// isDefinitelyNotPublished reports whether an error guarantees that nothing was published.
func isDefinitelyNotPublished(err error) bool {
	if errors.Is(err, ErrOutcomeUnknown) {
		return false
	}
	return errors.Is(err, ErrUnreachable) || errors.Is(err, ErrDenied) || errors.Is(err, ErrInvalidExpression)
}

// wrapperlessPublication returns the Salt job that runs a job's command directly, without the wrapper. The Salt job
// contains the command, so anyone who can see Salt's jobs can read it.
func wrapperlessPublication(launch *model.Launch, job *model.Job, deadline time.Time) Publication {
	command := shellCommandLine(job.Shell, job.Command)
	if job.Shell == "" {
		command = script.CommandLine(command, job.Env)
	}
	kwargs := map[string]any{
		"cmd":             command,
		"redirect_stderr": true,
		"output_loglevel": "quiet",
		"env":             wrapperlessCommandEnv(launch, job),
	}
	maps.Copy(kwargs, shellKwargs(job.Shell))
	if job.Cwd != "" {
		kwargs["cwd"] = job.Cwd
	}
	if job.User != "" {
		kwargs["runas"] = job.User
	}
	if job.Timeout > 0 {
		kwargs["timeout"] = int((job.Timeout + time.Second - 1) / time.Second) // in seconds, rounded up
	}

	// The master's copy of a minion's grains and pillar may be stale. So wrap the command in a template that runs it
	// only if the minion's own data matches the target.
	target := jobTargetExpression(job)
	if terms := target.termsCheckableByMinion(); terms != nil {
		kwargs["template"] = "jinja"
		kwargs["cmd"] = jinjaIfMinionMatches(terms, jinjaVerbatim(command),
			func(reason string) string { return targetMismatchCommandLine(job.Shell, reason) })
		if job.Cwd != "" { // Salt renders cwd as a template too
			kwargs["cwd"] = jinjaVerbatim(job.Cwd)
		}
	}

	// Use cmd.run_all, because cmd.run returns exit code 0 for a command that was killed at its timeout.
	return Publication{
		ID:          launch.ID,
		Target:      target,
		Function:    "cmd.run_all",
		Kwargs:      kwargs,
		Deadline:    deadline,
		OutputLimit: jobOutputLimit(job),
	}
}

// wrapperlessCommandEnv returns the environment of a command that runs without the wrapper.
func wrapperlessCommandEnv(launch *model.Launch, job *model.Job) map[string]string {
	// The job's env setting is not passed on, as in the older Python version of Saltpeter. The exception is the entries
	// that hold the default values of job parameters.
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

// jobOutputLimit returns how many bytes of a command's output to fetch from Salt.
func jobOutputLimit(job *model.Job) int {
	// bridge.py, the node's helper process on a Salt master, sends the output as one line of JSON. Leave room for
	// escaping, which can turn one byte into six.
	const maxOutputBytes = maxBridgeLineBytes / 8
	return int(min(job.OutputLimit, maxOutputBytes))
}

// FindRunning returns the machines that are still running a launch's command. It calls saltutil.find_job through every
// master. An error means that the machines could not be queried.
func (m *Masters) FindRunning(
	ctx context.Context, launch *model.Launch, machines []string,
) (running []string, err error) {
	replies, err := m.callSaltutilForLaunch(ctx, "saltutil.find_job", launch.ID, machines)
	if err != nil {
		return nil, err
	}
	for _, machine := range machines {
		// find_job returns a description of the job while it runs, and an empty object otherwise.
		reply, replied := replies[machine]
		describesJob := reply.SaltError == "" && reply.Stdout != "" && reply.Stdout != "{}"
		if replied && describesJob {
			running = append(running, machine)
		}
	}
	return running, nil
}

// Stop signals the command of the given launch, and its child processes, on the given machines. It sends SIGKILL if the
// hard argument is true, and SIGTERM otherwise. Minions send no result for a stopped command.
//
// If the command survives SIGTERM, a second call can't send it SIGKILL. Salt finds the command through the minion's job
// process, and SIGTERM has already ended that process.
func (m *Masters) Stop(ctx context.Context, launch *model.Launch, machines []string, hard bool) error {
	function := "saltutil.term_job"
	if hard {
		function = "saltutil.kill_job"
	}
	_, err := m.callSaltutilForLaunch(ctx, function, launch.ID, machines)
	return err
}

// errNoQueryID is returned when minions can't be queried, because no function to generate job IDs
// (Options.NewSaltJobID) is set.
var errNoQueryID = errors.New("querying minions is not configured")

// callSaltutilForLaunch calls a function such as saltutil.find_job on the given machines, and passes it the launch's
// Salt job ID. It returns the replies by machine.
func (m *Masters) callSaltutilForLaunch(
	ctx context.Context, function string, launchID model.LaunchID, machines []string,
) (map[string]Reply, error) {
	if m.opts.NewSaltJobID == nil {
		return nil, errNoQueryID
	}
	kwargs := map[string]any{"jid": launchID.String()}
	p := Publication{ID: m.opts.NewSaltJobID(machines), Function: function, Kwargs: kwargs}
	return m.QueryMinions(ctx, p, machines)
}
