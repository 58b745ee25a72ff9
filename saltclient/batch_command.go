package saltclient

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// A bundle is one Salt job that starts the wrappers of several launches. All its machines receive the same command
// line, a Jinja template that each machine renders to a list of its own launches:
//
//	... /bin/sh -c SCRIPT /path/to/sp_wrapper '+ ID1:TOKEN1 ID2:TOKEN2 - ID3:TOKEN3' --machine web1 ...
//
// "+" means that the machine's own grains and pillar match the targets of the launches that follow. "-" means that they
// don't, so the script reports those launches as failed instead of starting them. "=" is the same, for a broken pillar.

// bundleScript is a shell script that starts the wrappers of several launches in parallel. $0 is the wrapper's path, $1
// lists the launches, and the other arguments are passed to every wrapper. For each launch that fails to start, the
// script prints a line with the launch ID, an exit code and the reason.
const bundleScript = `set -f; w=$0; ` + findWrapperScript +
	// $w is now the path of an executable wrapper.
	`p=$1; shift; own=1; ` +
	// $said collects the output of the loop over the words in $1.
	`said=$(for x in $p; do case $x in ` +
	// "+" and "-" set $own, which says whether this machine matches the targets of the launches that follow.
	`-) own= text="` + unmatchedText + `";; =) own= text="` + brokenPillarText + `";; +) own=1;; ` +
	// Any other word is "launchID:token". Handle it in a background subshell.
	`*) (` +
	`if [ "$own" ]; then text=$("$w" launch --id "${x%%:*}" --token "${x#*:}" "$@" 2>&1); code=$?; ` +
	// 125 is unmatchedCode.
	`else code=125; fi; ` +
	// $text is unquoted, so that echo prints it on one line.
	`[ $code = 0 ] || echo "${x%%:*} $code" $text` +
	`) & ;; ` +
	`esac; done; wait); ` +
	// Any output means that a launch failed.
	`[ -z "$said" ] || { echo "$said"; exit 1; }`

// multiLaunchCommandTemplate returns the command line that starts the wrappers of several launches, as a Jinja
// template. All machines receive the same template, and each one selects its own launches when it renders it.
func multiLaunchCommandTemplate(launches []*pendingLaunch) string {
	var launchList strings.Builder
	for _, group := range groupLaunchesByMatchTerms(launches) {
		group.writeTemplate(&launchList)
	}

	// All launches in a bundle have the same values for the remaining flags.
	payload := launches[0].publication.payload
	return payload.wrapperShellCommand(bundleScript,
		"'"+launchList.String()+"'",
		"--machine", machineTemplate,
		"--cluster", payload.cluster,
		"--urls", shellQuote(strings.Join(payload.urls, ",")),
		"--pin", payload.pin,
		"--window", payload.window.String(),
		"--identity", payload.identity,
	)
}

// sameConditionLaunches groups the launches that have the same condition on grains or pillar data. A machine then
// checks the condition only once for the whole group.
type sameConditionLaunches struct {
	matchTerms        []string            // the condition, such as "G@os:Debian"; nil if there is none
	launchesByMachine map[string][]string // each launch is written as "launchID:token"
}

func groupLaunchesByMatchTerms(launches []*pendingLaunch) []*sameConditionLaunches {
	var groups []*sameConditionLaunches
	for _, launch := range launches {
		payload := launch.publication.payload
		i := slices.IndexFunc(groups, func(g *sameConditionLaunches) bool {
			return slices.Equal(g.matchTerms, payload.matchTerms)
		})
		if i < 0 {
			i = len(groups)
			groups = append(groups, &sameConditionLaunches{
				matchTerms:        payload.matchTerms,
				launchesByMachine: make(map[string][]string),
			})
		}

		byMachine := groups[i].launchesByMachine
		for _, id := range launch.machines {
			byMachine[id] = append(byMachine[id], payload.id+":"+payload.token)
		}
	}
	return groups
}

// writeTemplate writes the Jinja code that tells each machine what to run. Each machine renders the code to a list of
// its own launches, such as "+ launchID:token ...". The list begins with "-" instead if the machine does not match
// g.matchTerms. A machine with no launches gets an empty string.
func (g *sameConditionLaunches) writeTemplate(template *strings.Builder) {
	// Look up the machine's ID in a table of all machines: {"web1": "launchID:token ...", ...}.
	template.WriteString("{% set mine = {")
	for _, id := range slices.Sorted(maps.Keys(g.launchesByMachine)) {
		words := strings.Join(g.launchesByMachine[id], " ")
		template.WriteString(jinjaString(id) + ": " + jinjaString(words) + ", ")
	}
	template.WriteString("}.get(opts['id'] | string) %}")

	template.WriteString("{% if mine %}")
	if g.matchTerms != nil {
		signs := map[string]string{unmatchedText: "- ", brokenPillarText: "= "}
		template.WriteString(jinjaIfMinionMatches(g.matchTerms, "+ ", func(text string) string { return signs[text] }))
	} else {
		template.WriteString("+ ")
	}
	template.WriteString("{{ mine }} {% endif %}")
}

// extractLaunchFailure returns a Return that describes why the given launch failed, or nil if r reports no failure for
// that launch. r must be a minion's response to a Salt job that starts several launches at once.
func (r *Return) extractLaunchFailure(launchID model.LaunchID) *Return {
	// If Salt could not run the script, all launches have failed.
	if r.SaltError != "" {
		return r
	}

	// The script prints "launchID exitCode reason" for each launch that failed.
	for line := range strings.Lines(r.Stdout) {
		if rest, ok := strings.CutPrefix(line, launchID.String()+" "); ok {
			codeText, text, _ := strings.Cut(rest, " ")
			code, _ := strconv.Atoi(codeText)
			// The launch failed, so the code must be nonzero even if it can't be parsed.
			return &Return{Minion: r.Minion, Code: max(code, 1), Stdout: text}
		}
	}

	if r.Code != 0 && r.Stdout == "" { // the script itself failed
		return r
	}
	return nil
}
