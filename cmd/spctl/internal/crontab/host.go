package crontab

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// HostCronSetup describes the parts of a machine's cron setup that are outside its crontabs.
type HostCronSetup struct {
	Cron      string   // Debian or Cronie
	Variables []string // names of the variables in /etc/environment and /etc/default/locale
	// LimitedUsers lists the domains in /etc/security/limits.conf: users, @groups, or * for all users except root.
	LimitedUsers []string
}

// mayHaveResourceLimits reports whether an entry in /etc/security/limits.conf may apply to the given user.
func (h *HostCronSetup) mayHaveResourceLimits(user string) bool {
	return slices.ContainsFunc(h.LimitedUsers, func(domain string) bool {
		if domain == user {
			return true
		}
		if user == "root" || user == "" {
			return false
		}
		// The wildcard (*), a group (@ or %) or a range of IDs (:) may include any other user.
		return strings.ContainsAny(domain[:1], "*@%:")
	})
}

// lostPAMSettingsNotes returns notes about the environment variables and resource limits that cron applied through PAM.
// The converted jobs don't get them.
func lostPAMSettingsNotes(entries []cronEntry) (notes []Note) {
	variables := map[string]bool{}
	users := map[string]bool{}
	for i := range entries {
		e := &entries[i]
		host := e.source.Host
		if host == nil {
			continue
		}
		for _, name := range host.Variables {
			if !slices.ContainsFunc(e.env, func(v Variable) bool { return v.Name == name }) {
				variables[name] = true
			}
		}
		if host.mayHaveResourceLimits(e.user) {
			users[e.user] = true
		}
	}
	if len(variables) > 0 {
		notes = append(notes, Note{
			Text: "cron also gave its jobs the variables in /etc/environment and /etc/default/locale" +
				formatNamesInParens(variables) + ": add the ones a job needs to its env",
		})
	}
	if len(users) > 0 {
		exampleUser := slices.Sorted(maps.Keys(users))[0]
		notes = append(notes, Note{
			Text: fmt.Sprintf(
				"cron applied the limits in /etc/security/limits.conf%s, and sp_wrapper doesn't: to keep them, "+
					"leave out user, and write command: runuser -u %s -- sh -c '…'",
				formatNamesInParens(users), exampleUser),
		})
	}
	return notes
}

// formatNamesInParens returns the sorted names in parentheses, with a leading space.
func formatNamesInParens(names map[string]bool) string {
	return " (" + strings.Join(slices.Sorted(maps.Keys(names)), ", ") + ")"
}
