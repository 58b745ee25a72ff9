package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
)

// Resources tells who holds places of the resources, and who waits for them.
func (v *View) Resources() (list []saltpeter.ResourceUse) {
	set := &v.s.revision.Settings
	for _, name := range set.ResourceNames() {
		use := saltpeter.ResourceUse{Name: name, Resource: set.Resources[name]}
		v.s.unfinished.Scan(func(num uint64, _ struct{}) bool {
			v.addPlaces(&use, num)
			return true
		})
		v.s.backs.Scan(func(num uint64, _ struct{}) bool {
			if _, also := v.s.unfinished.Get(num); !also {
				v.addPlaces(&use, num)
			}
			return true
		})
		slices.SortStableFunc(use.Waiting, func(a, b saltpeter.SlotUsage) int {
			x, y := v.s.runs.named(a.Run), v.s.runs.named(b.Run)
			return cmp.Or(cmp.Compare(x.holding(), y.holding()), cmp.Compare(v.s.turnOf(x), v.s.turnOf(y)))
		})
		list = append(list, use)
	}
	return list
}

func (v *View) addPlaces(use *saltpeter.ResourceUse, num uint64) {
	r, _ := v.s.runs.Get(num)
	if !slices.Contains(v.s.usesOf(r), use.Name) {
		return
	}
	if n := r.holding(); n > 0 {
		use.Used += n
		use.Holders = append(use.Holders, saltpeter.SlotUsage{Run: r.ID, Job: r.Job, Machines: n})
	}
	n := int(r.Counts[saltpeter.Waiting])
	for i := r.dueEnd(); i < r.size(); i++ {
		n -= btoi(r.at(i).State == saltpeter.Waiting)
	}
	if n > 0 {
		use.Waiting = append(use.Waiting, saltpeter.SlotUsage{Run: r.ID, Job: r.Job, Machines: n})
	}
}

// WaitsFor says what keeps machines of a run from starting: another run of its job, or resources. It is empty for nothing.
func (v *View) WaitsFor(num uint64) string {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return ""
	}
	if by := v.s.heldBy(r); by != nil {
		return "the end of " + by.ID
	}
	if r.Splay != nil && r.Splay.NextMillis != 0 && r.firstDue() == nil {
		return "the delay of splay"
	}
	uses := v.s.usesOf(r)
	if len(uses) == 0 || !v.s.waits(r) || v.FindsPlace(num) {
		return ""
	}
	var parts []string
	for _, name := range uses {
		limit := v.s.revision.Settings.Resources[name]
		if limit.Most == 0 || !v.s.isBlockedBy(r, name) {
			continue
		}
		part := name
		if name == saltpeter.EveryJob {
			part = "the limit for all jobs"
		}
		if first := v.s.ahead(r, name, v.s.queueMachine(r, name), maxNamedAhead); first > 0 {
			part += fmt.Sprintf(" (%d before it)", first)
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, ", ")
}

// isBlockedBy reports whether a resource has no place for the next machine of a run that waits.
func (s *state) isBlockedBy(r *run, resource string) bool {
	machine := s.queueMachine(r, resource)
	free := s.free(resource, machine)
	return free <= s.ahead(r, resource, machine, free)
}

// queueMachine returns the next machine of a run that waits, or "" if the resource is fleet-wide.
func (s *state) queueMachine(r *run, resource string) string {
	if !s.revision.Settings.Resources[resource].Each {
		return ""
	}
	return r.firstDue().machine.Value()
}

// maxNamedAhead bounds the number that a run is told to have before it.
const maxNamedAhead = 999
