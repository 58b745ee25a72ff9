package doctor

import (
	"context"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/launchers"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
)

// maxMachinesPerDiagnosis is how many machines one DiagnoseFleet request checks. It limits the load on the nodes,
// because the wrappers on these machines all connect to every node at once.
const maxMachinesPerDiagnosis = 500

// DiagnoseFleet checks the next batch of machines, in name order, starting after afterName. It returns only the
// warnings and failures. An empty afterName selects the first batch and also runs the cluster-wide checks.
func (d *Doctor) DiagnoseFleet(ctx context.Context, afterName string) (api.Diagnosis, error) {
	ctx, cancel := context.WithTimeout(ctx, diagnoseTimeout)
	defer cancel()

	// If the machines can't be listed, the first batch goes on, because its cluster-wide checks may find the cause.
	isFirstBatch := afterName == ""
	fleet, listErr := d.listMachines(ctx)
	if listErr != nil && !isFirstBatch {
		return api.Diagnosis{}, model.Errorf(model.CodeUnavailable,
			"can't list the machines: %s", health.OneLine(listErr)).
			WithHint("see: spctl doctor")
	}

	start, found := slices.BinarySearch(fleet, afterName)
	if found {
		start++
	}
	end := min(start+maxMachinesPerDiagnosis, len(fleet))
	batch := fleet[start:end]

	// The findings begin with those of the cluster-wide checks, if they ran.
	f, machineChecks, checkErr := d.runChecks(ctx, isFirstBatch, batch)
	if checkErr != nil {
		return api.Diagnosis{}, checkErr
	}
	if listErr != nil && f.Health().Healthy { // no other finding explains the error
		f.addProblem(api.LevelFail, "machines", "see the findings for the masters",
			"can't list the machines: %s", health.OneLine(listErr))
	}

	// Add the findings for the machines, and drop the checks that passed.
	f.Findings = append(f.Findings, machineChecks...)
	problems := slices.DeleteFunc(f.Findings, func(check api.Check) bool { return check.Level == api.LevelOK })
	out := api.Diagnosis{Health: problems.Health(), Machines: len(batch), Total: len(fleet)}
	if end < len(fleet) {
		out.Next = batch[len(batch)-1]
	}
	return out, nil
}

// listMachines returns the sorted names of all machines. These are the simulated machines if the launcher is local, and
// otherwise the minions whose keys a master has accepted. Machines that have reported unreached gateways are included
// even if they were deleted, so that the diagnosis can drop their reports.
func (d *Doctor) listMachines(ctx context.Context) (machines []string, err error) {
	view := d.State.View()
	if settings := view.Settings(); settings.Launcher == model.LauncherLocal {
		machines = slices.Clone(launchers.LocalMachines(settings))
	} else {
		everyMinion := saltclient.TargetExpression{Type: "glob", Text: []string{"*"}}
		matches, _, matchErr := d.Salt.Client.MatchMinions(ctx, everyMinion)
		for _, match := range matches {
			machines = append(machines, match.Machine)
		}
		err = matchErr
	}
	machines = slices.AppendSeq(machines, maps.Keys(view.UnreachedGateways()))
	slices.Sort(machines)
	return slices.Compact(machines), err
}
