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

// Limits on the details that are reported about a run's machines.
const (
	maxGroupNames = 200
	// maxGroupsPerResult limits the groups that have the same state and exit code but different output. Further groups
	// are merged into the last one.
	maxGroupsPerResult = 30
	// maxNumericVariants limits the groups of successful machines whose output differs only in numbers. If there are
	// more, they are all merged.
	maxNumericVariants = 5
	sameGroupTimeout   = 5 * time.Second
	// maxRunningToCompare limits the grouping of running machines by output. If more machines are running, their output
	// is not compared.
	maxRunningToCompare = 50
	runSearchTimeout    = 250 * time.Millisecond
	// searchChunkBytes is the amount of output that is searched at a time.
	searchChunkBytes = 64 << 10
)

// Run returns a run with its machines grouped by result. If query is not empty, the groups include only machines whose
// name or output contains it.
func (s *Summarizer) Run(ctx context.Context, id, query string) (api.RunDetail, error) {
	r, err := FindRun(s.View, id)
	if err != nil {
		return api.RunDetail{}, err
	}
	out := api.RunDetail{Run: s.RunWithCatchUp(r), WaitsFor: s.View.WaitsFor(r.Num), BlockingRun: s.blockingRunID(r)}
	if j, ok := s.View.Job(r.Job); ok {
		out.Job = true
		if !j.Job.MayOverlap() {
			out.Active = max(j.Active-boolToInt(!r.State.Final() || r.Backs > 0), 0)
		}
	}
	if def, ok := s.View.Definition(r.Digest); ok {
		out.Command = def.Command
		out.Timeout = def.Timeout.Milliseconds()
		out.KillGrace = def.KillGrace.Milliseconds()
		out.OutputLimit = def.OutputLimit
	}
	history, err := s.service.index.Job(ctx, r.Job, s.View.Index())
	if err != nil {
		return out, err
	}
	if r.Cause != saltpeter.CauseExec { // every exec run has a different command
		out.UsualMillis = history.Usual.Milliseconds()
	}
	addRetryChain(&out, s.retryChainOf(r), history.Usual)
	grouper := machineGrouper{
		lastLines:      s.newLastOutputLineReader(ctx),
		nowMillis:      s.Now.UnixMilli(),
		compareRunning: r.Counts[saltpeter.Started] <= maxRunningToCompare,
		outputDropped:  r.OutputDropped,
		appliesStates:  s.newStateRunCheck()(r),
		groups:         map[machineGroupKey]*api.MachineGroup{},
	}
	grouper.addRun(s.View, r, query)
	out.Groups = grouper.sortedGroups()
	out.Unread = grouper.unread
	return out, nil
}

