package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// places is how many addresses nodes have among them: now and then one gets an address that another had.
const places = 8

// move ends nodes in good order and starts them at other addresses. What they join is right only if all have moved: of one alone the others
// are told nothing.
func (t *torture) move(ctx context.Context, r *result, hosts ...*host) error {
	for _, h := range hosts {
		if err := t.stop(r, h, syscall.SIGTERM); err != nil {
			return err
		}
	}
	next := t.elsewhere(hosts)
	for i, h := range hosts {
		h.Addr = next[i]
		if err := h.net.settle(h.Addr); err != nil {
			return err
		}
	}
	if len(hosts) == len(t.hosts) {
		for _, h := range hosts {
			h.Args = t.c.Joins()
		}
	}
	t.rest(ctx, r)
	for _, h := range hosts {
		if err := h.Start(); err != nil {
			return err
		}
	}
	return nil
}

// elsewhere draws addresses, for each of these nodes another than it has and than those that stay have.
func (t *torture) elsewhere(hosts []*host) []string {
	taken := map[string]bool{}
	for _, h := range t.hosts {
		taken[h.Addr] = !slices.Contains(hosts, h)
	}
	for {
		out, good := make([]string, len(hosts)), true
		for i, place := range t.rand.Perm(places)[:len(hosts)] {
			out[i] = address(place)
			good = good && !taken[out[i]] && out[i] != hosts[i].Addr
		}
		if good {
			return out
		}
	}
}

// othersLead is how long nodes with other files lead, at least.
const othersLead = 3 * time.Second

// differ edits the files of one node alone. If it leads they become active, and then it is killed: the next leader has older files. If it follows
// they don't, and then it is to lead. What is active must stay so, and who leads must say that its files are others. In the end all nodes get
// the newest files.
func (t *torture) differ(ctx context.Context, r *result, h *host) error {
	active := t.c.Edition
	t.c.Edition++
	if err := h.WriteConfig(); err != nil {
		return err
	}
	if r.leader {
		active = t.c.Edition
		if err := t.becomes(ctx, active); err != nil {
			return err
		}
		if err := t.stop(r, h, syscall.SIGKILL); err != nil {
			return err
		}
	} else {
		err := rig.WaitFor(ctx, time.Minute, "a node that says how its files differ", func() error { return h.Says(ctx, "this node's files differ from the active configuration") })
		if err == nil {
			err = t.c.TransferTo(ctx, h.Node)
		}
		if err != nil {
			return err
		}
	}
	if err := t.stays(ctx, r, active, max(r.length, othersLead)); err != nil {
		return err
	}
	if r.leader {
		if err := h.Start(); err != nil {
			return err
		}
	}
	if err := t.c.WriteConfig(); err != nil {
		return err
	}
	return t.becomes(ctx, t.c.Edition)
}

func (t *torture) becomes(ctx context.Context, edition int) error {
	return rig.WaitFor(ctx, time.Minute, fmt.Sprintf("edition %d to be active", edition), func() error { return t.c.Active(ctx, jobEdited, edition) })
}

// stays holds an edition to stay active for a time in which a node leads whose files are others.
func (t *torture) stays(ctx context.Context, r *result, edition int, length time.Duration) error {
	err := rig.WaitFor(ctx, 40*time.Second, "a leader that says how its files differ", func() error {
		leader, err := t.c.Leader(ctx)
		if err != nil {
			return err
		}
		return leader.Says(ctx, "this node is now the leader, and its files differ")
	})
	if err != nil {
		r.say("%v", err)
	}
	for until := time.Now().Add(length); time.Now().Before(until) && ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
		if err := t.c.Active(ctx, jobEdited, edition); errors.Is(err, rig.ErrNotActive) {
			r.say("%v", err)
			break
		}
	}
	return ctx.Err()
}
