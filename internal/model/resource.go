package model

import (
	"maps"
	"slices"
)

// Resource limits how many commands may use something, such as a database, at the same time. A resource has a number of
// slots, and each command that uses the resource holds one.
type Resource struct {
	// Slots is the number of slots.
	Slots int `json:"most"`
	// PerMachine reports whether the limit applies to each machine separately, rather than to the whole cluster.
	PerMachine bool `json:"each,omitempty"`
}

// AllJobsResource is the name of a special resource that every job uses without listing it. Its slots limit the total
// number of running commands.
const AllJobsResource = "*"

// ResourceNames returns the names of the configured resources, sorted.
func (s *Settings) ResourceNames() []string { return slices.Sorted(maps.Keys(s.Resources)) }

// ResourceUse describes which runs hold the slots of a resource, and which runs are waiting for slots.
type ResourceUse struct {
	Name string
	Resource
	Used    int // number of slots in use
	Holders []SlotUsage
	Waiting []SlotUsage // in the order in which free slots are assigned
}

// SlotUsage says how much of a resource one run is holding or waiting for. Each of the run's machines needs one slot of
// the resource.
type SlotUsage struct {
	Run, Job string
	Machines int
	Lost     int // how many of the machines are lost
}
