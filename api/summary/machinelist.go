package summary

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model"
)

// These are the states of a machine, as the API reports them.
const (
	machineResponding  = "answers"
	machineUnreachable = "unreachable"
	// machineSilent is the state of a machine that stopped responding during a run.
	machineSilent      = "silent"
	machineRebooting   = "rebooting"
	machineMaintenance = "maintenance"
)

// The list of machines can also be filtered by these values, although they are not states.
const (
	// machineFailed selects the machines that had a failure in the last week.
	machineFailed = "failed"
	// machineOld selects the machines whose wrapper program has a different version than this node.
	machineOld = "old"
)

// MachineStates lists the values by which machines can be filtered.
var MachineStates = []string{
	machineResponding, machineUnreachable, machineSilent, machineRebooting, machineMaintenance,
	machineFailed, machineOld,
}

const (
	// maxListedMachines is the maximum length of each of two lists: the machines that need attention, and the machines
	// that are fine.
	maxListedMachines = 200
	// maxDownMachines is the maximum number of names in the list of machines that are down.
	maxDownMachines = 5
	week            = 7 * 24 * time.Hour
)

// Machines lists the machines whose names contain query. If state is not empty, it lists only machines in that state.
// If group is not empty, it counts only the failures of that group's jobs.
func (s *Summarizer) Machines(ctx context.Context, query, state, group string) (api.MachineList, error) {
	ranking := s.rankMachinesByWeeklyFailures(group)
	out := api.MachineList{
		Counts:  map[string]int{},
		Notable: []api.MachineSummary{},
		Fine:    []string{},
		Down:    []string{},
		CutAt:   ranking.cutAt,
	}

	failingJobs, err := s.FailingJobCounts(ctx, group)
	if err != nil {
		return out, err
	}
	nodeVersion := s.service.Node.Status(ctx).Version
	rebooting := s.rebootingMachines()
	var notable []*api.MachineSummary // the machines to describe in full
	err = s.service.index.ForEachMachine(ctx, s.View.Index(), func(m *index.Machine) {
		if !strings.Contains(m.Name, query) {
			return
		}
		out.Total++
		machine := s.summarizeMachine(m, nodeVersion, ranking, rebooting[m.Name])
		if isMachineDown(&machine) {
			out.Down = append(out.Down, m.Name)
		}

		// Count the machine under every filter value that would select it.
		states := []string{machine.State}
		if machine.Failed7d > 0 {
			states = append(states, machineFailed)
		}
		if machine.VersionDiffers {
			states = append(states, machineOld)
		}
		for _, counted := range states {
			out.Counts[counted]++
		}
		if state != "" && !slices.Contains(states, state) {
			return
		}

		// A machine that needs no attention is only listed by name, unless the caller filters by state.
		hasFailures := machine.Failed7d > 0 || failingJobs[m.Name] > 0
		isFine := machine.State == machineResponding && !hasFailures && !machine.VersionDiffers
		if isFine && state == "" {
			out.Fine = append(out.Fine, m.Name)
			return
		}
		notable = append(notable, &machine)
	})
	if err != nil {
		return out, err
	}

	// Sort the lists, and shorten them after taking their totals.
	slices.SortFunc(notable, func(a, b *api.MachineSummary) int {
		return cmp.Or(
			cmp.Compare(machineSortKey(a), machineSortKey(b)),
			cmp.Compare(b.Failed7d, a.Failed7d),
			cmp.Compare(a.Name, b.Name),
		)
	})
	slices.Sort(out.Fine)
	slices.Sort(out.Down)
	out.NotableCount = len(notable)
	out.FineCount = len(out.Fine)
	out.Down = firstN(out.Down, maxDownMachines)
	out.Fine = firstN(out.Fine, maxListedMachines)
	for _, machine := range firstN(notable, maxListedMachines) {
		out.Notable = append(out.Notable, *machine)
	}
	return out, s.addRecentResults(ctx, out.Notable)
}

// addRecentResults adds each machine's latest results to its summary.
func (s *Summarizer) addRecentResults(ctx context.Context, machines []api.MachineSummary) error {
	byName := make(map[string]*api.MachineSummary, len(machines))
	for i := range machines {
		machines[i].Recent = []api.Start{}
		byName[machines[i].Name] = &machines[i]
	}
	return s.service.index.ForEachMachine(ctx, s.View.Index(), func(m *index.Machine) {
		if machine := byName[m.Name]; machine != nil {
			machine.Recent = recentResults(m)
		}
	})
}

// machineSortKey orders the list of machines, lowest key first. The list begins with machines that failed while other
// machines in the same run succeeded. Machines that don't respond or are rebooting come next, and then the rest.
func machineSortKey(m *api.MachineSummary) int {
	switch {
	case m.Failures != nil && m.Failures.FailedAlone > 0: // Alone counts the runs that succeeded on most other machines
		return m.Failures.Rank
	case isMachineDown(m) || m.Rebooting != nil:
		return math.MaxInt - 1
	default:
		return math.MaxInt
	}
}

func isMachineDown(m *api.MachineSummary) bool {
	return m.State == machineUnreachable || m.State == machineSilent
}

