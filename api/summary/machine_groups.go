package summary

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/failure"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// A run may have thousands of machines, but usually only a few different results. This file groups the machines that
// have the same result and similar output, so that a run can be shown as "998 succeeded, 2 failed with: disk full".
//
// Each machine gets a key, made from its result, the last lines of its output and its message. The message is the one
// line that explains the result: a line of output, or the reason that the cluster recorded. Machines with equal keys
// form a group. Groups that differ only in details are merged afterward (see machine_groups_merge.go).

// maxGroupsPerResult limits how many groups of machines may have the same state and exit code, but different output.
// Any further groups are merged into the last one.
const maxGroupsPerResult = 30

// machineGrouper groups the machines of a run by result and output.
type machineGrouper struct {
	lastLines      *lastOutputLineReader
	nowMillis      int64
	compareRunning bool // true if few enough machines are running to group them by output
	outputDropped  bool // true if the run's output was deleted
	appliesStates  bool // true if the run applies Salt states
	groups         map[machineGroupKey]*machineGroup
	order          []machineGroupKey  // the keys of the groups to report
	isMasked       bool               // the caller may not read the run's command and output
	unread         int                // number of outputs that could not be read in time
	message        failure.ParsedLine // the current machine's message; reused to avoid allocations
	pattern        *grep.Pattern      // the compiled query, once it is needed
}

// machineGroup collects the machines of a run that have the same result and similar output. Unlike the
// [api.MachineGroup] in a response, it lists all its machines.
type machineGroup struct {
	api.MachineGroup
	messages failure.Group // finds the text that the machines' messages have in common
	tail     outputTail    // the end of the first machine's output
}

// machineGroupKey identifies a group of machines in a run. Machines with equal keys have the same result and similar
// output.
type machineGroupKey struct {
	state        model.TargetState
	code, signal int
	assumed      bool   // Target.Assumed: the result is only assumed, because the machine went silent
	rebooting    string // see api.MachineGroup
	hasRebooted  bool
	// normalizedDigest identifies the message and the last lines of output, ignoring the numbers in them.
	normalizedDigest model.Digest
	// variant separates machines whose output differs only in numbers. keyOf sets it for successful machines, and
	// withOutput for other finished ones.
	variant    model.Digest
	outputRead bool // false if the output was not compared, was deleted, or could not be read in time
}

// addRun assigns each machine of r to a group. If query is not empty, it includes only the machines whose name, output
// or recorded reason (Target.Text) contains query.
func (g *machineGrouper) addRun(v View, r *model.Run, query string) {
	deadline := time.Now().Add(runSearchTimeout)
	v.TargetsOf(r.Num, fromFirstTarget, func(t model.Target) bool {
		if !g.matchesQuery(&t, query, deadline) {
			return true
		}
		group := g.addTarget(&t)

		if t.State == model.Lost && !t.Reconnected { // lost, and has not reconnected
			// The machine had already been silent for r.LostAfterMillis when it was declared lost. The group shows the
			// shortest silence of its machines.
			silentMillis := g.nowMillis - t.EndedMillis + r.LostAfterMillis
			if group.SilentMillis == 0 || silentMillis < group.SilentMillis {
				group.SilentMillis = silentMillis
			}
		}
		return true
	})
}

// addTarget adds one machine to the group with the same result and output, and returns that group.
func (g *machineGrouper) addTarget(t *model.Target) *machineGroup {
	key, tail := g.keyOf(t) // also sets g.message
	group := g.groups[key]
	if group == nil {
		// SimilarOutput says that the machines' output is similar. IdenticalOutput says that it differs only in their
		// own names.
		group = &machineGroup{tail: tail,
			State:           t.State.String(),
			Code:            t.Code,
			Signal:          t.Signal,
			Assumed:         t.Assumed,
			SimilarOutput:   key.outputRead,
			IdenticalOutput: key.outputRead,
			EndReason:       t.EndReason.String(),
			Rebooting:       key.rebooting}
		g.groups[key] = group
		g.order = append(g.order, key)
	}

	group.IdenticalOutput = group.IdenticalOutput && tail.exactDigest == group.tail.exactDigest
	group.messages.Add(&g.message)
	if g.appliesStates && t.State == model.Failed && key.outputRead {
		g.updateHiddenLineCount(&group.MachineGroup, t)
	}
	addMachineToGroup(&group.MachineGroup, t)
	return group
}

