package saltclient

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

// Certain reports whether a machine's wrapper was certainly started where Publish gave no error. It was not: a minion that
// is down, or listens to another master, has missed it.
func (m *Masters) Certain() bool { return false }

// WrapperCame tells that a launch's wrapper came on a machine.
func (m *Masters) WrapperCame(id saltpeter.LaunchID, machine string) {
	m.history.wrapperCame(id, machine)
}

// Publish has wrappers started under the launch's id on its machines. Each machine's launch goes through one master that
// knows the machine; where one fails, through the next. Coming again with the same id, it goes through masters that have
// not had it yet, if there are any.
func (m *Masters) Publish(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, window time.Duration) error {
	p, err := m.o.Publication(launch, job, window)
	if err != nil {
		return err
	}
	p.ID = launch.ID
	return m.publishAll(ctx, p, launch, job)
}

// publishAll publishes for all machines of a launch.
func (m *Masters) publishAll(ctx context.Context, p *Publication, launch *saltpeter.Launch, job *saltpeter.Job) error {
	order := m.fresh(launch.ID)
	if len(order) == 0 {
		return errNoMaster
	}
	cut := func(machines []string) []part { return parts(launch, job, machines) }
	left, errs := m.inRounds(ctx, order, launch.Machines, cut, func(c *connection, _ int, some part) ([]string, error) { return m.publishPart(ctx, c, *p, some) })
	if len(left) > 0 && len(errs) == 0 && job.TargetType == "list" && ctx.Err() == nil {
		return m.strangersAmong(ctx, left)
	}
	if len(errs) == 0 && len(left) == 0 {
		return m.oldNamesAmong(launch.Machines)
	}
	if len(left) == len(launch.Machines) || len(errs) == 0 {
		return errors.Join(errs...)
	}
	return unreached(left, errs)
}

// unreached says of machines that no master which works knows why the others could not do it. It is published again for them.
func unreached(machines []string, errs []error) error {
	if len(machines) == 0 {
		return nil
	}
	why, text := make(saltpeter.Unreached, len(machines)), oneLine(errors.Join(errs...).Error())
	for _, id := range machines {
		why[id] = text
	}
	return why
}

// fresh gives the connections, first those that did not publish a launch yet.
func (m *Masters) fresh(id saltpeter.LaunchID) []*connection {
	order := m.order()
	used, _ := m.history.sent(id)
	had := func(c *connection) bool { return slices.Contains(used, c.get().Name()) }
	return slices.Concat(slices.DeleteFunc(slices.Clone(order), had), slices.DeleteFunc(order, func(c *connection) bool { return !had(c) }))
}

// homes gives the master at which a machine is known to listen, if that works now; empty where it doesn't or isn't known.
func (m *Masters) homes(order []*connection) func(machine string) string {
	working := make(map[string]bool, len(order))
	for _, c := range order {
		working[c.get().Name()] = c.failures() == 0
	}
	return func(machine string) string {
		if home := m.history.home(machine); working[home] {
			return home
		}
		return ""
	}
}

// assign says which connection is tried for each machine in a round: in the first its home, else all in their order.
func assign(home func(machine string) string, order []*connection, round int, machines []string) map[*connection][]string {
	groups := make(map[*connection][]string, 1)
	for _, machine := range machines {
		c := candidate(order, home(machine), round)
		groups[c] = append(groups[c], machine)
	}
	return groups
}

// candidate gives the connection of a round for a machine whose home is known or empty.
func candidate(order []*connection, home string, round int) *connection {
	at := slices.IndexFunc(order, func(c *connection) bool { return c.get().Name() == home })
	switch {
	case at <= 0 || round > at:
		return order[round]
	case round == 0:
		return order[at]
	default:
		return order[round-1]
	}
}

// inRounds has send reach each machine through one master, and in further rounds through the next ones, of which left are still to come. It gives the
// machines that were not reached, and what failed.
func (m *Masters) inRounds(
	ctx context.Context, order []*connection, machines []string, cut func(machines []string) []part, send func(c *connection, left int, some part) ([]string, error),
) (unreached []string, errs []error) {
	unreached, homes := machines, m.homes(order)
	var mu sync.Mutex // guards unreached and errs
	for round := 0; round < len(order) && len(unreached) > 0 && ctx.Err() == nil; round++ {
		groups := assign(homes, order, round, unreached)
		unreached = nil
		var g sync.WaitGroup
		for c, group := range groups {
			for _, some := range cut(group) {
				g.Go(func() {
					missing, err := send(c, len(order)-round, some)
					mu.Lock()
					defer mu.Unlock()
					unreached = append(unreached, missing...)
					if err != nil {
						errs = append(errs, err)
					}
				})
			}
		}
		g.Wait()
	}
	return unreached, errs
}

// part is what one publication is for.
type part struct {
	target   Expression
	machines []string
}

// parts cuts machines into lists. All that a job's expression matched, if they are too many for a list, are reached by the
// expression itself: that it may match more by now does no harm, since only a grant executes.
func parts(launch *saltpeter.Launch, job *saltpeter.Job, machines []string) []part {
	target := expressionOf(job)
	if launch.AllMatched && len(machines) > listLimit && target.travels() {
		return []part{{target, machines}}
	}
	var out []part
	for list := range slices.Chunk(machines, listLimit) {
		out = append(out, part{target.among(list), list})
	}
	return out
}

// publishPart gives the machines that the master doesn't name.
func (m *Masters) publishPart(ctx context.Context, c *connection, p Publication, part part) ([]string, error) {
	p.Target = part.target
	var got []string
	var err error
	together := p.carries != nil && part.target.Type == "list" && len(part.machines) <= fewMachines && m.Gathers()
	if _, bundled := m.history.sent(p.ID); together && len(bundled) == 0 { // what came to nothing among others goes alone
		got, err = m.gather(ctx, c, &parcel{launch: p, machines: part.machines, done: make(chan struct{})})
	} else {
		got, err = c.publish(ctx, &p)
	}
	if err != nil {
		return part.machines, err
	}
	known := setOf(got)
	var reached, missing []string
	for _, id := range part.machines {
		if known[id] {
			reached = append(reached, id)
		} else {
			missing = append(missing, id)
		}
	}
	m.history.published(p.ID, c.get().Name(), reached)
	return missing, nil
}

// size estimates what a publication weighs on a master's bus, in bytes.
func (p *Publication) size() int {
	n := 256
	for _, t := range p.Target.Text {
		n += len(t) + 4
	}
	for k, v := range p.Kwargs {
		n += len(k) + 4
		if s, ok := v.(string); ok {
			n += len(s)
		}
	}
	return n
}
