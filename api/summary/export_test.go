package summary

// RankMachinesWithBudget is like RankMachines, but takes the work budget as a parameter.
var RankMachinesWithBudget = rankMachinesWithBudget
