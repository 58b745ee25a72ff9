package summary

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/grep"
)

// Bounds of what is told of a run's machines.
const (
	maxGroupNames = 200
	maxSaying     = 30 // groups of one state and code that differ in their output; the others are in one
	maxVariants   = 5  // groups of successful machines that differ only in numbers; more are one group
	alikeTime     = 5 * time.Second
	maxLive       = 50 // machines that run, of which each one's output is looked at
	searchTime    = 250 * time.Millisecond
	searched      = 64 << 10 // bytes of output that are looked through at a time
)

// Run gives a run with its machines in groups. With a query, the groups have only machines whose name or output contains it.
func (sc *Summarizer) Run(ctx context.Context, id, query string) (api.RunDetail, error) {
	r, err := FindRun(sc.View, id)
	if err != nil {
		return api.RunDetail{}, err
	}
	out := api.RunDetail{Run: RunOf(r), WaitsFor: sc.View.WaitsFor(r.Num)}
	if j, ok := sc.View.Job(r.Job); ok {
		out.Job = true
		if !j.Job.MayOverlap() {
			out.Active = max(j.Active-btoi(!r.State.Final() || r.Backs > 0), 0)
		}
	}
	if def, ok := sc.View.Definition(r.Digest); ok {
		out.Command = def.Command
		out.Timeout, out.KillGrace, out.OutputLimit = def.Timeout.Milliseconds(), def.KillGrace.Milliseconds(), def.OutputLimit
	}
	was, err := sc.m.index.Job(ctx, r.Job, sc.View.Index())
	if err != nil {
		return out, err
	}
	if r.Cause != saltpeter.CauseExec { // each is another command
		out.UsualMillis = was.Usual.Milliseconds()
	}
	tellAttempts(&out, sc.attempts(r), was.Usual)
	g := grouping{l: sc.listen(ctx), now: sc.Now.UnixMilli(), live: r.Counts[saltpeter.Started] <= maxLive, dropped: r.OutputDropped, groups: map[groupKey]*api.MachineGroup{}}
	g.add(sc.View, r, query)
	out.Groups, out.Unread = g.sorted(), g.unread
	return out, nil
}