// filterBy calls add, which adds the machines that match query. That counts as a search unless query is empty.
func (g *machineGrouper) filterBy(ctx context.Context, s *Summarizer, query string, add func()) error {
	if query == "" {
		add()
		return nil
	}
	const isRegexp = false
	g.pattern, _ = grep.Compile(query, isRegexp, s.IgnoreCase) // a text that no line can have matches nothing
	asked := time.Now()
	return s.LimitSearch(ctx, g.pattern, func() error {
		g.lastLines.deadline = g.lastLines.deadline.Add(time.Since(asked)) // waiting doesn't count
		add()
		return nil
	})
}

// matchesQuery reports whether query occurs in a machine's name, its recorded reason (t.Text) or its output. The output
// is searched only until the deadline.
func (g *machineGrouper) matchesQuery(t *model.Target, query string, deadline time.Time) bool {
	if strings.Contains(t.Machine, query) || strings.Contains(t.Text, query) {
		return true
	}
	if g.isOutputMissing(t) {
		return false
	}
	if t.StoredBytes == 0 || g.pattern == nil {
		return false
	}

	ctx, cancel := context.WithDeadline(g.lastLines.ctx, deadline)
	defer cancel()
	output, err := Output(nil), ctx.Err()
	if err == nil {
		output, err = g.lastLines.service.Node.Output(ctx, t.Ref)
	}
	found := false
	if err == nil {
		_, found, err = grep.FindLine(ctx, output, grep.Start, 1, g.pattern)
	}
	if err != nil {
		g.unread++
	}
	return found
}

// isOutputMissing reports whether the machine's output was deleted, or the caller may not read it.
func (g *machineGrouper) isOutputMissing(t *model.Target) bool {
	// A machine may have sent output after the run's output was deleted.
	return g.isMasked || (g.outputDropped && t.StoredBytes == 0)
}

// keyOf returns the key by which the target's machine is grouped. It also returns a summary of the machine's last
// output lines. As a side effect, it stores the machine's parsed message in g.message.
func (g *machineGrouper) keyOf(t *model.Target) (key machineGroupKey, tail outputTail) {
	key = machineGroupKey{state: t.State, code: t.Code, signal: t.Signal, assumed: t.Assumed}
	key.hasRebooted = t.EndReason == model.ReasonRebooted
	if t.Reboot != nil {
		key.rebooting = rebootingOf(t.Reboot).Text()
	}
	compareOutput := t.State.Final() || (g.compareRunning && t.State == model.Started)
	if compareOutput && !g.isOutputMissing(t) {
		tail, key.outputRead = g.lastLines.outputTailOf(t)
		if !key.outputRead {
			g.unread++
		}
	}

	// Parsing masks the machine's own name, so that the messages of different machines can be equal. The message of a
	// machine in maintenance only describes the maintenance and the user's reason, so nothing is masked there.
	nameToMask := t.Machine
	if t.State == model.InMaintenance {
		nameToMask = ""
	}
	g.message.Parse(cmp.Or(tail.message, fallbackResultMessage(t)), nameToMask)

	// In the output of a successful machine, all numbers count, because a number such as a version may be the answer.
	if t.State == model.OK {
		key.variant = tail.exactDigest
	}
	return key.withOutput(tail.normalizedDigest, &g.message), tail
}

// withOutput returns a copy of the key that also groups machines by their output. lastLines is a digest of the last
// lines that a machine printed. message is that machine's parsed message.
func (k machineGroupKey) withOutput(lastLines model.Digest, message *failure.ParsedLine) machineGroupKey {
	// message.Key is the message with its numbers masked, and AppendValues returns those numbers.
	k.normalizedDigest = model.DigestOf(append(lastLines[:], message.Key...))
	if k.state.Final() && k.state != model.OK {
		k.variant = model.DigestOf(message.AppendValues(nil)) // only the numbers in the message count
	}
	return k
}

