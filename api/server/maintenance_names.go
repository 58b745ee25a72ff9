package server

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// parseMaintenanceNames splits text into the job, group or machine names that a maintenance window applies to. Commas
// separate the names. Machine names may also be separated by semicolons and whitespace.
func parseMaintenanceNames(view summary.View, scope model.Scope, text string) ([]string, error) {
	if scope == model.ScopeAll {
		return []string{text}, nil // a window for all jobs has no list of names
	}
	// The name of an existing job or group is not split, even if it contains a comma.
	if scope != model.ScopeMachine && jobOrGroupExists(view, scope, text) {
		return []string{text}, nil
	}

	// The whole list may be as long as the request body. Each name's length is checked below.
	if err := checkTextField("name", text, maxBodySize); err != nil {
		return nil, err
	}
	if err := rejectSaltTargetSyntax(scope, text); err != nil {
		return nil, err
	}

	isSeparator := func(r rune) bool { return r == ',' }
	if scope == model.ScopeMachine {
		isSeparator = func(r rune) bool { return strings.ContainsRune(",; \t\n", r) }
	}
	var names []string
	for _, name := range strings.FieldsFunc(text, isSeparator) {
		name = strings.TrimSpace(name)
		if name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}

	if len(names) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "%q contains no names", text)
	}
	if len(names) > maxMachines {
		return nil, invalidFieldError("name", "has too many names",
			"at most 10000 at a time; a pattern like web-* covers many")
	}
	for _, name := range names {
		if err := checkTextField("name", name, maxNameLen); err != nil {
			return nil, err
		}
	}
	return names, nil
}

// rejectSaltTargetSyntax returns an error if a maintenance window names its machines with a Salt target expression or
// shell syntax. Such text would be taken literally and match no machine.
func rejectSaltTargetSyntax(scope model.Scope, text string) error {
	if scope != model.ScopeMachine {
		return nil
	}

	// A Salt expression starts with a letter for the kind of match and an @, as in G@os:Debian.
	hasSaltPrefix := strings.IndexByte(text, '@') == 1 && strings.ContainsRune("GPEIJSRNL", rune(text[0]))
	var problem string
	switch {
	case strings.ContainsAny(text, "{}()|^$\\"):
		problem = "has characters that are not allowed in a pattern"
	case hasSaltPrefix:
		problem = "is a Salt target expression"
	default:
		return nil
	}
	return model.Errorf(model.CodeInvalid, "%q %s", text, problem).
		WithHint("name machines by minion id, separated by commas, or by patterns such as web-* and db[1-3]")
}

// jobOrGroupExists reports whether a job or a group, depending on scope, has exactly the given name.
func jobOrGroupExists(view summary.View, scope model.Scope, name string) bool {
	if scope == model.ScopeJob {
		_, ok := view.Job(name)
		return ok
	}
	return slices.Contains(jobGroups(view), name)
}

// jobGroups returns the names of all job groups, without duplicates.
func jobGroups(view summary.View) []string {
	seen := map[string]bool{"": true} // skip jobs without a group
	groups := []string{}
	view.Jobs("", func(job model.JobStatus) bool {
		if !seen[job.Job.Group] {
			seen[job.Job.Group] = true
			groups = append(groups, job.Job.Group)
		}
		return true
	})
	return groups
}
