package saltpeter

import (
	"maps"
	"slices"
)

// Resource limits how many commands may use something at the same time.
type Resource struct {
	// Most is the number of slots.
	Most int `json:"most"`
	// Each reports whether the limit applies to each machine separately, rather than to the whole cluster.
	Each bool `json:"each,omitempty"`
}

// AllJobsResource is the name of the resource that all jobs use implicitly.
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

// SlotUsage is the number of a run's machines that hold, or are waiting for, a slot of a resource.
type SlotUsage struct {
	Run, Job string
	Machines int
}