// MachinesInSameGroup returns the machines of a run that have the same result and output as the given machine, which
// must have failed or been killed. The grouping and the query filter are those of [Summarizer.Run].
func (s *Summarizer) MachinesInSameGroup(ctx context.Context, id, machine, query string) ([]string, error) {
	r, err := FindRun(s.View, id)
	if err != nil {
		return nil, err
	}
	reference, err := FindMachine(s.View, r, machine)
	if err != nil {
		return nil, err
	}
	if !targetFailed(&reference) && reference.State != saltpeter.Killed {
		return nil, saltpeter.Errorf(saltpeter.CodeConflict, "run %s did not fail on %s", r.ID, machine)
	}
	grouper := machineGrouper{
		lastLines:     &lastOutputLineReader{ctx, s.service, s.View, time.Now().Add(sameGroupTimeout)},
		outputDropped: r.OutputDropped,
	}
	key := grouper.keyOf(&reference)
	names := []string{}
	s.View.TargetsOf(r.Num, 0, func(t saltpeter.Target) bool {
		if t.State == reference.State && grouper.matchesQuery(&t, query, grouper.lastLines.deadline) &&
			grouper.keyOf(&t) == key {
			names = append(names, t.Machine)
		}
		return true
	})
	if r.OutputDropped {
		return nil, saltpeter.Errorf(saltpeter.CodeUnavailable, "the output of run %s is no longer stored", r.ID).
			WithHint("start it on all machines that failed")
	}
	if grouper.unread > 0 {
		return nil, saltpeter.Errorf(saltpeter.CodeUnavailable, "this node can't read the output of run %s", r.ID).
			WithHint("try again, or start it on all machines that failed")
	}
	return names, nil
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// machineGrouper groups the machines of a run by result and output.
type machineGrouper struct {
	lastLines      *lastOutputLineReader
	nowMillis      int64
	compareRunning bool // true if few enough machines are running to group them by output
	outputDropped  bool
	appliesStates  bool
	groups         map[machineGroupKey]*api.MachineGroup
	order          []machineGroupKey
	unread         int
}

// machineGroupKey is the result and output by which the machines of a run are grouped.
type machineGroupKey struct {
	state                         saltpeter.TargetState
	code, signal                  int
	assumed                       bool
	normalizedDigest, exactDigest saltpeter.Digest
	outputRead                    bool
}

// addRun assigns each machine of a run to a group. It skips a machine unless its name or output contains the query.
func (g *machineGrouper) addRun(v View, r *saltpeter.Run, query string) {
	deadline := time.Now().Add(runSearchTimeout)
	v.TargetsOf(r.Num, 0, func(t saltpeter.Target) bool {
		if !g.matchesQuery(&t, query, deadline) {
			return true
		}
		group := g.addTarget(&t)
		if t.State == saltpeter.Lost && !t.Back {
			silentMillis := g.nowMillis - t.EndedMillis + r.LostAfterMillis
			group.SilentMillis = min(cmp.Or(group.SilentMillis, silentMillis), silentMillis)
		}
		return true
	})
}

// isOutputMissing reports whether the machine has no stored output because the run's output was deleted. Output that
// arrived after the deletion is not missing.
func (g *machineGrouper) isOutputMissing(t *saltpeter.Target) bool {
	return g.outputDropped && t.Stored == 0
}

// matchesQuery reports whether the machine's name or output contains text. It reads no output after deadline.
func (g *machineGrouper) matchesQuery(t *saltpeter.Target, text string, deadline time.Time) bool {
	if nameMatches := strings.Contains(t.Machine, text); nameMatches || g.isOutputMissing(t) {
		return nameMatches
	}
	found, ok := g.lastLines.outputContains(t, text, deadline)
	g.unread += boolToInt(!ok)
	return found
}

func (g *machineGrouper) keyOf(t *saltpeter.Target) machineGroupKey {
	key := machineGroupKey{state: t.State, code: t.Code, signal: t.Signal, assumed: t.Presumed}
	compareOutput := t.State.Final() || (g.compareRunning && t.State == saltpeter.Started)
	if compareOutput && !g.isOutputMissing(t) {
		tail, ok := g.lastLines.outputTailOf(t)
		key.normalizedDigest = tail.normalizedDigest
		key.exactDigest = tail.exactDigest
		key.outputRead = ok
		g.unread += boolToInt(!ok)
		if t.Text != "" && t.State.Final() { // machines that ended for different reasons belong in different groups
			key.normalizedDigest = saltpeter.DigestOf(
				grep.AppendNormalized(tail.normalizedDigest[:], t.Text, t.Machine))
		}
	}
	return key
}

func (g *machineGrouper) addTarget(t *saltpeter.Target) *api.MachineGroup {
	key := g.keyOf(t)
	group := g.groups[key]
	if group == nil {
		group = &api.MachineGroup{
			State:     t.State.String(),
			Code:      t.Code,
			Signal:    t.Signal,
			Presumed:  t.Presumed,
			Same:      key.outputRead,
			Line:      g.lastLines.lastLine(t),
			EndReason: t.EndReason.String(),
		}
		g.groups[key] = group
		g.order = append(g.order, key)
	}
	if g.appliesStates && t.State == saltpeter.Failed && key.outputRead {
		g.countMoreLines(group, t)
	}
	addMachineToGroup(group, t)
	return group
}

// countMoreLines updates a group's MoreLines for a machine that is about to be added to it.
func (g *machineGrouper) countMoreLines(group *api.MachineGroup, t *saltpeter.Target) {
	tail, _ := g.lastLines.outputTailOf(t) // keyOf has read it
	moreLines := max(tail.lineCount-1, 0)
	if group.Count == 0 {
		group.MoreLines = moreLines
	}
	mergeMoreLines(group, moreLines, t.Stored > tailBytes || t.LeftOut > 0)
}

// mergeMoreLines makes a group's MoreLines hold for further machines too.
func mergeMoreLines(group *api.MachineGroup, moreLines int, atLeast bool) {
	group.MoreLinesAtLeast = group.MoreLinesAtLeast || atLeast || moreLines != group.MoreLines
	group.MoreLines = min(group.MoreLines, moreLines)
}

// addMachineToGroup adds a machine to a group and updates the group's times.
func addMachineToGroup(group *api.MachineGroup, t *saltpeter.Target) {
	startedMillis := cmp.Or(t.StartedMillis, t.LaunchedMillis)
	var duration int64
	if startedMillis != 0 {
		duration = t.EndedMillis - startedMillis
	}
	if group.Count == 0 || duration < group.MinMillis {
		group.MinMillis = max(duration, 0)
	}
	group.MaxMillis = max(group.MaxMillis, duration)
	if !t.State.Final() {
		group.MinMillis = 0
		group.MaxMillis = 0
		if startedMillis != 0 && (group.Started == 0 || api.Time(startedMillis) < group.Started) {
			group.Started = api.Time(startedMillis)
		}
	}
	group.Count++
	if len(group.Machines) < maxGroupNames {
		group.Machines = append(group.Machines, t.Machine)
	}
}

// mergeGroupsDifferingInNumbers merges machine groups whose output is equal except for numbers. It does so only if
// there are more than maxNumericVariants of them, because such numbers are then probably counters or times, not
// results.
func (g *machineGrouper) mergeGroupsDifferingInNumbers() {
	variants := map[machineGroupKey]int{}
	first := map[machineGroupKey]*api.MachineGroup{}
	for _, key := range g.order {
		key.exactDigest = saltpeter.Digest{}
		variants[key]++
	}
	g.order = slices.DeleteFunc(g.order, func(key machineGroupKey) bool {
		group := g.groups[key]
		key.exactDigest = saltpeter.Digest{}
		if variants[key] <= maxNumericVariants {
			return false
		}
		if first[key] == nil {
			first[key] = group
			return false
		}
		mergeMachineGroups(first[key], group)
		return true
	})
}

// sortedGroups returns the groups in the order failed, running, waiting and successful. Within each of these, the
// largest group comes first.
func (g *machineGrouper) sortedGroups() []api.MachineGroup {
	g.mergeGroupsDifferingInNumbers()
	slices.SortStableFunc(g.order, func(a, b machineGroupKey) int {
		return cmp.Or(cmp.Compare(targetStateSortKey(a.state), targetStateSortKey(b.state)),
			cmp.Compare(g.groups[b].Count, g.groups[a].Count),
			cmp.Compare(a.state, b.state), cmp.Compare(a.code, b.code))
	})
	out := []api.MachineGroup{}
	// For each state and exit code, track the positions of its groups in out.
	indexesByResult := map[machineGroupKey][]int{}
	for _, key := range g.order {
		group := g.groups[key]
		resultKey := key
		resultKey.normalizedDigest = saltpeter.Digest{}
		resultKey.exactDigest = saltpeter.Digest{}
		resultKey.outputRead = false
		if len(indexesByResult[resultKey]) < maxGroupsPerResult {
			indexesByResult[resultKey] = append(indexesByResult[resultKey], len(out))
			out = append(out, *group)
			continue
		}
		mergeMachineGroups(&out[indexesByResult[resultKey][maxGroupsPerResult-1]], group)
	}
	return out
}

// mergeMachineGroups adds the machines of src to dst, and marks dst as having output that differs between machines.
func mergeMachineGroups(dst, src *api.MachineGroup) {
	dst.Same = false
	dst.Count += src.Count
	mergeMoreLines(dst, src.MoreLines, src.MoreLinesAtLeast)
	capacity := max(maxGroupNames-len(dst.Machines), 0)
	dst.Machines = append(dst.Machines, src.Machines[:min(len(src.Machines), capacity)]...)
	dst.MinMillis = min(dst.MinMillis, src.MinMillis)
	dst.MaxMillis = max(dst.MaxMillis, src.MaxMillis)
}

func targetFailed(t *saltpeter.Target) bool { return index.IsFailure(t.State) }

func targetStateSortKey(s saltpeter.TargetState) int {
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

// outputContains searches one machine's output for the given text. The second result is false if the output could not
// be read before the deadline.
func (l *lastOutputLineReader) outputContains(t *saltpeter.Target, text string, deadline time.Time) (found, ok bool) {
	if t.Stored == 0 {
		return false, true
	}
	if time.Now().After(deadline) {
		return false, false
	}
	ctx, cancel := context.WithDeadline(l.ctx, deadline)
	defer cancel()
	out, err := l.service.Node.Output(ctx, t.Ref)
	if err != nil {
		return false, false
	}
	buf := make([]byte, searchChunkBytes+len(text))
	carried := 0
	for off := int64(0); ; {
		n, err := out.ReadAt(buf[carried:], off)
		if strings.Contains(string(buf[:carried+n]), text) {
			return true, true
		}
		if errors.Is(err, io.EOF) || n == 0 {
			return false, true
		}
		if err != nil || time.Now().After(deadline) {
			return false, false
		}
		off += int64(n)
		overlap := min(len(text)-1, carried+n) // the text may span two chunks
		copy(buf, buf[carried+n-overlap:carried+n])
		carried = overlap
	}
}

// Target returns the state of one machine in the run with the given ID.
func (s *Summarizer) Target(run, machine string) (saltpeter.Target, error) {
	r, err := FindRun(s.View, run)
	if err != nil {
		return saltpeter.Target{}, err
	}
	return FindMachine(s.View, r, machine)
}

// Output opens the output of machine in the run with the given ID.
func (s *Summarizer) Output(ctx context.Context, run, machine string) (Output, error) {
	t, err := s.Target(run, machine)
	if err != nil {
		return nil, err
	}
	return s.service.Node.Output(ctx, t.Ref)
}
