package summary

import "github.com/syscollective/saltpeter/api"

// RankMachinesWithBudget is like RankMachines, but takes the work budget as a parameter.
func RankMachinesWithBudget(v View, q RunQuery, limit, budget int) api.MachineRanking {
	return machineFailureRanker{view: v, budget: budget, shouldCount: countsAgainstMachine}.rank(q, limit)
}

// FindTargetsInState exposes findTargetsInState.
var FindTargetsInState = findTargetsInState

// WeeklyFailuresOf returns a machine's failures in the ranking that the list of machines uses.
func WeeklyFailuresOf(s *Summarizer, machine string) int {
	return s.rankMachinesByWeeklyFailures("").byMachine[machine].Failed
}
