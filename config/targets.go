package config

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/match"
)

func (r jobReader) readTargets() {
	j := r.job
	j.TargetType = r.readTargetType()
	j.NumberOfTargets = r.readInt("number_of_targets", 0, 0, maxMachines)
	r.readBatchSize()
	f, ok := r.lookUpKey("targets")
	if !ok {
		r.reportMissingKey("targets", "write targets: '*' for all machines")
		return
	}
	if f.val.kind == kindList {
		j.Targets = r.readStrings("targets", false)
		r.checkTargetList(f)
		return
	}
	if text := strings.TrimSpace(r.readString("targets", "")); text != "" {
		j.Targets = []string{text}
	}
	if j.TargetType == "list" {
		j.Targets = splitCommaList(strings.Join(j.Targets, ","))
	}
	if len(j.Targets) == 0 && f.val.kind == kindString {
		r.reportError(f, "write targets: '*' for all machines", "is empty")
	}
	r.warnSuspiciousTargets(f)
}

// checkLocalLauncherTargets rejects target expressions that the local launcher can't evaluate. The local launcher
// simulates machines on this host. Targets for the Salt launcher aren't checked, because only Salt knows what it
// supports.
func (r jobReader) checkLocalLauncherTargets(s *settingsWithJobDefaults) {
	if s.Launcher != saltpeter.LauncherLocal {
		return
	}
	_, err := match.Machines(nil, r.job.TargetType, r.job.Targets)
	matchErr, ok := errors.AsType[*saltpeter.Error](err)
	if !ok {
		return
	}
	f, _ := r.lookUpKey("targets")
	if !slices.Contains(match.TargetTypes, r.job.TargetType) {
		f, _ = r.lookUpKey("target_type")
	}
	r.reportError(f, matchErr.Hint, "%s", matchErr.Message)
}

// readTargetType reads "target_type". It treats "pillar_exact" as "pillar" if the target expression has no wildcards,
// because the two are then equivalent.
func (r jobReader) readTargetType() string {
	f, ok := r.lookUpKey("target_type")
	targets, _ := r.lookUpKey("targets")
	isNotID := func(v *yamlValue) bool { return !minionIDPattern.MatchString(v.text) }
	switch {
	case ok && f.val.text == "pillar_exact" && targets.val != nil && !strings.ContainsAny(targets.val.text, "*?["):
		return "pillar"
	case !ok && targets.val != nil && len(targets.val.list) > 1 && !slices.ContainsFunc(targets.val.list, isNotID):
		return "list" // several plain IDs can only be a list
	}
	return r.readChoice("target_type", targetTypes...)
}

// minionIDPattern matches a typical minion ID.
var minionIDPattern = regexp.MustCompile(`^[\p{L}\p{N}_.-]+$`)

// checkTargetList validates targets that are written as a YAML list against the job's target type. For the type
// "compound", it joins the items into one expression.
func (r jobReader) checkTargetList(f yamlField) {
	switch {
	case len(f.val.list) == 0:
		r.reportError(f, "write targets: '*' with target_type: glob for all machines", "is an empty list")
	case r.job.TargetType == "list":
		r.warnSuspiciousTargets(f)
	case len(r.job.Targets) < 2:
		r.warnSuspiciousTargets(f)
	case r.job.TargetType == "compound":
		r.job.Targets = []string{strings.Join(r.job.Targets, " ")}
	case r.job.TargetType == "glob":
		r.reportError(f,
			fmt.Sprintf("write target_type: compound and targets: '%s'", strings.Join(r.job.Targets, " or ")),
			"is a list with patterns, which target_type: glob does not accept")
	default:
		r.reportError(f, "write target_type: list, or one expression",
			"is a list, which target_type: %s does not accept",
			r.job.TargetType)
	}
}

// allMachinesWords holds words that users write to mean all machines, but that Salt treats as a minion ID.
var allMachinesWords = map[string]bool{"all": true, "any": true, "everybody": true, "everything": true, ".*": true}

