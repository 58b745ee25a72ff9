package config

import (
	"fmt"
	"regexp"
	"strings"
)

// Salt interprets a job's targets according to its "target_type". The default type, glob, matches minion IDs (the names
// of machines) against a pattern such as "web*". An expression of another type is still a valid glob, but matches
// nothing. This file recognizes such mistakes, and suggests the type that the user probably meant.

// warnSuspiciousTargets warns about the first target expression that probably matches no machine. Otherwise the job
// could silently run nowhere, night after night.
func (r jobReader) warnSuspiciousTargets(f yamlField) {
	for i, text := range r.job.Targets {
		// Point the warning at the list item if there is one, and otherwise at the whole field.
		item := f
		if f.val.kind == kindList && len(f.val.list) == len(r.job.Targets) {
			item = f.listItem(i, f.val.list[i])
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
	switch targetType {
	case "list":
		if hasWildcards(text) {
			return "a list takes names, not patterns: no machine has this name",
				fmt.Sprintf("write target_type: compound and targets: '%s'", strings.ReplaceAll(text, ",", " or "))
		}
		return diagnoseGlobTarget(text) // a name in a list can have the same mistakes as a glob
	case "compound":
		if strings.Contains(text, ",") && !strings.Contains(text, "@") && !hasWildcards(text) {
			return "no machine's id looks like this", fmt.Sprintf("write targets: 'L@%s', or target_type: list", text)
		}
	case "grain", "grain_pcre", "pillar", "pillar_pcre":
		if !strings.Contains(text, ":") {
			return "has no colon", "write NAME:VALUE, such as 'os:Debian'"
		}
	case "glob":
		return diagnoseGlobTarget(text)
	}
	return "", ""
}

// allMachinesWords holds words that users write to mean all machines, but that Salt takes for the name of one machine.
var allMachinesWords = map[string]bool{"all": true, "any": true, "everybody": true, "everything": true, ".*": true}

// These patterns recognize the different kinds of Salt target expressions.
var (
	// simpleGlobPattern matches a machine name with optional * and ? wildcards, such as "web*.example.com".
	simpleGlobPattern   = regexp.MustCompile(`^[\w.*?-]+$`)
	charClassPattern    = regexp.MustCompile(`\[[^\]]*\]`)                                   // [1-5] in web[1-5]
	compoundExprPattern = regexp.MustCompile(`(?:^|[\s(])(?:[GEPILJSRN]@|(?:and|or|not)\s)`) // G@os:Debian and web*
	cidrPattern         = regexp.MustCompile(`^[0-9a-fA-F.:]+/\d+$`)                         // 10.0.0.0/8
	regexpSyntaxPattern = regexp.MustCompile(`\.\*|\.\+|\\|[\^$|()+]`)                       // ^web(1|2)
)

// diagnoseGlobTarget returns a message and a hint if text looks like neither a machine's name nor a glob pattern for
// such names. Otherwise it returns empty strings.
func diagnoseGlobTarget(text string) (message, hint string) {
	if allMachinesWords[strings.ToLower(text)] {
		return fmt.Sprintf("means a machine named %s", text), "write targets: '*' for all machines"
	}
	if simpleGlobPattern.MatchString(text) {
		return "", ""
	}

	// Guess what the user meant from the special characters. Ignore those inside [...], where a glob allows them.
	message = "no machine's id looks like this"
	withoutClasses := charClassPattern.ReplaceAllString(text, "")
	switch {
	case compoundExprPattern.MatchString(text):
		return message, "write target_type: compound"
	case cidrPattern.MatchString(text):
		return message, "write target_type: ipcidr"
	case strings.Contains(withoutClasses, ",") && hasWildcards(text):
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
