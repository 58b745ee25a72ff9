package summary

import (
	"cmp"

	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/failure"
)

// The machines of a run are first grouped by their exact machineGroupKey. That can separate machines that have the same
// problem, in two ways: a message contains one machine's own name, or it contains numbers such as process IDs. This
// file merges such groups again.
//
// A base key is a key without its variant field, which stands for the numbers in the output. Groups that differ only in
// numbers have the same base key.

const (
	// maxNumericVariants is the threshold for merging groups of machines whose output is the same except for numbers.
	// If there are more such groups than this, they are merged into one.
	maxNumericVariants = 5
	// minUniqueVariants helps to recognize IDs and counters in error messages. If at least this many failed machines
	// print the same message, each with different numbers, the numbers are ignored when the machines are grouped.
	minUniqueVariants = 3
)

// mergeGroupsSplitByHostname fixes the grouping when several machines print the same error, and that error names one of
// them.
//
// Suppose that all machines print "cannot reach db1". Each machine's own name is masked before messages are compared,
// so db1 ends up in a group by itself. This method moves db1 into the group of the other machines.
func (g *machineGrouper) mergeGroupsSplitByHostname() {
	machineCounts := map[machineGroupKey]int{} // by base key
	for _, key := range g.order {
		machineCounts[key.baseKey()] += g.groups[key].Count
	}

	var order []machineGroupKey // the keys of the groups that remain
	for _, oldKey := range g.order {
		failedAlone := machineCounts[oldKey.baseKey()] == 1 && index.IsFailure(oldKey.state)
		if !failedAlone {
			order = append(order, oldKey)
			continue
		}
		group := g.groups[oldKey]
		newKey, matchesOthers := group.unmaskHostname(oldKey, machineCounts)
		if !matchesOthers {
			order = append(order, oldKey)
			continue
		}

		// Move the machine from oldKey to newKey.
		delete(g.groups, oldKey)
		machineCounts[oldKey.baseKey()]--
		machineCounts[newKey.baseKey()]++
		if into := g.groups[newKey]; into != nil {
			into.merge(group)
			continue
		}
		// The other machines have different numbers in their message, so this one keeps a group of its own for now.
		g.groups[newKey] = group
		order = append(order, newKey)
	}
	g.order = order
}

// unmaskHostname reports whether the group's only machine has the same output as other machines when its hostname is
// left unmasked. If so, it updates g.messages and returns the group's new key.
//
// machineCounts holds the number of machines for each [machineGroupKey.baseKey].
func (g *machineGroup) unmaskHostname(
	oldKey machineGroupKey, machineCounts map[machineGroupKey]int,
) (newKey machineGroupKey, matchesOthers bool) {
	// The message may mention the name several times. The callback gets each way to unmask it, until it accepts one.
	matchesOthers = g.messages.ReparseMachineNameAsText(func(message *failure.ParsedLine) bool {
		// First leave the name masked in the other lines of output.
		newKey = oldKey.withOutput(g.tail.normalizedDigest, message)
		if machineCounts[newKey.baseKey()] > 0 {
			return true
		}
		// Then unmask it there too.
		newKey = oldKey.withOutput(g.tail.nameAsTextDigest, message)
		return machineCounts[newKey.baseKey()] > 0
	})
	return newKey, matchesOthers
}

// mergeGroupsDifferingInNumbers merges groups of machines whose output differs only in numbers, if those numbers look
// like counters or IDs.
func (g *machineGrouper) mergeGroupsDifferingInNumbers() {
	// All three maps are by base key.
	groupCounts := map[machineGroupKey]int{}
	machineCounts := map[machineGroupKey]int{}
	firstGroups := map[machineGroupKey]*machineGroup{} // the group that absorbs the others
	for _, key := range g.order {
		base := key.baseKey()
		groupCounts[base]++
		machineCounts[base] += g.groups[key].Count
	}

	remaining := g.order[:0] // filter in place
	for _, key := range g.order {
		base := key.baseKey()
		succeeded := key.state == model.OK

		// The numbers are probably counters or IDs if they have many values, or if no two failed machines share them.
		tooManyGroups := groupCounts[base] > maxNumericVariants
		allUnique := groupCounts[base] >= minUniqueVariants && groupCounts[base] == machineCounts[base]
		looksLikeIDs := tooManyGroups || (allUnique && !succeeded)
		if !looksLikeIDs {
			remaining = append(remaining, key)
			continue
		}

		first := firstGroups[base]
		if first == nil {
			firstGroups[base] = g.groups[key]
			remaining = append(remaining, key)
			continue
		}
		first.merge(g.groups[key])
		if succeeded {
			// Same says that the machines have the same output. It ignores numbers only if the machines didn't succeed.
			first.SimilarOutput = false
		}
	}
	g.order = remaining
}

func (k machineGroupKey) baseKey() machineGroupKey {
	k.variant = model.Digest{}
	return k
}

// merge adds the machines of another group to g, and records that g's machines no longer have identical output.
func (g *machineGroup) merge(other *machineGroup) {
	g.IdenticalOutput = false
	g.Count += other.Count
	g.Machines = append(g.Machines, other.Machines...)
	g.messages.Merge(&other.messages)
	mergeHiddenLineCount(&g.MachineGroup, other.MoreLines, other.MoreLinesAtLeast)
	g.MinMillis = min(g.MinMillis, other.MinMillis)
	g.MaxMillis = max(g.MaxMillis, other.MaxMillis)
	g.Started = minNonzero(g.Started, other.Started)
	g.SilentMillis = minNonzero(g.SilentMillis, other.SilentMillis)
}

// minNonzero returns the smaller of a and b. Zero means that a value is not set, and is returned only if both are zero.
func minNonzero[T ~int64](a, b T) T {
	if a == 0 || b == 0 {
		return cmp.Or(a, b)
	}
	return min(a, b)
}
