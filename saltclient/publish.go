package saltclient

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// Publishing a launch sends a Salt job that starts the wrapper on the launch's machines. A master answers a publish
// with the minions that it expects to run the job. Machines that are missing from that answer count as unreached, and
// are tried through the next master (see failover.go). Publishing twice is safe, because only one wrapper per machine
// gets permission to run the command.

// Publish starts the wrappers of a launch on its machines. window is how long each wrapper has to start the command.
//
// If one master fails or does not know a machine, Publish tries the next one. A repeated call for the same launch
// goes through all masters, because the machines may listen to any of them.
func (m *Masters) Publish(
	ctx context.Context, launch *model.Launch, job *model.Job, window time.Duration,
) error {
	if launch.IsFollowUp {
		return m.publishFollowUp(ctx, launch, *job, window)
	}
	jobID := m.history.currentJobID(launch.ID)
	build := func(job *model.Job) (*Publication, error) {
		p, err := m.opts.Publication(launch, job, window)
		if err == nil {
			p.Target = jobTargetExpression(job)
			p.ID = jobID
			if jobID != launch.ID {
				p.payload = nil // a bundle is recorded under the publication's ID
			}
		}
		return p, err
	}
	p, err := build(m.withExpandedTargets(ctx, job))
	if err == nil && hasNodegroup(jobTargetExpression(job).minionDataMatchTerms()) {
		p.unexpanded, err = build(job)
	}
	if err != nil {
		return err
	}
	isRepeat := m.history.recordAttempt(launch)
	return m.publishToAllMachines(ctx, p, launch, job, isRepeat)
}

// publishFollowUp starts further wrappers for a launch. After a reboot, a minion may have other grains, and listen to
// another master.
func (m *Masters) publishFollowUp(
	ctx context.Context, launch *model.Launch, job model.Job, window time.Duration,
) error {
	job.TargetType = "list"
	job.Targets = launch.Machines
	p, err := m.opts.Publication(launch, &job, window)
	if err != nil {
		return err
	}
	p.Target = jobTargetExpression(&job)
	p.ID = m.opts.NewSaltJobID(launch.Machines) // a minion ignores a job ID that it has seen
	p.payload = nil                             // each master's bundle would have another ID
	m.history.recordAttempt(launch)
	const viaAllMasters = true
	return m.publishToAllMachines(ctx, p, launch, &job, viaAllMasters)
}

// publishToAllMachines sends the Salt job p to all machines of a launch, through as many masters as necessary. With
// viaAll, it also uses every other master that works.
func (m *Masters) publishToAllMachines(
	ctx context.Context, p *Publication, launch *model.Launch, job *model.Job, viaAll bool,
) error {
	conns := m.connectionsHealthyFirst()
	if len(conns) == 0 {
		return errNoMaster
	}

	split := func(machines []string) []recipientGroup { return splitIntoRecipientGroups(launch, p.Target, machines) }
	send := func(c *masterConnection, _ int, group recipientGroup) ([]string, error) {
		return m.publishToGroup(ctx, c, *p, group, launch.IsFirstAttempt)
	}
	sendToMachines := m.sendWithFailover
	if viaAll {
		sendToMachines = m.sendThroughAllMasters
	}
	unreached, errs := sendToMachines(ctx, conns, launch.Machines, split, send)

	if len(errs) > 0 {
		if len(unreached) == len(launch.Machines) {
			return errors.Join(errs...)
		}
		return newUnreachedError(unreached, errs)
	}

	// No master failed. Report the machines that will never start a wrapper, so that the run doesn't wait for them.
	if len(unreached) == 0 {
		return m.checkRenamedMinions(launch.Machines)
	}
	return m.checkKeysAccepted(ctx, jobTargetExpression(job), unreached)
}

// newUnreachedError returns an error that makes the scheduler publish to the given machines again, or nil if there are
// no machines. errs holds the errors of the masters that failed to reach them.
func newUnreachedError(machines []string, errs []error) error {
	if len(machines) == 0 {
		return nil
	}
	reasons := make(model.UnreachedError, len(machines))
	text := summarizeError(errors.Join(errs...).Error())
	for _, id := range machines {
		reasons[id] = text
	}
	return reasons
}

// splitIntoRecipientGroups splits the machines of a launch into groups. Each group can be reached by publishing one
// Salt job.
func splitIntoRecipientGroups(launch *model.Launch, target TargetExpression, machines []string) []recipientGroup {
	// A large launch for all of the job's machines needs only one publish, to the job's own target expression. The
	// expression may match extra machines by now. That is harmless, because they get no permission to run the command.
	// But a master publishes nothing to grains or pillar that its cache has lost.
	isLarge := len(machines) > maxMachinesPerListTarget
	if isLarge && launch.AllMatched && target.isSentToMinionsUnexpanded() && !target.dependsOnMinionData() {
		return []recipientGroup{{target: target, machines: machines}}
	}

	var groups []recipientGroup
	for list := range slices.Chunk(machines, maxMachinesPerListTarget) {
		groups = append(groups, recipientGroup{target: target.saltTargetForMinions(list), machines: list})
	}
	return groups
}

// publishToGroup sends a publication to one group of machines through one master, and returns the machines that the
// master did not list as recipients.
func (m *Masters) publishToGroup(
	ctx context.Context, c *masterConnection, p Publication, group recipientGroup, isFirstAttempt bool,
) ([]string, error) {
	if c.mustExpandItself(ctx, &p) {
		p = *p.unexpanded
		group.target = p.Target.saltTargetForMinions(group.machines)
	}
	p.Target = group.target

	// A small launch may share a Salt job (a bundle) with other launches. Once a master has published such a launch, a
	// later attempt sends it on its own. Moving on to the next master is part of the same attempt.
	isSmallList := group.target.Type == "list" && len(group.machines) <= maxMachinesPerBundledLaunch
	supportsBundling := p.payload != nil
	canBundle := supportsBundling && isSmallList && m.CombinesLaunches()
	publishedBy, earlierBundles := m.history.mastersAndBundleIDs(p.ID)

	var expected []string
	var err error
	if canBundle && (isFirstAttempt || len(publishedBy) == 0 || len(earlierBundles) == 0) {
		launch := &pendingLaunch{publication: p, machines: group.machines, done: make(chan struct{})}
		expected, err = m.publishBatched(ctx, c, launch)
	} else {
		expected, err = c.publish(ctx, &p)
	}
	if err != nil {
		return group.machines, err
	}

	m.history.recordPublish(p.ID, c.getMaster().Name(), group.machines...)
	return machinesExcept(group.machines, expected), nil
}

// WrapperConnected records that a wrapper on the given machine has connected for the given launch.
func (m *Masters) WrapperConnected(id model.LaunchID, machine string) {
	wasRepeated := m.history.recordWrapperConnected(id, machine)
	if wasRepeated && len(m.lastListedConnections()) > 1 {
		m.unlocated.Store(machine, nil)
	}
}

// IsPublishReliable reports whether a successful Publish guarantees that all wrappers have started. With Salt it never
// does, because a minion misses the launch if it is down or listens to another master.
func (m *Masters) IsPublishReliable() bool { return false }
