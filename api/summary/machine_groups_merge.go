package summary

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/failure"
)

// The machines of a run are first grouped by their exact machineGroupKey. That can separate machines that have the same
// problem, in two ways: a message contains one machine's own name, or it contains numbers such as process IDs. This
// file merges such groups again.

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
	machineCounts := map[machineGroupKey]int{}
	for _, key := range g.order {
		machineCounts[key.ignoringMessageNumbers()] += g.groups[key].Count
	}

	var order []machineGroupKey
	for _, oldKey := range g.order {
		group := g.groups[oldKey]

		// matchesOthers gets the message with the machine's name unmasked. It sets newKey, and reports whether other
		// machines have that output. The name may have to be unmasked in the remaining lines too.
		var newKey machineGroupKey
		matchesOthers := func(message *failure.ParsedLine) bool {
			newKey = oldKey.withOutput(group.tail.normalizedDigest, message)
			if machineCounts[newKey.ignoringMessageNumbers()] == 0 {
				newKey = oldKey.withOutput(group.tail.nameAsTextDigest, message)
			}
			return machineCounts[newKey.ignoringMessageNumbers()] > 0
		}
		failedAlone := machineCounts[oldKey.ignoringMessageNumbers()] == 1 && index.IsFailure(oldKey.state)
		belongsElsewhere := failedAlone && group.messages.ReparseMachineNameAsText(matchesOthers)
		if !belongsElsewhere {
			order = append(order, oldKey)
			continue
		}

		// Move the machine from oldKey to newKey.
		delete(g.groups, oldKey)
		machineCounts[oldKey.ignoringMessageNumbers()]--
		machineCounts[newKey.ignoringMessageNumbers()]++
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

// mergeGroupsDifferingInNumbers merges groups of machines whose output differs only in numbers, if those numbers look
// like counters or IDs.
func (g *machineGrouper) mergeGroupsDifferingInNumbers() {
	// Groups that differ only in numbers have the same base key.
	groupCounts := map[machineGroupKey]int{}
	machineCounts := map[machineGroupKey]int{}
	for _, key := range g.order {
		base := key.ignoringMessageNumbers()
		groupCounts[base]++
		machineCounts[base] += g.groups[key].Count
	}

	firstGroups := map[machineGroupKey]*machineGroup{}
	g.order = slices.DeleteFunc(g.order, func(key machineGroupKey) (wasMerged bool) {
		base := key.ignoringMessageNumbers()
		succeeded := key.state == saltpeter.OK

		// The numbers are probably counters or IDs if they have many values, or if no two failed machines share them.
		tooManyGroups := groupCounts[base] > maxNumericVariants
		allUnique := groupCounts[base] >= minUniqueVariants && groupCounts[base] == machineCounts[base]
		looksLikeIDs := tooManyGroups || (allUnique && !succeeded)
		if !looksLikeIDs {
			return false
		}

		first := firstGroups[base]
		if first == nil {
			firstGroups[base] = g.groups[key]
			return false
		}
		first.merge(g.groups[key])
		if succeeded {
			first.Same = false // in the output of a success, different numbers are a real difference
		}
		return true
	})
}

func (k machineGroupKey) ignoringMessageNumbers() machineGroupKey {
	k.variant = saltpeter.Digest{}
	return k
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
