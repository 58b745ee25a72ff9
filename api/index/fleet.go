package index

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter"
)

// Bounds of what is known of machines.
const (
	maxMachines = 100_000 // those that took part in the newest runs
	// The history is read in steps of so many results, where a run counts as runResults more.
	stepResults = 1_000_000
	runResults  = 50
)

// Machine is how a machine did in the runs that it took part in.
type Machine struct {
	Name    string
	Results []Result // the last ones, oldest first
	Failed  []Result // the last ones that went wrong, oldest first
	Heard   int64    // ms: when its wrapper last said something that was recorded; 0 = never
	Version string   // of that wrapper
	Host    string
}

// Result is what one run came to on a machine, or has come to by now.
type Result struct {
	Run       uint64
	Began, At int64 // ms; At is 0 while it has no outcome
	State     saltpeter.TargetState
	Target    uint32
}

// Fleet gives every machine that took part in a run that is kept, in no order. After a start, those that ran only long ago are missing until
// Keep has read the whole history. What yield gets is good only during the call.
func (x *Index) Fleet(ctx context.Context, index uint64, yield func(*Machine)) error {
	x.fleetMu.Lock()
	defer x.fleetMu.Unlock()
	if err := x.syncFleet(ctx, index); err != nil {
		return err
	}
	for _, m := range x.fleet {
		yield(m)
	}
	return nil
}

// Machine is Fleet for one machine; yield is not called if it is not known.
func (x *Index) Machine(ctx context.Context, name string, index uint64, yield func(*Machine)) error {
	x.fleetMu.Lock()
	defer x.fleetMu.Unlock()
	err := x.syncFleet(ctx, index)
	if m := x.fleet[name]; m != nil && err == nil {
		yield(m)
	}
	return err
}

// syncFleet brings the machines up to date. x.fleetMu must be held.
func (x *Index) syncFleet(ctx context.Context, index uint64) error {
	x.mu.Lock()
	v, err := x.sync(ctx, index)
	moved := x.moved
	if err == nil {
		x.moved = changed{}
	}
	x.mu.Unlock()
	if err != nil {
		return err
	}
	if moved.all {
		x.fleet, x.unread = map[string]*Machine{}, 0
		x.readOlder(v)
	}
	for _, num := range slices.Sorted(maps.Keys(moved.runs)) {
		r, ok := v.Run(num)
		if !ok {
			continue
		}
		v.TargetsOf(num, 0, func(t saltpeter.Target) bool {
			x.machine(t.Machine).take(r, &t)
			return true
		})
	}
	x.dropMachines(v)
	return nil
}

// readOlder adds the next runs to the fleet, newest first. It unpacks only the results that a machine keeps. x.fleetMu must be held.
func (x *Index) readOlder(v View) {
	before, work := x.unread, 0
	x.unread = 0
	var needed []uint32
	v.Runs(before, func(r *saltpeter.Run) bool {
		needed = needed[:0]
		v.Outcomes(r.Num, func(target uint32, name string, state saltpeter.TargetState) bool {
			m := x.fleet[name]
			if m == nil || len(m.Results) < keepRecent || len(m.Failed) < keepRecent && IsFailure(state) || m.Heard == 0 && state == saltpeter.OK {
				needed = append(needed, target)
			}
			return true
		})
		work += runResults + r.Counts.Total()
		for rest := needed; len(rest) > 0; { // one call for each stretch of neighbours
			v.TargetsOf(r.Num, rest[0], func(t saltpeter.Target) bool {
				x.machine(t.Machine).take(r, &t)
				rest = rest[1:]
				return len(rest) > 0 && rest[0] == t.Ref.Target+1
			})
		}
		if work >= stepResults {
			x.unread = r.Num
		}
		return x.unread == 0
	})
}

// catchUp reads one more step of the history, and reports whether more is left.
func (x *Index) catchUp(ctx context.Context) bool {
	x.fleetMu.Lock()
	defer x.fleetMu.Unlock()
	if x.unread == 0 {
		return false
	}
	v, err := x.view(ctx)
	if err != nil {
		return false
	}
	x.readOlder(v)
	return x.unread != 0
}

func (x *Index) machine(name string) *Machine {
	m := x.fleet[name]
	if m == nil {
		m = &Machine{Name: name}
		x.fleet[name] = m
	}
	return m
}

// take notes what a run came to on the machine.
func (m *Machine) take(r *saltpeter.Run, t *saltpeter.Target) {
	res := Result{Run: r.Num, Target: t.Ref.Target, Began: cmp.Or(t.StartedMillis, t.LaunchedMillis, r.ClaimedMillis), At: t.EndedMillis, State: t.State}
	m.Results = put(m.Results, res, true)
	m.Failed = put(m.Failed, res, IsFailure(t.State))
	if heard := heard(t); heard >= m.Heard && heard != 0 {
		m.Heard, m.Version, m.Host = heard, cmp.Or(t.WrapperVersion, m.Version), cmp.Or(t.Host, m.Host)
	}
}

// IsFailure reports whether a machine's outcome counts as a failure.
func IsFailure(s saltpeter.TargetState) bool {
	return s.Final() && s != saltpeter.OK && s != saltpeter.Killed && !s.LeftOut()
}

// heard gives when the machine itself last said something.
func heard(t *saltpeter.Target) int64 {
	at := max(t.GrantedMillis, t.StartedMillis)
	switch t.State {
	case saltpeter.OK, saltpeter.Failed, saltpeter.TimedOut:
		if !t.Presumed {
			return max(at, t.EndedMillis)
		}
	}
	return at
}

// put puts a result in its place among the last ones, or takes it out.
func put(list []Result, res Result, in bool) []Result {
	i, found := slices.BinarySearchFunc(list, res.Run, func(r Result, num uint64) int { return cmp.Compare(r.Run, num) })
	switch {
	case found && in:
		list[i] = res
	case found:
		list = slices.Delete(list, i, i+1)
	case !in || i == 0 && len(list) >= keepRecent:
	default:
		if len(list) >= keepRecent {
			list = slices.Delete(list, 0, 1)
			i--
		}
		list = slices.Insert(list, i, res)
	}
	return list
}

// dropMachines forgets machines whose runs are all forgotten, and the least recent ones of too many.
func (x *Index) dropMachines(v View) {
	kept := map[uint64]bool{} // thousands of machines share a run
	for name, m := range x.fleet {
		if !kept[m.newest()] {
			_, kept[m.newest()] = v.Run(m.newest())
		}
		if !kept[m.newest()] {
			delete(x.fleet, name)
		}
	}
	excess := len(x.fleet) - maxMachines
	if excess <= 0 {
		return
	}
	all := slices.SortedFunc(maps.Values(x.fleet), func(a, b *Machine) int { return cmp.Compare(a.newest(), b.newest()) })
	for _, m := range all[:excess] {
		delete(x.fleet, m.Name)
	}
}

func (m *Machine) newest() uint64 { return m.Results[len(m.Results)-1].Run }
