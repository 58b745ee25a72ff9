package summary

import "github.com/syscollective/saltpeter/api"

// RankMachinesWithBudget is like RankMachines, but takes the work budget as a parameter.
func RankMachinesWithBudget(v View, q RunQuery, limit, budget int) api.MachineRanking {
	return machineRanker{view: v, budget: budget, counts: countsAgainstMachine}.rank(q, limit)
}

// FindTargetsInState exposes findTargetsInState.
var FindTargetsInState = findTargetsInState
