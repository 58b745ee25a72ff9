package summary

// RankWithin is RankMachines with another bound on its work.
var RankWithin = rankMachines
