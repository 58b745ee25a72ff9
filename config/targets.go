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

func (r jobReader) targets() {
	j := r.job
	j.TargetType = r.targetType()
	j.NumberOfTargets = r.number("number_of_targets", 0, 0, maxMachines)
	r.batch()
	f, ok := r.get("targets")
	if !ok {
		r.missing("targets", "write targets: '*' for all machines")
		return
	}
	if f.val.kind == kindList {
		j.Targets = r.texts("targets", false)
		r.listOf(f)
		return
	}
	if text := strings.TrimSpace(r.text("targets", "")); text != "" {
		j.Targets = []string{text}
	}
	if j.TargetType == "list" {
		j.Targets = split(strings.Join(j.Targets, ","))
	}
	if len(j.Targets) == 0 && f.val.kind == kindText {
		r.fail(f, "write targets: '*' for all machines", "is empty")
	}
	r.doubtful(f)
}

// matchable refuses targets that the launcher in the settings can never match. What Salt can, only Salt knows.
func (r jobReader) matchable(s *settings) {
	if s.Launcher != saltpeter.LauncherLocal {
		return
	}
	_, err := match.Machines(nil, r.job.TargetType, r.job.Targets)
	e, ok := errors.AsType[*saltpeter.Error](err)
	if !ok {
		return
	}
	f, _ := r.get("targets")
	if !slices.Contains(match.Types, r.job.TargetType) {
		f, _ = r.get("target_type")
	}
	r.fail(f, e.Hint, "%s", e.Message)
}

// targetType reads target_type. pillar_exact is pillar without * and ?: where there are none, the two mean the same.
func (r jobReader) targetType() string {
	f, ok := r.get("target_type")
	expr, _ := r.get("targets")
	switch {
	case ok && f.val.text == "pillar_exact" && expr.val != nil && !strings.ContainsAny(expr.val.text, "*?["):
		return "pillar"
	case !ok && expr.val != nil && len(expr.val.list) > 1 && !slices.ContainsFunc(expr.val.list, func(v *value) bool { return !plainID.MatchString(v.text) }):
		return "list" // nothing else can be meant
	}
	return r.choice("target_type", targetTypes...)
}

// plainID is what ids of minions look like.
var plainID = regexp.MustCompile(`^[\p{L}\p{N}_.-]+$`)

// listOf says what a YAML list of targets is under each target type.
func (r jobReader) listOf(f field) {
	switch {
	case len(f.val.list) == 0:
		r.fail(f, "write targets: '*' with target_type: glob for all machines", "is an empty list")
	case r.job.TargetType == "list":
		r.doubtful(f)
	case len(r.job.Targets) < 2:
		r.doubtful(f)
	case r.job.TargetType == "compound":
		r.job.Targets = []string{strings.Join(r.job.Targets, " ")}
	case r.job.TargetType == "glob":
		r.fail(f, fmt.Sprintf("write target_type: compound and targets: '%s'", strings.Join(r.job.Targets, " or ")), "is a list with patterns, which target_type: glob does not accept")
	default:
		r.fail(f, "write target_type: list, or one expression", "is a list, which target_type: %s does not accept", r.job.TargetType)
	}
}

// everybody are words for all machines that are names to Salt.
var everybody = map[string]bool{"all": true, "any": true, "everybody": true, "everything": true, ".*": true}

var (
	plainGlob    = regexp.MustCompile(`^[\w.*?-]+$`)
	classForm    = regexp.MustCompile(`\[[^\]]*\]`)
	compoundForm = regexp.MustCompile(`(?:^|[\s(])(?:[GEPILJSRN]@|(?:and|or|not)\s)`)
	networkForm  = regexp.MustCompile(`^[0-9a-fA-F.:]+/\d+$`)
	patternForm  = regexp.MustCompile(`\.\*|\.\+|\\|[\^$|()+]`)
)

// doubtful warns of an expression that no machine's id looks like: it would match nobody, every night, and nobody would hear of it.
func (r jobReader) doubtful(f field) {
	for i, text := range r.job.Targets {
		at := f
		if f.val.kind == kindList && len(f.val.list) == len(r.job.Targets) {
			at = field{fmt.Sprintf("targets[%d]", i), f.key, f.val.list[i]}
		}
		if message, hint := doubt(r.job.TargetType, text); message != "" {
			r.warn(at, hint, "%s", message)
			return
		}
	}
}

// doubt says why an expression of a target type can't match what is probably meant, and what to write.
func doubt(kind, text string) (message, hint string) {
	patterns := strings.ContainsAny(text, "*?[")
	switch kind {
	case "list":
		if patterns {
			return "a list takes names, not patterns: no machine has this name", fmt.Sprintf("write target_type: compound and targets: '%s'", strings.ReplaceAll(text, ",", " or "))
		}
		return doubtID(text)
	case "compound":
		if strings.Contains(text, ",") && !strings.Contains(text, "@") && !patterns {
			return "no machine's id looks like this", fmt.Sprintf("write targets: 'L@%s', or target_type: list", text)
		}
	case "grain", "grain_pcre", "pillar", "pillar_pcre":
		if !strings.Contains(text, ":") {
			return "has no colon", "write NAME:VALUE, such as 'os:Debian'"
		}
	case "glob":
		return doubtID(text)
	}
	return "", ""
}

// doubtID says why a text can't be the id of a machine, or a glob of such.
func doubtID(text string) (message, hint string) {
	if everybody[strings.ToLower(text)] {
		return fmt.Sprintf("means a machine named %s", text), "write targets: '*' for all machines"
	}
	if plainGlob.MatchString(text) {
		return "", ""
	}
	message = "no machine's id looks like this"
	bare := classForm.ReplaceAllString(text, "")
	switch {
	case compoundForm.MatchString(text):
		return message, "write target_type: compound"
	case networkForm.MatchString(text):
		return message, "write target_type: ipcidr"
	case strings.Contains(bare, ",") && strings.ContainsAny(text, "*?["):
		return message, fmt.Sprintf("write target_type: compound and targets: '%s'", strings.Join(split(text), " or "))
	case strings.Contains(bare, ",") && !strings.ContainsAny(bare, "{}"):
		return message, "write target_type: list"
	case patternForm.MatchString(text):
		return message, "write target_type: pcre for a regular expression"
	case strings.ContainsAny(bare, "{}"):
		return message, "write target_type: compound, with ' or ' between patterns"
	case strings.Contains(bare, ":"):
		return message, "write target_type: grain, or pillar"
	case strings.ContainsAny(bare, " \t"):
		return message, "put commas between the machines, and write target_type: list"
	case strings.ContainsAny(bare, "/"):
		return message, "a machine's id can't contain /"
	}
	return "", ""
}
