package summary

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/failure"
)

// Limits on the groups of a run's machines.
const (
	// maxGroupsPerResult limits the groups that have the same state and exit code but different output. Further groups
	// are merged into the last one.
	maxGroupsPerResult = 30
	// maxNumericVariants limits the groups of machines whose output differs only in numbers. If there are
	// more, they are all merged.
	maxNumericVariants = 5
)

// machineGrouper groups the machines of a run by result and output.
type machineGrouper struct {
	lastLines      *lastOutputLineReader
	nowMillis      int64
	compareRunning bool // true if few enough machines are running to group them by output
	outputDropped  bool
	appliesStates  bool
	groups         map[machineGroupKey]*machineGroup
	order          []machineGroupKey
	unread         int
	message        failure.ParsedLine // reused to avoid allocations
}

// machineGroup is an api.MachineGroup that is being built. It lists all its machines.
type machineGroup struct {
	api.MachineGroup
	messages failure.Group
	tail     outputTail // of the first machine's output
}

// machineGroupKey is the result and output by which the machines of a run are grouped.
type machineGroupKey struct {
	state            saltpeter.TargetState
	code, signal     int
	assumed          bool
	normalizedDigest saltpeter.Digest
	// variant separates machines whose output differs only in numbers. It covers all numbers for a successful machine,
	// where one such as a version may be the result. For others, it covers those in the message.
	variant    saltpeter.Digest
	outputRead bool
}

// addRun assigns each machine of r to a group. If query is not empty, it includes only the machines whose name, output
// or recorded reason (Target.Text) contains query.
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

// matchesQuery reports whether text occurs in the machine's name, in the reason recorded with its result (t.Text), or
// in its output. After deadline, it no longer searches the output.
func (g *machineGrouper) matchesQuery(t *saltpeter.Target, text string, deadline time.Time) bool {
	if matches := strings.Contains(t.Machine, text) || strings.Contains(t.Text, text); matches || g.isOutputMissing(t) {
		return matches
	}
	found, ok := g.lastLines.outputContains(t, text, deadline)
	g.unread += boolToInt(!ok)
	return found
}

// keyOf returns the key of the group that t belongs to, and a summary of the end of t's output. As a side effect, it
// parses the line that explains t's result into g.message.
func (g *machineGrouper) keyOf(t *saltpeter.Target) (key machineGroupKey, tail outputTail) {
	key = machineGroupKey{state: t.State, code: t.Code, signal: t.Signal, assumed: t.Presumed}
	compareOutput := t.State.Final() || (g.compareRunning && t.State == saltpeter.Started)
	if compareOutput && !g.isOutputMissing(t) {
		tail, key.outputRead = g.lastLines.outputTailOf(t)
		g.unread += boolToInt(!key.outputRead)
	}
	g.message.Parse(cmp.Or(tail.message, failure.MessageForTarget(t, "")), machineNameToMask(t))
	if t.State == saltpeter.OK {
		key.variant = tail.exactDigest
	}
	return key.withOutput(tail.normalizedDigest, &g.message), tail
}

// machineNameToMask returns the machine name to mask in t's message, so that messages from different machines
// compare equal. It returns "" for a machine under maintenance. That machine's message only describes the maintenance
// window and the user's reason, so it is compared as is.
func machineNameToMask(t *saltpeter.Target) string {
	if t.State == saltpeter.InMaintenance {
		return ""
	}
	return t.Machine
}

// withOutput returns a copy of k that also identifies a machine's output. lastLines is the digest of the end of the
// output. message is the line that explains the machine's result.
func (k machineGroupKey) withOutput(lastLines saltpeter.Digest, message *failure.ParsedLine) machineGroupKey {
	k.normalizedDigest = saltpeter.DigestOf(append(lastLines[:], message.Key...))
	if k.state.Final() && k.state != saltpeter.OK {
		k.variant = saltpeter.DigestOf(message.AppendValues(nil))
	}
	return k
}

func (g *machineGrouper) addTarget(t *saltpeter.Target) *machineGroup {
	key, tail := g.keyOf(t)
	group := g.groups[key]
	if group == nil {
		group = &machineGroup{tail: tail, MachineGroup: api.MachineGroup{
			State:     t.State.String(),
			Code:      t.Code,
			Signal:    t.Signal,
			Presumed:  t.Presumed,
			Same:      key.outputRead,
			Identical: key.outputRead,
			EndReason: t.EndReason.String(),
		}}
		g.groups[key] = group
		g.order = append(g.order, key)
	}
	group.Identical = group.Identical && tail.exactDigest == group.tail.exactDigest
	group.messages.Add(&g.message)
	if g.appliesStates && t.State == saltpeter.Failed && key.outputRead {
		g.updateHiddenLineCount(&group.MachineGroup, t)
	}
	addMachineToGroup(&group.MachineGroup, t)
	return group
}

// updateHiddenLineCount updates a group's count of hidden output lines for a new member, t. A group shows one line of
// output, and group.MoreLines counts the rest. Call this method before adding t to the group.
func (g *machineGrouper) updateHiddenLineCount(group *api.MachineGroup, t *saltpeter.Target) {
	tail, _ := g.lastLines.outputTailOf(t) // keyOf has read it
	moreLines := max(tail.lineCount-1, 0)
	if group.Count == 0 {
		group.MoreLines = moreLines
	}
	mergeHiddenLineCount(group, moreLines, t.Stored > tailSizeOf(t) || t.LeftOut > 0)
}