// addMachineToGroup adds a machine to a group and updates the group's times. An unfinished machine counts toward the
// earliest start time. A finished machine counts toward the shortest and longest duration.
func addMachineToGroup(group *api.MachineGroup, t *model.Target) {
	group.Count++
	group.Machines = append(group.Machines, t.Machine)

	startedMillis := cmp.Or(t.StartedMillis, t.LaunchedMillis)
	if t.Reboot != nil {
		startedMillis = t.Reboot.SinceMillis
	}
	if !t.State.Final() {
		// All machines of a group are in the same state, so this group has no durations.
		group.Started = minNonzero(group.Started, api.Time(startedMillis))
		return
	}

	var duration int64
	if startedMillis != 0 {
		duration = t.EndedMillis - startedMillis
	}
	isFirstMachine := group.Count == 1
	if isFirstMachine || duration < group.MinMillis {
		group.MinMillis = max(duration, 0)
	}
	group.MaxMillis = max(group.MaxMillis, duration)
}

// updateHiddenLineCount updates group.MoreLines for a machine that is about to join the group. Call it before adding
// the machine. A group shows only one line of output, and MoreLines counts the remaining lines.
func (g *machineGrouper) updateHiddenLineCount(group *api.MachineGroup, t *model.Target) {
	tail, _ := g.lastLines.outputTailOf(t) // keyOf has read it
	// The group shows only one line, the message.
	moreLines := max(tail.lineCount-1, 0)
	if group.Count == 0 { // t is the first machine
		group.MoreLines = moreLines
	}
	// Perhaps only part of the output was read or stored.
	isLowerBound := t.StoredBytes > tailBytesToRead(t) || t.LeftOutBytes > 0
	mergeHiddenLineCount(group, moreLines, isLowerBound)
}

// mergeHiddenLineCount updates the group's count of hidden output lines when new machines join the group. The new
// machines have moreLines hidden lines, or at least that many if isLowerBound is true.
func mergeHiddenLineCount(group *api.MachineGroup, moreLines int, isLowerBound bool) {
	// If the two numbers differ, keep the smaller one and mark it as a lower bound.
	group.MoreLinesAtLeast = group.MoreLinesAtLeast || isLowerBound || moreLines != group.MoreLines
	group.MoreLines = min(group.MoreLines, moreLines)
}

// machinesGroupedWith returns all machines that are in the same group as machine, including machine itself.
func (g *machineGrouper) machinesGroupedWith(machine string) []string {
	g.mergeGroupsSplitByHostname()
	g.mergeGroupsDifferingInNumbers()
	for _, key := range g.order {
		if names := g.groups[key].Machines; slices.Contains(names, machine) {
			return names
		}
	}
	return []string{}
}

// sortedGroups returns the groups of machines in this order: failed, killed, running, waiting, successful, skipped.
// Within each of these, the largest group comes first.
func (g *machineGrouper) sortedGroups() []api.MachineGroup {
	g.mergeGroupsSplitByHostname()
	g.mergeGroupsDifferingInNumbers()
	slices.SortStableFunc(g.order, func(a, b machineGroupKey) int {
		return cmp.Or(
			cmp.Compare(targetStateSortKey(a.state), targetStateSortKey(b.state)),
			cmp.Compare(g.groups[b].Count, g.groups[a].Count),
			cmp.Compare(a.state, b.state),
			cmp.Compare(a.code, b.code),
		)
	})

	// Keep at most maxGroupsPerResult groups for each result. The last one absorbs the rest.
	var groups []*machineGroup
	groupsByResult := map[machineGroupKey][]*machineGroup{}
	for _, key := range g.order {
		result := machineGroupKey{
			state: key.state, code: key.code, signal: key.signal, assumed: key.assumed,
			rebooting: key.rebooting, hasRebooted: key.hasRebooted,
		}
		if earlier := groupsByResult[result]; len(earlier) == maxGroupsPerResult {
			last := earlier[len(earlier)-1]
			last.merge(g.groups[key])
			last.SimilarOutput = false // its machines no longer have similar output
			continue
		}
		groupsByResult[result] = append(groupsByResult[result], g.groups[key])
		groups = append(groups, g.groups[key])
	}

	out := make([]api.MachineGroup, len(groups))
	for i, group := range groups {
		out[i] = group.MachineGroup
		out[i].Line = group.messages.Text()
		out[i].Machines = slices.Clone(group.Machines[:min(group.Count, maxGroupNames)])
	}
	return out
}

func targetStateSortKey(s model.TargetState) int {
	switch {
	case index.IsFailure(s):
		return 0
	case s == model.Killed:
		return 1
	case s == model.Started || s == model.Granted:
		return 2
	case !s.Final():
		return 3
	case s == model.OK:
		return 4
	default:
		return 5
	}
}
