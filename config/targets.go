package config

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/salt/match"
)

// readTargets reads the keys that select the machines a job runs on. "targets" is either a YAML list, or one Salt
// expression such as "web*".
func (r jobReader) readTargets() {
	j := r.job
	j.TargetType = r.readTargetType()
	const allMatching = 0 // the default, and the lowest valid value
	j.NumberOfTargets = r.readInt("number_of_targets", allMatching, allMatching, maxMachines)
	r.readBatchSize()

	f, ok := r.lookUpKey("targets")
	if !ok {
		r.reportMissingKey("targets", "write targets: '*' for all machines")
		return
	}
	if f.val.kind == kindList {
		j.Targets = r.readStrings("targets", requireList)
		r.checkTargetList(f)
		return
	}

	text := strings.TrimSpace(r.readString("targets", ""))
	if j.TargetType == "list" {
		j.Targets = splitCommaList(text)
	} else if text != "" {
		j.Targets = []string{text}
	}
	if len(j.Targets) == 0 && f.val.kind == kindString { // readString has already rejected a mapping
		r.reportError(f, "write targets: '*' for all machines", "is empty")
	}
	r.warnSuspiciousTargets(f)
}

// readTargetType returns the job's "target_type", which tells Salt how to match the targets against machines.
// The default is "list" for a list of machine names, and otherwise "glob".
func (r jobReader) readTargetType() string {
	targetType, hasType := r.lookUpKey("target_type")
	targets, _ := r.lookUpKey("targets")
	hasTargetsKey := targets.val != nil
	if !hasType && hasTargetsKey && isListOfMinionIDs(targets.val) {
		return "list"
	}

	// Salt's "pillar_exact" is not supported, but without wildcards it is equivalent to "pillar". With wildcards in a
	// string, readChoice rejects it below. A list always passes this check, because its text is empty.
	isPillarExact := hasType && targetType.val.text == "pillar_exact"
	if isPillarExact && hasTargetsKey && !hasWildcards(targets.val.text) {
		r.warnIfListHasWildcards(targets)
		return "pillar"
	}
	return r.readChoice("target_type", targetTypes...)
}

// warnIfListHasWildcards warns about wildcards in the targets of a "pillar_exact" job, if they are written as a list.
// Unlike wildcards in a string, they are not an error, because earlier versions accepted them.
func (r jobReader) warnIfListHasWildcards(targets yamlField) {
	if slices.ContainsFunc(targets.val.list, func(item *yamlValue) bool { return hasWildcards(item.text) }) {
		r.markMisread(r.warn(targets, "write target_type: pillar, and [*] for a literal *",
			"is matched as a pattern, because target_type: pillar_exact is read as pillar"), "target_type")
	}
}

// isListOfMinionIDs reports whether v is a list of two or more plain machine names, without patterns.
func isListOfMinionIDs(v *yamlValue) bool {
	if len(v.list) < 2 {
		return false
	}
	for _, item := range v.list {
		if !minionIDPattern.MatchString(item.text) {
			return false
		}
	}
	return true
}

// minionIDPattern matches a typical minion ID, which is Salt's name for a machine.
var minionIDPattern = regexp.MustCompile(`^[\p{L}\p{N}_.-]+$`)

func hasWildcards(text string) bool { return strings.ContainsAny(text, "*?[") }

// checkTargetList checks that the job's target type accepts a YAML list of targets. For the type "compound", it also
// joins the items into one expression.
func (r jobReader) checkTargetList(f yamlField) {
	switch {
	case len(f.val.list) == 0:
		r.reportError(f, "write targets: '*' with target_type: glob for all machines", "is an empty list")
	case r.job.TargetType == "list" || len(r.job.Targets) < 2: // every type accepts a list of one
		r.warnSuspiciousTargets(f)
	case r.job.TargetType == "compound":
		r.job.Targets = []string{strings.Join(r.job.Targets, " ")}
	case r.job.TargetType == "glob":
		hint := fmt.Sprintf("write target_type: compound and targets: '%s'", strings.Join(r.job.Targets, " or "))
		r.reportError(f, hint, "is a list with patterns, which target_type: glob does not accept")
	default:
		r.reportError(f, "write target_type: list, or one expression",
			"is a list, which target_type: %s does not accept", r.job.TargetType)
	}
}

// checkLocalLauncherTargets applies if the cluster simulates its machines on this host ("launcher: local") instead of
// using Salt. It rejects target expressions that the simulation can't evaluate.
func (r jobReader) checkLocalLauncherTargets(s *settingsWithJobDefaults) {
	if s.Launcher != model.LauncherLocal {
		return // only Salt knows which expressions it supports
	}

	// Match against no machines, which only validates the expression. An invalid one yields a *model.Error.
	_, err := match.Machines(nil, r.job.TargetType, r.job.Targets)
	matchErr, ok := errors.AsType[*model.Error](err)
	if !ok {
		return
	}

	// Point at "target_type" if the type itself is unsupported, and otherwise at the expression.
	f, _ := r.lookUpKey("targets")
	if !slices.Contains(match.TargetTypes, r.job.TargetType) {
		f, _ = r.lookUpKey("target_type")
	}
	r.reportError(f, matchErr.Hint, "%s", matchErr.Message)
}