// mergeHiddenLineCount updates a group's count of hidden output lines (group.MoreLines) when machines join the group.
// moreLines is the count for the new machines, and atLeast marks it as a lower bound. If the two counts differ, the
// group keeps the smaller one as a lower bound.
func mergeHiddenLineCount(group *api.MachineGroup, moreLines int, atLeast bool) {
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
	group.Machines = append(group.Machines, t.Machine)
}

// mergeGroupsSplitByHostname fixes the grouping of a failed machine whose name appears in a shared error message.
//
// Suppose that all machines print "cannot reach db1". Each machine's own name is masked before comparing, so db1 ends
// up alone in its group. This method moves db1 into the group of the other machines. See
// [failure.Group.ReparseMachineNameAsText].
func (g *machineGrouper) mergeGroupsSplitByHostname() {
	machines := map[machineGroupKey]int{}
	for _, key := range g.order {
		machines[key.ignoringMessageNumbers()] += g.groups[key].Count
	}
	var order []machineGroupKey
	for _, oldKey := range g.order {
		group, key := g.groups[oldKey], oldKey
		findKey := func(m *failure.ParsedLine) bool {
			key = oldKey.withOutput(group.tail.normalizedDigest, m)
			if machines[key.ignoringMessageNumbers()] == 0 {
				key = oldKey.withOutput(group.tail.nameAsTextDigest, m)
			}
			return machines[key.ignoringMessageNumbers()] > 0
		}
		isAlone := machines[oldKey.ignoringMessageNumbers()] == 1
		if !isAlone || !index.IsFailure(oldKey.state) || !group.messages.ReparseMachineNameAsText(findKey) {
			order = append(order, oldKey)
			continue
		}
		delete(g.groups, oldKey)
		machines[oldKey.ignoringMessageNumbers()]--
		machines[key.ignoringMessageNumbers()]++
		if into := g.groups[key]; into != nil {
			into.merge(group)
			continue
		}
		g.groups[key] = group // its numbers differ
		order = append(order, key)
	}
	g.order = order
}

// mergeGroupsDifferingInNumbers merges machine groups whose output differs only in numbers that are probably counters
// or IDs. The numbers are treated as such in two cases:
//   - They split the machines into more than maxNumericVariants groups.
//   - Three or more machines failed, and no two of them have the same numbers.
func (g *machineGrouper) mergeGroupsDifferingInNumbers() {
	variants := map[machineGroupKey]int{}
	machines := map[machineGroupKey]int{}
	first := map[machineGroupKey]*machineGroup{}
	for _, key := range g.order {
		variants[key.ignoringMessageNumbers()]++
		machines[key.ignoringMessageNumbers()] += g.groups[key].Count
	}
	g.order = slices.DeleteFunc(g.order, func(key machineGroupKey) bool {
		group, similar := g.groups[key], key.ignoringMessageNumbers()
		allDiffer := key.state != saltpeter.OK && variants[similar] >= 3 && variants[similar] == machines[similar]
		if variants[similar] <= maxNumericVariants && !allDiffer {
			return false
		}
		if first[similar] == nil {
			first[similar] = group
			return false
		}
		first[similar].merge(group)
		first[similar].Same = first[similar].Same && key.state != saltpeter.OK
		return true
	})
}

func (k machineGroupKey) ignoringMessageNumbers() machineGroupKey {
	k.variant = saltpeter.Digest{}
	return k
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

// sortedGroups returns the groups in the order failed, running, waiting and successful. Within each of these, the
// largest group comes first.
func (g *machineGrouper) sortedGroups() []api.MachineGroup {
	g.mergeGroupsSplitByHostname()
	g.mergeGroupsDifferingInNumbers()
	slices.SortStableFunc(g.order, func(a, b machineGroupKey) int {
		return cmp.Or(cmp.Compare(targetStateSortKey(a.state), targetStateSortKey(b.state)),
			cmp.Compare(g.groups[b].Count, g.groups[a].Count),
			cmp.Compare(a.state, b.state), cmp.Compare(a.code, b.code))
	})
	var groups []*machineGroup
	groupsByResult := map[machineGroupKey][]*machineGroup{}
	for _, key := range g.order {
		result := machineGroupKey{state: key.state, code: key.code, signal: key.signal, assumed: key.assumed}
		if earlier := groupsByResult[result]; len(earlier) == maxGroupsPerResult {
			earlier[len(earlier)-1].merge(g.groups[key])
			earlier[len(earlier)-1].Same = false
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

// merge adds the machines of another group to g, and records that g's machines no longer have identical output.
func (g *machineGroup) merge(other *machineGroup) {
	g.Identical = false
	g.Count += other.Count
	g.Machines = append(g.Machines, other.Machines...)
	g.messages.Merge(&other.messages)
	mergeHiddenLineCount(&g.MachineGroup, other.MoreLines, other.MoreLinesAtLeast)
	g.MinMillis = min(g.MinMillis, other.MinMillis)
	g.MaxMillis = max(g.MaxMillis, other.MaxMillis)
}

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
