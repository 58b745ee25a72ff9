package crontab

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// HostCronSetup describes the parts of a machine's cron setup that are outside its crontabs.
type HostCronSetup struct {
	Cron      string   // the installed cron implementation: Debian or Cronie
	Variables []string // names of the variables in /etc/environment and /etc/default/locale
	Umask     string   // the umask that PAM sets, as four digits; "" if it sets none
	// LimitedUsers holds the first column ("domain") of /etc/security/limits.conf, which says whom each limit applies
	// to: a user, an @group, a range of IDs, or * for all users except root.
	LimitedUsers []string
}

// mayHaveResourceLimits reports whether an entry in /etc/security/limits.conf may apply to the given user.
func (h *HostCronSetup) mayHaveResourceLimits(user string) bool {
	return slices.ContainsFunc(h.LimitedUsers, func(domain string) bool {
		if domain == user {
			return true
		}
		if user == "" { // the crontab names no user
			return false
		}
		if user == "root" {
			return domain == ":0" || strings.HasPrefix(domain, "0:") // the ranges that include user ID 0
		}
		// The wildcard (*), a group (@ or %) or a range of IDs (:) may include any other user.
		// A domain is never empty.
		return strings.ContainsAny(domain[:1], "*@%") || strings.Contains(domain, ":")
	})
}

// lostPAMSettingsNotes returns notes about settings that the converted jobs lose. Cron gives its jobs environment
// variables, a umask and resource limits through PAM, the system's login framework, but Saltpeter doesn't.
func lostPAMSettingsNotes(entries []cronEntry) (notes []Note) {
	lostVariables := map[string]bool{}
	limitedUsers := map[string]bool{}
	lostUmasks := map[string]bool{}
	for i := range entries {
		e := &entries[i]
		host := e.source.Host
		if host == nil {
			continue
		}
		for _, name := range host.Variables {
			if _, isSet := lookUpVariable(e.env, name); !isSet {
				lostVariables[name] = true
			}
		}
		if host.Umask != "" && host.Umask != "0022" {
			lostUmasks[host.Umask] = true
		}
		if host.mayHaveResourceLimits(e.user) {
			limitedUsers[e.user] = true
		}
	}

	if len(lostVariables) > 0 {
		notes = append(notes, Note{
			Text: "cron also gave its jobs the variables in /etc/environment and /etc/default/locale" +
				formatNamesInParens(lostVariables) + ": add the ones a job needs to its env",
		})
	}
	if len(lostUmasks) > 0 {
		notes = append(notes, Note{
			Text: "cron applied PAM's umask" + formatNamesInParens(lostUmasks) +
				", but jobs get the minion's, usually 0022: to keep it, start each command with umask",
		})
	}
	if len(limitedUsers) > 0 {
		exampleUser := slices.Sorted(maps.Keys(limitedUsers))[0]
		notes = append(notes, Note{
			Text: fmt.Sprintf(
				"cron applied the limits in /etc/security/limits.conf%s, and sp_wrapper doesn't: to keep them, "+
					"leave out user, and write command: runuser -u %s -- sh -c '…'",
				formatNamesInParens(limitedUsers), exampleUser),
		})
	}
	return notes
}

// formatNamesInParens returns the sorted names in parentheses, with a leading space.
func formatNamesInParens(names map[string]bool) string {
	return " (" + strings.Join(slices.Sorted(maps.Keys(names)), ", ") + ")"
}
