package saltclient

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/syscollective/saltpeter"
)

// A minion forks for each publication and works for 0.2 s, whatever is in it. So launches gather while a publication is under way, and the
// next one takes them all: one that comes alone is as fast as ever.

const (
	// fewMachines is for how many machines a launch is put together with others. One for more has little to gain.
	fewMachines = 16
	// bundleBytes and bundleMachines bound one publication: each minion returns its whole text.
	bundleBytes, bundleMachines = 32 << 10, 200
	// bundleOutput is how much of what a minion says of its launches is looked at.
	bundleOutput = 64 << 10
)

// manyScript starts the wrapper $0 for each "launch:token" in $1. A "-" before some says that this machine's own data does not match their targets,
// a "+" that it does. For each launch that came to nothing it prints the launch, a code and why.
const manyScript = `set -f; w=$0; ` + findScript + `p=$1; shift; own=1; said=$(for x in $p; do case $x in -) own=;; +) own=1;; *) (` +
	`if [ "$own" ]; then text=$("$w" launch --id "${x%%:*}" --token "${x#*:}" "$@" 2>&1); code=$?; else text="` + unmatchedText + `"; code=125; fi; ` +
	`[ $code = 0 ] || echo "${x%%:*} $code" $text) & ;; esac; done; wait); [ -z "$said" ] || { echo "$said"; exit 1; }`

// parcel is a launch on its way to some machines.
type parcel struct {
	launch   Publication
	machines []string
	done     chan struct{}
	got      []string // whom the master names
	err      error
}

// gathering puts the launches together that wait for one master.
type gathering struct {
	mu      sync.Mutex // guards what follows
	waiting []*parcel
	busy    bool
}

// gather publishes a launch, with those that wait as well.
func (m *Masters) gather(ctx context.Context, c *connection, p *parcel) ([]string, error) {
	g := &c.gathering
	g.mu.Lock()
	g.waiting = append(g.waiting, p)
	begin := !g.busy
	g.busy = true
	g.mu.Unlock()
	if begin {
		go m.bring(context.WithoutCancel(ctx), c) // for all who wait, whoever of them leaves; it ends when nobody does
	}
	select {
	case <-p.done:
		return p.got, p.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: wait for %s: %w", ErrOutcomeUnknown, c.get().Name(), ctx.Err())
	}
}

// bring publishes until nothing waits.
func (m *Masters) bring(ctx context.Context, c *connection) {
	g := &c.gathering
	for {
		g.mu.Lock()
		list := g.waiting
		g.waiting, g.busy = nil, len(list) > 0
		g.mu.Unlock()
		if len(list) == 0 {
			return
		}
		var all sync.WaitGroup
		for _, bundle := range bundles(list) {
			all.Go(func() { m.publishBundle(ctx, c, bundle) })
		}
		all.Wait()
	}
}

// bundles parts launches into publications: what they have in common must be the same.
func bundles(list []*parcel) (out [][]*parcel) {
	open := make(map[string]int) // what is common → place in out
	bytes, machines := make(map[int]int), make(map[int]map[string]bool)
	for _, p := range list {
		common := p.launch.carries.common()
		at, ok := open[common]
		size := len(p.machines) * (len(p.launch.carries.id) + len(p.launch.carries.token) + 2)
		for _, id := range p.machines {
			size += len(id)
		}
		if !ok || bytes[at]+size > bundleBytes || len(machines[at])+len(p.machines) > bundleMachines {
			at = len(out)
			out, open[common], machines[at] = append(out, nil), at, make(map[string]bool)
		}
		out[at] = append(out[at], p)
		bytes[at] += size
		for _, id := range p.machines {
			machines[at][id] = true
		}
	}
	return out
}

func (m *Masters) publishBundle(ctx context.Context, c *connection, list []*parcel) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	p := list[0].launch
	if len(list) > 1 {
		var machines []string
		for _, one := range list {
			machines = append(machines, one.machines...)
		}
		machines = sorted(machines)
		p = Publication{ID: m.o.QuestionID(machines), Target: Expression{Type: "list", Text: machines}, Function: "cmd.run_all", Kwargs: runAll(manyCommand(list), startLimit)}
	}
	got, err := c.publish(ctx, &p)
	for _, one := range list {
		if len(list) > 1 && !notPublished(err) { // else the next master gets them together, too
			m.history.bundled(one.launch.ID, p.ID)
		}
		one.got, one.err = got, err
		close(one.done)
	}
}

// common gives what makes launches fit into one publication.
func (c *carried) common() string {
	return strings.Join([]string{c.wrapper, c.cluster, c.pin, c.window.String(), c.identity, strings.Join(c.urls, ",")}, "\x00")
}

// manyCommand is command for several launches: each machine takes its own of them out of the text.
func manyCommand(list []*parcel) string {
	type group struct {
		own []string // as in carried
		on  map[string][]string
	}
	var groups []*group
	for _, p := range list {
		c := p.launch.carries
		i := slices.IndexFunc(groups, func(g *group) bool { return slices.Equal(g.own, c.own) })
		if i < 0 {
			i = len(groups)
			groups = append(groups, &group{own: c.own, on: make(map[string][]string)})
		}
		for _, id := range p.machines {
			groups[i].on[id] = append(groups[i].on[id], c.id+":"+c.token)
		}
	}
	var word strings.Builder
	for _, g := range groups {
		word.WriteString("{% set mine = {")
		for _, id := range slices.Sorted(maps.Keys(g.on)) {
			word.WriteString(literal(id) + ": " + literal(strings.Join(g.on[id], " ")) + ", ")
		}
		word.WriteString("}.get(opts['id'] | string) %}{% if mine %}")
		if g.own != nil {
			word.WriteString("{{ '+' if " + ownMatch(g.own) + " else '-' }} ")
		} else {
			word.WriteString("+ ")
		}
		word.WriteString("{{ mine }} {% endif %}")
	}
	c := list[0].launch.carries
	return c.commandLine(manyScript,
		"'"+word.String()+"'", "--machine", machineWord, "--cluster", c.cluster,
		"--urls", quote(strings.Join(c.urls, ",")), "--pin", c.pin, "--window", c.window.String(), "--identity", c.identity,
	)
}

// about gives what a minion said of one launch of several, nil if it started a wrapper for it.
func (r *Return) about(launch saltpeter.LaunchID) *Return {
	if r.Refused != "" {
		return r
	}
	for line := range strings.Lines(r.Stdout) {
		if said, ok := strings.CutPrefix(line, launch.String()+" "); ok {
			number, text, _ := strings.Cut(said, " ")
			code, _ := strconv.Atoi(number)
			return &Return{Minion: r.Minion, Code: max(code, 1), Stdout: text}
		}
	}
	if r.Code != 0 && r.Stdout == "" { // the script itself came to nothing
		return r
	}
	return nil
}

// Gathers implements scheduler.BatchLauncher.
func (m *Masters) Gathers() bool { return m.o.Together != nil && m.o.Together() }
