package summary

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
)

// The states of machines.
const (
	machineAnswers     = "answers"
	machineUnreachable = "unreachable"
	machineSilent      = "silent" // it was lost in the middle of a run
	machineMaintenance = "maintenance"
	machineFailed      = "failed" // filters, no states
	machineOld         = "old"
)

// MachineStates are the words by which machines are looked for.
var MachineStates = []string{machineAnswers, machineUnreachable, machineSilent, machineMaintenance, machineFailed, machineOld}

const (
	maxListed = 200
	maxDown   = 5
	aWeek     = 7 * 24 * time.Hour
)

// ranks has the failures of the last week by machine.
type ranks struct {
	of    map[string]*api.RankedMachine
	group string // whose jobs were counted; empty for all
	cutAt api.Time
}

// ranksOf ranks the machines by the jobs of a group, once for all who ask.
func (sc *Summarizer) ranksOf(group string) *ranks {
	sc.ranksMu.Lock()
	defer sc.ranksMu.Unlock()
	if r := sc.ranks[group]; r != nil {
		return r
	}
	ranking := RankMachines(sc.View, RunQuery{SinceMillis: sc.Now.Add(-aWeek).UnixMilli(), Group: group}, math.MaxInt)
	r := &ranks{of: make(map[string]*api.RankedMachine, ranking.Total), group: group, cutAt: ranking.CutAt}
	for i := range ranking.Machines {
		r.of[ranking.Machines[i].Machine] = &ranking.Machines[i]
	}
	if sc.ranks == nil {
		sc.ranks = map[string]*ranks{}
	}
	sc.ranks[group] = r
	return r
}

// Machines gives the machines whose names contain a text, in one state or, if none is named, in any. With a group, only its jobs' failures count.
func (sc *Summarizer) Machines(ctx context.Context, query, state, group string) (api.MachineList, error) {
	ranks := sc.ranksOf(group)
	out := api.MachineList{Counts: map[string]int{}, Notable: []api.MachineSummary{}, Fine: []string{}, Down: []string{}, CutAt: ranks.cutAt}
	version := sc.m.Node.Status(ctx).Version
	err := sc.m.index.Fleet(ctx, sc.View.Index(), func(m *index.Machine) {
		if !strings.Contains(m.Name, query) {
			return
		}
		out.Total++
		sum := sc.machineSummary(m, version, ranks)
		if sum.State == machineUnreachable || sum.State == machineSilent {
			out.Down = append(out.Down, m.Name)
		}
		found := []string{sum.State}
		if sum.Failed7d > 0 {
			found = append(found, machineFailed)
		}
		if sum.Old {
			found = append(found, machineOld)
		}
		for _, in := range found {
			out.Counts[in]++
		}
		switch {
		case state != "" && !slices.Contains(found, state):
		case len(found) == 1 && sum.State == machineAnswers && state == "":
			out.Fine = append(out.Fine, m.Name)
		default:
			sum.Recent = recentResults(m)
			out.Notable = append(out.Notable, sum)
		}
	})
	slices.SortFunc(out.Notable, func(a, b api.MachineSummary) int {
		return cmp.Or(cmp.Compare(machineRank(&a), machineRank(&b)), cmp.Compare(b.Failed7d, a.Failed7d), cmp.Compare(a.Name, b.Name))
	})
	slices.Sort(out.Fine)
	slices.Sort(out.Down)
	out.NotableCount, out.FineCount, out.Down = len(out.Notable), len(out.Fine), out.Down[:min(len(out.Down), maxDown)]
	out.Notable, out.Fine = out.Notable[:min(len(out.Notable), maxListed)], out.Fine[:min(len(out.Fine), maxListed)]
	return out, err
}

// machineRank puts the machines that fail where others succeed first, then those that don't answer.
func machineRank(m *api.MachineSummary) int {
	switch {
	case m.Failures != nil && m.Failures.Alone > 0:
		return m.Failures.Rank
	case m.State == machineUnreachable || m.State == machineSilent:
		return math.MaxInt - 1
	default:
		return math.MaxInt
	}
}

func (sc *Summarizer) machineSummary(m *index.Machine, version string, ranks *ranks) api.MachineSummary {
	out := api.MachineSummary{Name: m.Name, State: machineAnswers, Heard: api.Time(m.Heard), Version: m.Version, Old: m.Version != "" && m.Version != version, Last: []api.MachineRun{}}
	for _, r := range m.Results {
		switch {
		case r.State == saltpeter.Unreachable:
			out.State = machineUnreachable
		case r.State == saltpeter.Lost:
			out.State = machineSilent
		case r.State.Final() && !r.State.LeftOut() && r.State != saltpeter.NotStarted, r.State == saltpeter.Started:
			out.State = machineAnswers
		}
	}
	if ranks.cutAt != 0 && ranks.group == "" { // the machine's last failures may reach further back than the ranking
		for _, r := range m.Failed {
			out.Failed7d += btoi(r.At >= sc.Now.Add(-aWeek).UnixMilli())
		}
	}
	if out.Failures = ranks.of[m.Name]; out.Failures != nil {
		out.Failed7d = max(out.Failed7d, out.Failures.Failed)
	}
	if w := sc.holds.ofMachine(m.Name); w != nil {
		out.State, out.Window = machineMaintenance, new(WindowOf(w, sc.Now))
	}
	return out
}

// recentResults gives how the last runs on a machine went, oldest first.
func recentResults(m *index.Machine) []api.Start {
	out := make([]api.Start, len(m.Results))
	for i, r := range m.Results {
		out[i] = api.Start{At: api.Time(r.Began), State: r.State.String()}
		if r.At != 0 {
			out[i].Millis = r.At - r.Began
		}
	}
	return out
}

// Machine gives all that is known of one machine. With a group, only its jobs' failures count.
func (sc *Summarizer) Machine(ctx context.Context, name, group string) (api.MachineSummary, error) {
	ranks := sc.ranksOf(group)
	var out api.MachineSummary
	var results []index.Result
	err := sc.m.index.Machine(ctx, name, sc.View.Index(), func(m *index.Machine) {
		out = sc.machineSummary(m, sc.m.Node.Status(ctx).Version, ranks)
		out.Recent, results = recentResults(m), slices.Clone(m.Results)
	})
	if err == nil && out.Name == "" {
		err = saltpeter.Errorf(saltpeter.CodeNotFound, "machine %q is not in any run in the history", name).WithHint("see GET /api/v1/summaries/machines")
	}
	if err != nil {
		return out, err
	}
	said := sc.listen(ctx)
	for i, r := range slices.Backward(results) {
		run, ok := sc.View.Run(r.Run)
		if !ok {
			continue
		}
		one := api.MachineRun{Run: run.ID, Job: run.Job, State: r.State.String(), At: api.Time(r.Began)}
		if t, ok := sc.View.FindTarget(r.Run, name); ok {
			one.Line = said.lastLine(&t)
		}
		out.Recent[i].Run = run.ID
		out.Last = append(out.Last, one)
	}
	return out, nil
}