// summarizeMachine returns a machine's current state and its failures in the last week.
func (s *Summarizer) summarizeMachine(
	m *index.Machine, nodeVersion string, ranking *weeklyMachineFailureRanking, rebooting *api.Rebooting,
) api.MachineSummary {
	out := api.MachineSummary{
		Name:           m.Name,
		State:          machineStateFromResults(m.Results),
		LastContact:    api.Time(m.LastReportMillis),
		Version:        m.WrapperVersion,
		VersionDiffers: m.WrapperVersion != "" && m.WrapperVersion != nodeVersion,
		Last:           []api.MachineRun{},
	}

	// If the ranking doesn't cover the whole week, the machine's own list of failures may reach further back. That list
	// has the failures of all jobs, so it is of no use for a single group.
	if ranking.cutAt != 0 && ranking.group == "" {
		for _, result := range m.Failed {
			if result.EndMillis >= s.Now.Add(-week).UnixMilli() {
				out.Failed7d++
			}
		}
	}
	out.Failures = ranking.byMachine[m.Name]
	if out.Failures != nil {
		out.Failed7d = max(out.Failed7d, out.Failures.Failed)
	}

	if rebooting != nil {
		out.State = machineRebooting
		out.Rebooting = rebooting
	}
	if w := s.windows.activeForMachine(m.Name); w != nil {
		out.State = machineMaintenance
		out.Window = new(WindowOf(w, s.Now))
	}
	return out
}

// machineStateFromResults derives a machine's state from its newest conclusive result. The state is machineResponding,
// machineUnreachable or machineSilent. The results must be sorted oldest first.
func machineStateFromResults(results []index.MachineResult) string {
	state := machineResponding
	for _, r := range results {
		if r.EndReason == model.ReasonRestored {
			continue // a restore marks unfinished targets as lost, whether or not their machines respond
		}
		ranCommand := r.State.Final() && !r.State.IsSkipped() && r.State != model.NotStarted
		switch {
		case r.State == model.Unreachable:
			state = machineUnreachable
		case r.State == model.Lost:
			state = machineSilent
		case r.State == model.Started || ranCommand:
			state = machineResponding
		}
	}
	return state
}

// recentResults returns the machine's latest results, oldest first.
func recentResults(m *index.Machine) []api.Start {
	out := make([]api.Start, len(m.Results))
	for i, r := range m.Results {
		out[i] = api.Start{At: api.Time(r.StartMillis), State: r.State.String()}
		if ended := r.EndMillis; ended != 0 {
			out[i].Millis = ended - r.StartMillis
		}
	}
	return out
}

// Machine returns the details of the named machine. If group is not empty, it counts only the failures of that group's
// jobs.
func (s *Summarizer) Machine(ctx context.Context, name, group string) (api.MachineSummary, error) {
	ranking := s.rankMachinesByWeeklyFailures(group)
	var out api.MachineSummary
	var results []index.MachineResult
	err := s.service.index.Machine(ctx, name, s.View.Index(), func(m *index.Machine) {
		out = s.summarizeMachine(m, s.service.Node.Status(ctx).Version, ranking, s.rebootingMachines()[name])
		out.Recent = recentResults(m)
		results = slices.Clone(m.Results)
	})
	if err == nil && out.Name == "" {
		err = model.Errorf(model.CodeNotFound, "machine %q is not in any run in the history", name).
			WithHint("%s", hintWithSuggestions(name, s.MachineNames(ctx), "see GET /api/v1/summaries/machines"))
	}
	if err != nil {
		return out, err
	}

	// Describe the machine's latest runs, newest first. out.Recent has one entry for each result, in the same order.
	lastLines := s.newLastOutputLineReader(ctx)
	for i, result := range slices.Backward(results) {
		run, ok := s.View.Run(result.Run)
		if !ok {
			continue
		}
		entry := api.MachineRun{
			Run: run.ID, Job: run.Job, State: result.State.String(), At: api.Time(result.StartMillis),
		}
		if t, ok := s.View.FindTarget(result.Run, name); ok {
			entry.Line = lastLines.messageOf(&t)
		}
		out.Recent[i].Run = run.ID
		out.Last = append(out.Last, entry)
	}
	return out, nil
}

// weeklyMachineFailureRanking holds each machine's failures in the last week.
type weeklyMachineFailureRanking struct {
	byMachine map[string]*api.RankedMachine
	group     string   // the group whose jobs were counted, or empty for all jobs
	cutAt     api.Time // failures before this time may be missing; 0 if the whole week was counted
}

// rankMachinesByWeeklyFailures ranks the machines by their failures in the last week, counting only the jobs of the
// given group. The result is computed once per group and shared between callers.
func (s *Summarizer) rankMachinesByWeeklyFailures(group string) *weeklyMachineFailureRanking {
	s.rankingsMu.Lock()
	defer s.rankingsMu.Unlock()
	if r := s.rankings[group]; r != nil {
		return r
	}

	ranker := machineFailureRanker{
		view: s.View, budget: maxRankingWork, shouldCount: countsAgainstMachine, cache: s.service.failedMachines,
	}

	// countsAgainstMachine excuses a machine that was left out, because its run was stopped before the command started
	// there. Unless IgnoreUnstartedTargets is set, count such a machine as failed too.
	if !s.IgnoreUnstartedTargets {
		ranker.shouldCount = func(t *model.Target) bool { return !t.WasRequestedButUnmatched() }
	}
	if s.RankingTimeout > 0 {
		ranker.deadline = time.Now().Add(s.RankingTimeout)
	}

	lastWeek := RunQuery{SinceMillis: s.Now.Add(-week).UnixMilli(), Group: group}
	const noLimit = math.MaxInt
	ranked := ranker.rank(lastWeek, noLimit)
	r := &weeklyMachineFailureRanking{
		byMachine: make(map[string]*api.RankedMachine, ranked.Total), group: group, cutAt: ranked.CutAt,
	}
	for i := range ranked.Machines {
		r.byMachine[ranked.Machines[i].Machine] = &ranked.Machines[i]
	}

	if s.rankings == nil {
		s.rankings = map[string]*weeklyMachineFailureRanking{}
	}
	s.rankings[group] = r
	return r
}
