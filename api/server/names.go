package server

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/summary"
)

// namesOf reads the names that a maintenance is about: one, or several with commas or blanks between. A job or group may have such a name itself.
func namesOf(v summary.View, scope saltpeter.Scope, text string) ([]string, error) {
	if scope == saltpeter.ScopeAll || scope != saltpeter.ScopeMachine && knows(v, scope, text) {
		return []string{text}, nil
	}
	if err := checkText("name", text, maxBody); err != nil {
		return nil, err
	}
	if err := notSalts(scope, text); err != nil {
		return nil, err
	}
	split := func(r rune) bool { return r == ',' }
	if scope == saltpeter.ScopeMachine {
		split = func(r rune) bool { return strings.ContainsRune(",; \t\n", r) }
	}
	var names []string
	for _, name := range strings.FieldsFunc(text, split) {
		if name = strings.TrimSpace(name); name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil, saltpeter.Errorf(saltpeter.CodeInvalid, "%q contains no names", text)
	}
	if len(names) > maxMachines {
		return nil, fieldError("name", "has too many names", "at most 10000 at a time; a pattern like web-* covers many")
	}
	for _, name := range names {
		if err := checkText("name", name, maxMachine); err != nil {
			return nil, err
		}
	}
	return names, nil
}

// notSalts refuses what Salt or a shell would read as more than names: by the letter it would cover nothing.
func notSalts(scope saltpeter.Scope, text string) error {
	if scope != saltpeter.ScopeMachine {
		return nil
	}
	wrong := ""
	switch at := strings.IndexByte(text, '@'); {
	case strings.ContainsAny(text, "{}()|^$\\"):
		wrong = "has characters that are not allowed in a pattern"
	case at == 1 && strings.ContainsRune("GPEIJSRNL", rune(text[0])):
		wrong = "is a Salt target expression"
	}
	if wrong == "" {
		return nil
	}
	return saltpeter.Errorf(saltpeter.CodeInvalid, "%q %s", text, wrong).
		WithHint("name machines by minion id, separated by commas, or by patterns such as web-* and db[1-3]")
}

// knows reports whether there is a job or a group with exactly that name.
func knows(v summary.View, scope saltpeter.Scope, name string) bool {
	if scope == saltpeter.ScopeJob {
		_, ok := v.Job(name)
		return ok
	}
	return slices.Contains(groupsOf(v), name)
}

// groupsOf lists the groups of jobs, each once.
func groupsOf(v summary.View) []string {
	seen, groups := map[string]bool{"": true}, []string{}
	v.Jobs("", func(j saltpeter.JobStatus) bool {
		if !seen[j.Job.Group] {
			seen[j.Job.Group] = true
			groups = append(groups, j.Job.Group)
		}
		return true
	})
	return groups
}