// Alike names all machines of a run that are in the same group as one that did not succeed. query is that of Run.
func (sc *Summarizer) Alike(ctx context.Context, id, machine, query string) ([]string, error) {
	r, err := FindRun(sc.View, id)
	if err != nil {
		return nil, err
	}
	like, err := FindMachine(sc.View, r, machine)
	if err != nil {
		return nil, err
	}
	if !wentWrong(&like) && like.State != saltpeter.Killed {
		return nil, saltpeter.Errorf(saltpeter.CodeConflict, "run %s did not fail on %s", r.ID, machine)
	}
	g := grouping{l: &listener{ctx, sc.m, sc.View, time.Now().Add(alikeTime)}, dropped: r.OutputDropped}
	key, names := g.keyOf(&like), []string{}
	sc.View.TargetsOf(r.Num, 0, func(t saltpeter.Target) bool {
		if t.State == like.State && g.matches(&t, query, g.l.until) && g.keyOf(&t) == key {
			names = append(names, t.Machine)
		}
		return true
	})
	if r.OutputDropped {
		return nil, saltpeter.Errorf(saltpeter.CodeUnavailable, "the output of run %s is no longer stored", r.ID).
			WithHint("start it on all machines that failed")
	}
	if g.unread > 0 {
		return nil, saltpeter.Errorf(saltpeter.CodeUnavailable, "this node can't read the output of run %s", r.ID).WithHint("try again, or start it on all machines that failed")
	}
	return names, nil
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// grouping puts machines of a run into groups.
type grouping struct {
	l       *listener
	now     int64 // ms
	live    bool  // few enough run that their output is looked at
	dropped bool  // the output was deleted
	groups  map[groupKey]*api.MachineGroup
	order   []groupKey
	unread  int
}

type groupKey struct {
	state        saltpeter.TargetState
	code, signal int
	presumed     bool
	end, exact   saltpeter.Digest
	read         bool
}

func (g *grouping) add(v View, r *saltpeter.Run, query string) {
	search := time.Now().Add(searchTime)
	v.TargetsOf(r.Num, 0, func(t saltpeter.Target) bool {
		if !g.matches(&t, query, search) {
			return true
		}
		m := g.put(&t)
		if t.State == saltpeter.Lost && !t.Back {
			silent := g.now - t.EndedMillis + r.LostAfterMillis
			m.SilentMillis = min(cmp.Or(m.SilentMillis, silent), silent)
		}
		return true
	})
}

// isGone reports whether the run's output was dropped, and the machine has sent none since.
func (g *grouping) isGone(t *saltpeter.Target) bool { return g.dropped && t.Stored == 0 }

// matches reports whether a machine's name or output contains a text.
func (g *grouping) matches(t *saltpeter.Target, text string, until time.Time) bool {
	if named := strings.Contains(t.Machine, text); named || g.isGone(t) {
		return named
	}
	found, read := g.l.contains(t, text, until)
	g.unread += btoi(!read)
	return found
}

func (g *grouping) keyOf(t *saltpeter.Target) groupKey {
	key := groupKey{state: t.State, code: t.Code, signal: t.Signal, presumed: t.Presumed}
	if !g.isGone(t) && (t.State.Final() || g.live && t.State == saltpeter.Started) {
		end, read := g.l.end(t)
		key.end, key.exact, key.read = end.sum, end.exact, read
		g.unread += btoi(!read)
		if t.Text != "" && t.State.Final() { // why it ended tells machines apart, too
			key.end = saltpeter.DigestOf(grep.Message(end.sum[:], t.Text, t.Machine))
		}
	}
	return key
}

func (g *grouping) put(t *saltpeter.Target) *api.MachineGroup {
	key := g.keyOf(t)
	m := g.groups[key]
	if m == nil {
		m = &api.MachineGroup{State: t.State.String(), Code: t.Code, Signal: t.Signal, Presumed: t.Presumed, Same: key.read, Line: g.l.lastLine(t)}
		g.groups[key], g.order = m, append(g.order, key)
	}
	count(m, t)
	return m
}

// count adds a machine to its group.
func count(m *api.MachineGroup, t *saltpeter.Target) {
	began := cmp.Or(t.StartedMillis, t.LaunchedMillis)
	took := t.EndedMillis - began
	if m.Count == 0 || took < m.MinMillis {
		m.MinMillis = max(took, 0)
	}
	m.MaxMillis = max(m.MaxMillis, took)
	if !t.State.Final() {
		m.MinMillis, m.MaxMillis = 0, 0
		if began != 0 && (m.Started == 0 || api.Time(began) < m.Started) {
			m.Started = api.Time(began)
		}
	}
	if m.Count++; len(m.Machines) < maxGroupNames {
		m.Machines = append(m.Machines, t.Machine)
	}
}

// joinVariants joins groups that differ only in numbers if they are many: then the numbers are counters or times, and no result.
func (g *grouping) joinVariants() {
	variants, first := map[groupKey]int{}, map[groupKey]*api.MachineGroup{}
	for _, key := range g.order {
		key.exact = saltpeter.Digest{}
		variants[key]++
	}
	g.order = slices.DeleteFunc(g.order, func(key groupKey) bool {
		m := g.groups[key]
		if key.exact = (saltpeter.Digest{}); variants[key] <= maxVariants {
			return false
		}
		if first[key] == nil {
			first[key] = m
			return false
		}
		join(first[key], m)
		return true
	})
}

// sorted gives the groups: those that went wrong, those that run, those that wait, those that are ok; the largest first.
func (g *grouping) sorted() []api.MachineGroup {
	g.joinVariants()
	slices.SortStableFunc(g.order, func(a, b groupKey) int {
		return cmp.Or(cmp.Compare(rank(a.state), rank(b.state)), cmp.Compare(g.groups[b].Count, g.groups[a].Count),
			cmp.Compare(a.state, b.state), cmp.Compare(a.code, b.code))
	})
	out := []api.MachineGroup{}
	saying := map[groupKey][]int{} // the places in out of the groups with one state and code
	for _, key := range g.order {
		m, kind := g.groups[key], key
		kind.end, kind.exact, kind.read = saltpeter.Digest{}, saltpeter.Digest{}, false
		if len(saying[kind]) < maxSaying {
			saying[kind], out = append(saying[kind], len(out)), append(out, *m)
			continue
		}
		join(&out[saying[kind][maxSaying-1]], m)
	}
	return out
}

// join adds the machines of a group that printed something else.
func join(m, other *api.MachineGroup) {
	m.Same = false
	m.Count += other.Count
	room := max(maxGroupNames-len(m.Machines), 0)
	m.Machines = append(m.Machines, other.Machines[:min(len(other.Machines), room)]...)
	m.MinMillis, m.MaxMillis = min(m.MinMillis, other.MinMillis), max(m.MaxMillis, other.MaxMillis)
}

func wentWrong(t *saltpeter.Target) bool { return index.IsFailure(t.State) }

func rank(s saltpeter.TargetState) int {
	switch {
	case index.IsFailure(s):
		return 0
	case s == saltpeter.Killed:
		return 1
	case s == saltpeter.Started || s == saltpeter.Granted:
		return 2
	case !s.Final():
		return 3
	case s == saltpeter.OK:
		return 4
	default:
		return 5
	}
}

// contains reports whether a machine's output has a text in it. It is not read when the time is over.
func (l *listener) contains(t *saltpeter.Target, text string, until time.Time) (found, read bool) {
	if t.Stored == 0 {
		return false, true
	}
	if time.Now().After(until) {
		return false, false
	}
	ctx, cancel := context.WithDeadline(l.ctx, until)
	defer cancel()
	out, err := l.m.Node.Output(ctx, t.Ref)
	if err != nil {
		return false, false
	}
	buf, kept := make([]byte, searched+len(text)), 0
	for off := int64(0); ; {
		n, err := out.ReadAt(buf[kept:], off)
		if strings.Contains(string(buf[:kept+n]), text) {
			return true, true
		}
		if errors.Is(err, io.EOF) || n == 0 {
			return false, true
		}
		if err != nil || time.Now().After(until) {
			return false, false
		}
		off += int64(n)
		keep := min(len(text)-1, kept+n) // the text may lie across two pieces
		copy(buf, buf[kept+n-keep:kept+n])
		kept = keep
	}
}

// Target gives one machine of a run.
func (sc *Summarizer) Target(run, machine string) (saltpeter.Target, error) {
	r, err := FindRun(sc.View, run)
	if err != nil {
		return saltpeter.Target{}, err
	}
	return FindMachine(sc.View, r, machine)
}

// Output opens what a machine of a run has printed.
func (sc *Summarizer) Output(ctx context.Context, run, machine string) (Output, error) {
	t, err := sc.Target(run, machine)
	if err != nil {
		return nil, err
	}
	return sc.m.Node.Output(ctx, t.Ref)
}
