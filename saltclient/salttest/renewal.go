package salttest

import (
	"strings"

	"github.com/syscollective/saltpeter/saltclient"
)

// findRenewalStep returns what a job does to a minion's copies, or nil if it is no step of a renewal.
func (f *Fleet) findRenewalStep(master string, p *saltclient.Publication) func(*Minion) saltclient.Return {
	command, _ := p.Kwargs["cmd"].(string)
	switch {
	case p.Function == "saltpeter.reload_grains", strings.Contains(command, "saltutil.refresh_modules"):
		return func(m *Minion) saltclient.Return {
			m.Grains = m.sourcesOn(master).Grains
			return saltclient.Return{Success: true}
		}
	case p.Function == "saltpeter.compile_pillar", strings.Contains(command, "state.high"):
		return func(m *Minion) saltclient.Return { return f.compilePillar(m, master) }
	}
	return nil
}

// compilePillar stores the minion's grains and a new pillar in a master's cache. Salt 3008 keeps its old pillar instead
// of a broken one.
func (f *Fleet) compilePillar(m *Minion, master string) saltclient.Return {
	data := Data{m.Grains, m.sourcesOn(master).Pillar}
	ret := saltclient.Return{Success: true}
	if data.Pillar["_errors"] != "" {
		ret.Code = 3
		if cached, exists := m.CopyOn(master); exists && f.OmitsUncached {
			data.Pillar = cached.Pillar
		}
	}
	m.CompilePillar(master, data)
	return ret
}

func (m *Minion) sourcesOn(master string) Data {
	if m.Sources == nil {
		return Data{m.Grains, m.Pillar}
	}
	return m.Sources(master)
}
