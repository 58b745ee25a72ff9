package salttest

import "slices"

// Salt keeps several copies of a minion's grains and pillar, and each changes only on certain events. The methods in
// this file are those events. Nothing else updates a copy that they have written: a failover doesn't, and neither does
// the return of a master.

// CompilePillar stores data in one master's cache, as a highstate or any salt-call does. The running minion keeps its
// own copies.
func (m *Minion) CompilePillar(master string, data Data) {
	if m.CachedOn == nil {
		m.CachedOn = make(map[string]Data)
	}
	m.CachedOn[master] = data
	m.UncachedOn = slices.DeleteFunc(m.UncachedOn, func(name string) bool { return name == master })
}

// Refresh reloads the minion's grains, and its pillar for one master, as saltutil.refresh_grains or the minion's start
// does. Only that master's cache gets the new data.
func (m *Minion) Refresh(master string, data Data) {
	m.CompilePillar(master, data)
	m.Grains = data.Grains
	if m.PillarFrom == nil {
		m.PillarFrom = make(map[string]map[string]string)
	}
	m.PillarFrom[master] = data.Pillar
}

// FailOver moves a minion that uses one master at a time to another master. The minion takes its pillar along.
func (m *Minion) FailOver(master string) {
	m.PillarFrom[master] = m.pillarFor(m.Masters[0])
	m.Masters = []string{master}
}

// LoseCache deletes one master's copy.
func (m *Minion) LoseCache(master string) { m.UncachedOn = append(m.UncachedOn, master) }

// CopyOn returns a master's copy of the minion's data, or false if it has none.
func (m *Minion) CopyOn(master string) (Data, bool) { return cachedOn(master)(m) }

// CopyFor returns the data against which the minion checks the jobs of a master.
func (m *Minion) CopyFor(master string) Data { return Data{m.Grains, m.pillarFor(master)} }

func (m *Minion) pillarFor(master string) map[string]string {
	if pillar, differs := m.PillarFrom[master]; differs {
		return pillar
	}
	return m.Pillar
}