var (
	simpleGlobPattern   = regexp.MustCompile(`^[\w.*?-]+$`)
	charClassPattern    = regexp.MustCompile(`\[[^\]]*\]`)
	compoundExprPattern = regexp.MustCompile(`(?:^|[\s(])(?:[GEPILJSRN]@|(?:and|or|not)\s)`)
	cidrPattern         = regexp.MustCompile(`^[0-9a-fA-F.:]+/\d+$`)
	regexpSyntaxPattern = regexp.MustCompile(`\.\*|\.\+|\\|[\^$|()+]`)
)

// warnSuspiciousTargets warns about the first target expression that probably matches no machine. Otherwise the job
// could silently run nowhere, night after night.
func (r jobReader) warnSuspiciousTargets(f yamlField) {
	for i, text := range r.job.Targets {
		item := f
		if f.val.kind == kindList && len(f.val.list) == len(r.job.Targets) {
			item = yamlField{fmt.Sprintf("targets[%d]", i), f.key, f.val.list[i]}
		}
		if message, hint := diagnoseTarget(r.job.TargetType, text); message != "" {
			r.warn(item, hint, "%s", message)
			return
		}
	}
}

// diagnoseTarget returns a message and a hint if an expression of the given target type probably does not match what
// the user intended. Otherwise it returns empty strings.
func diagnoseTarget(targetType, text string) (message, hint string) {
	hasWildcards := strings.ContainsAny(text, "*?[")
	switch targetType {
	case "list":
		if hasWildcards {
			return "a list takes names, not patterns: no machine has this name",
				fmt.Sprintf("write target_type: compound and targets: '%s'", strings.ReplaceAll(text, ",", " or "))
		}
		return diagnoseMinionID(text)
	case "compound":
		if strings.Contains(text, ",") && !strings.Contains(text, "@") && !hasWildcards {
			return "no machine's id looks like this", fmt.Sprintf("write targets: 'L@%s', or target_type: list", text)
		}
	case "grain", "grain_pcre", "pillar", "pillar_pcre":
		if !strings.Contains(text, ":") {
			return "has no colon", "write NAME:VALUE, such as 'os:Debian'"
		}
	case "glob":
		return diagnoseMinionID(text)
	}
	return "", ""
}

// diagnoseMinionID returns a message and a hint if text does not look like a minion ID or a glob of minion IDs.
// Otherwise it returns empty strings.
func diagnoseMinionID(text string) (message, hint string) {
	if allMachinesWords[strings.ToLower(text)] {
		return fmt.Sprintf("means a machine named %s", text), "write targets: '*' for all machines"
	}
	if simpleGlobPattern.MatchString(text) {
		return "", ""
	}
	message = "no machine's id looks like this"
	withoutClasses := charClassPattern.ReplaceAllString(text, "")
	switch {
	case compoundExprPattern.MatchString(text):
		return message, "write target_type: compound"
	case cidrPattern.MatchString(text):
		return message, "write target_type: ipcidr"
	case strings.Contains(withoutClasses, ",") && strings.ContainsAny(text, "*?["):
		return message, fmt.Sprintf("write target_type: compound and targets: '%s'",
			strings.Join(splitCommaList(text), " or "))
	case strings.Contains(withoutClasses, ",") && !strings.ContainsAny(withoutClasses, "{}"):
		return message, "write target_type: list"
	case regexpSyntaxPattern.MatchString(text):
		return message, "write target_type: pcre for a regular expression"
	case strings.ContainsAny(withoutClasses, "{}"):
		return message, "write target_type: compound, with ' or ' between patterns"
	case strings.Contains(withoutClasses, ":"):
		return message, "write target_type: grain, or pillar"
	case strings.ContainsAny(withoutClasses, " \t"):
		return message, "put commas between the machines, and write target_type: list"
	case strings.ContainsAny(withoutClasses, "/"):
		return message, "a machine's id can't contain /"
	}
	return "", ""
}
