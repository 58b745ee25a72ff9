package saltschedule

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/suggest"
)

// stateFunctions are the functions of the execution module "state" in Salt 3006 to 3008.
var stateFunctions = strings.Fields(`apply check_request clear_cache clear_request disable enable event get_pauses graph
	graph_highstate high highstate id_exists list_disabled low orchestrate pause pkg request resume run_request running
	show_highstate show_low_sls show_lowstate show_sls show_state_usage show_states show_top single sls sls_exists
	sls_id soft_kill template template_str test top`)

// runnerFunctions holds the runners that Salt 3006 to 3008 have for the names of well-known execution modules.
var runnerFunctions = map[string][]string{
	"state": strings.Fields(`event graph graph_highstate orch orch_show_sls orchestrate orchestrate_high
		orchestrate_show_sls orchestrate_single pause resume rm_pause set_pause sls soft_kill`),
	"test": strings.Fields("arg get_opts metasyntactic raw_arg sleep stdout_print stream"),
	"pkg":  {"list_upgrades"},
	"cmd":  nil, "cp": nil, "cron": nil, "disk": nil, "file": nil, "grains": nil, "schedule": nil, "service": nil,
	"status": nil, "sys": nil, "system": nil, "user": nil,
}

// checkMinionFunction returns an error for a state function that Salt doesn't have. A module whose name only resembles
// "state" could be the user's own, so it adds a difference for that.
func (e *scheduleEntry) checkMinionFunction(function string) error {
	module, name, _ := strings.Cut(function, ".")
	known := slices.Contains(stateFunctions, name)
	if module == "state" && !known && !runnerName.MatchString(function) {
		return fmt.Errorf("%s doesn't exist, so Salt doesn't run it%s", function,
			suggestFunction(module, name, stateFunctions))
	}
	if module != "state" && known && len(suggest.Nearest(module, []string{"state"})) > 0 {
		e.addDifference("check that %s exists: did you mean state.%s?", function, name)
	}
	return nil
}

// checkRunner returns an error if function is known not to be one of Salt's runners.
func checkRunner(function string) error {
	module, name, _ := strings.Cut(function, ".")
	runners, known := runnerFunctions[module]
	if module == "saltutil" {
		known = !strings.HasPrefix(name, "sync_") // all its runners start with sync_
	}
	if !known || slices.Contains(runners, name) {
		return nil
	}
	return fmt.Errorf("%s is not one of Salt's runners, so a master doesn't run it unless you added that runner%s",
		function, suggestFunction(module, name, runners))
}

// suggestFunction returns the end of a message that suggests a module's nearest function, or "" if none is close.
func suggestFunction(module, name string, names []string) string {
	nearest := suggest.Nearest(name, names)
	if len(nearest) == 0 {
		return ""
	}
	return ": did you mean " + module + "." + nearest[0] + "?"
}
