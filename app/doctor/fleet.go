package doctor

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/salt"
	"github.com/syscollective/saltpeter/saltclient"
)

// fleetBatch is how many machines are looked at in one go: all their wrappers dial all nodes at once.
const fleetBatch = 500

// DiagnoseFleet looks at the machines that come after one by name, as many as there is time for, and tells only what is wrong. With the first ones it looks
// at the way to machines in general, too.
func (d *Doctor) DiagnoseFleet(ctx context.Context, after string) (api.Diagnosis, error) {
	ctx, cancel := context.WithTimeout(ctx, diagnoseLimit)
	defer cancel()
	fleet, err := d.fleet(ctx)
	if err != nil && after != "" {
		return api.Diagnosis{}, saltpeter.Errorf(saltpeter.CodeUnavailable, "can't list the machines: %s", health.OneLine(err)).WithHint("see: spctl doctor")
	}
	from, found := slices.BinarySearch(fleet, after)
	if found {
		from++
	}
	batch := fleet[from:min(from+fleetBatch, len(fleet))]
	f, theirs, failed := d.look(ctx, after == "", batch)
	if failed != nil {
		return api.Diagnosis{}, failed
	}
	if err != nil && f.Health().Healthy {
		f.Add(api.LevelFail, "machines", "", "see the findings for the masters", "can't list the machines: %s", health.OneLine(err))
	}
	wrong := slices.DeleteFunc(append(f.Findings, theirs...), func(k api.Check) bool { return k.Level == api.LevelOK })
	out := api.Diagnosis{Health: wrong.Health(), Machines: len(batch), Total: len(fleet)}
	if from+len(batch) < len(fleet) {
		out.Next = batch[len(batch)-1]
	}
	return out, nil
}

// fleet gives all machines, sorted: those that this host plays, or whose keys masters have accepted.
func (d *Doctor) fleet(ctx context.Context) (all []string, err error) {
	set := d.State.View().Settings()
	if set.Launcher == saltpeter.LauncherLocal {
		return slices.Sorted(slices.Values(salt.LocalMachines(set))), nil
	}
	seen, _, err := d.Salt.Client.Look(ctx, saltclient.Expression{Type: "glob", Text: []string{"*"}})
	for _, s := range seen {
		all = append(all, s.Machine)
	}
	return all, err
}
