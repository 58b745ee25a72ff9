package saltschedule

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/text/suggest"
)

// stateFunctions are the functions of Salt's "state" module, such as "apply" in state.apply. The list covers Salt 3006
// to 3008.
var stateFunctions = strings.Fields(`apply check_request clear_cache clear_request disable enable event get_pauses graph
	graph_highstate high highstate id_exists list_disabled low orchestrate pause pkg request resume run_request running
	show_highstate show_low_sls show_lowstate show_sls show_state_usage show_states show_top single sls sls_exists
	sls_id soft_kill template template_str test top`)

// stateSignatures describes the positional arguments of functions such as state.sls: how many are required, and the
// names of the optional ones that follow. It covers Salt 3006 to 3008.
var stateSignatures = map[string]struct {
	required int
	optional []string
}{
	"state.highstate":    {0, []string{"test", "queue", "state_events"}},
	"state.sls":          {1, []string{"test", "exclude", "queue", "sync_mods", "state_events"}},
	"state.sls_id":       {2, []string{"test", "queue", "state_events"}},
	"state.single":       {2, []string{"test", "queue"}},
	"state.top":          {1, []string{"test", "queue"}},
	"state.high":         {1, []string{"test", "queue"}},
	"state.template":     {1, []string{"queue"}},
	"state.template_str": {1, []string{"queue"}},
}

// commonFunctions are frequently scheduled Salt functions that minions have by default. It omits those that are in
// stateFunctions or shellFunctions.
var commonFunctions = strings.Fields(`cmd.script mine.send mine.update pkg.refresh_db pkg.upgrade
	saltutil.refresh_grains saltutil.refresh_pillar saltutil.sync_all service.reload service.restart system.reboot
	test.ping`)

// stateOnlyFunctions are well-known Salt functions that exist only in state files, so a schedule can't call them.
var stateOnlyFunctions = strings.Fields(`archive.extracted cmd.wait cron.absent cron.present file.absent file.directory
	file.managed file.recurse file.tidied git.latest module.run pkg.installed pkg.latest pkg.removed pkg.uptodate
	service.dead service.running user.absent user.present`)

// isUnknownSaltFunction reports whether the importer does not recognize the name of a Salt function. It returns false
// for an empty name, which means that the job runs a shell command.
func isUnknownSaltFunction(function string) bool {
	return function != "" && !strings.HasPrefix(function, "state.") &&
		!slices.Contains(commonFunctions, function) && !slices.Contains(shellFunctions, function)
}

// runnerFunctions lists, for each well-known Salt module, the functions that can run on a master. Salt calls these
// functions runners. A nil list means that the module exists only on minions. The lists cover Salt 3006 to 3008.
var runnerFunctions = map[string][]string{
	"state": strings.Fields(`event graph graph_highstate orch orch_show_sls orchestrate orchestrate_high
		orchestrate_show_sls orchestrate_single pause resume rm_pause set_pause sls soft_kill`),
	"test": strings.Fields("arg get_opts metasyntactic raw_arg sleep stdout_print stream"),
	"pkg":  {"list_upgrades"},

	"cmd": nil, "cp": nil, "cron": nil, "disk": nil, "file": nil, "grains": nil, "schedule": nil, "service": nil,
	"status": nil, "sys": nil, "system": nil, "user": nil,
}

// checkMinionFunction returns an error if the given Salt function is known not to exist on minions. If the name merely
// looks like a typo, such as "stat.apply", it adds a warning instead.
func (e *scheduleEntry) checkMinionFunction(function string) error {
	// stateOnlyFunctions isn't needed if the minions have reported which functions they lack.
	if slices.Contains(stateOnlyFunctions, function) && !e.hasDetailsFromAllMinions() {
		return fmt.Errorf("%s is a state, not a function, so Salt doesn't run it: see state.single", function)
	}

	module, name, _ := strings.Cut(function, ".")
	isStateFunction := slices.Contains(stateFunctions, name)
	if module == "state" {
		isRunner := runnerName.MatchString(function) // such as state.orch
		if isStateFunction || isRunner {
			return nil
		}
		return fmt.Errorf("%s doesn't exist, so Salt doesn't run it%s", function,
			suggestFunction(module, name, stateFunctions))
	}

	// A name such as stat.apply is probably a typo, but it could belong to a custom module.
	if isStateFunction && len(suggest.Nearest(module, []string{"state"})) > 0 {
		e.addDifference("check that %s exists: did you mean state.%s?", function, name)
	}
	return nil
}

// checkRunnerFunction returns an error if the given name is not a Salt runner. A runner is a function that runs on a
// master. Names in unknown modules can't be checked, so they are accepted.
func checkRunnerFunction(function string) error {
	module, name, _ := strings.Cut(function, ".")
	runners, isKnownModule := runnerFunctions[module]
	accepted := !isKnownModule || slices.Contains(runners, name)
	if module == "saltutil" {
		accepted = strings.HasPrefix(name, "sync_") // all runners of this module start with sync_
	}
	if accepted {
		return nil
	}
	return fmt.Errorf("%s is not one of Salt's runners, so a master doesn't run it unless you added that runner%s",
		function, suggestFunction(module, name, runners))
}

// suggestFunction returns a hint to append to an error message, such as ": did you mean state.apply?". The hint names
// the candidate that is most similar to name. It is "" if no candidate is close.
func suggestFunction(module, name string, candidates []string) string {
	nearest := suggest.Nearest(name, candidates)
	if len(nearest) == 0 {
		return ""
	}
	return ": did you mean " + module + "." + nearest[0] + "?"
}
