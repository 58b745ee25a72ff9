package crontab

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Host is what a machine's cron adds to its crontabs.
type Host struct {
	Cron      string   // Debian or Cronie
	Variables []string // names of those in /etc/environment and /etc/default/locale
	Limited   []string // whom /etc/security/limits.conf names: users, @groups, * for all but root
}

// limits reports whether limits may apply to a user.
func (h *Host) limits(user string) bool {
	return slices.ContainsFunc(h.Limited, func(who string) bool {
		return who == user || user != "root" && user != "" && strings.ContainsAny(who[:1], "*@%:")
	})
}

// lost names what jobs had from PAM under cron.
func lost(entries []entry) (notes []Note) {
	variables, users := map[string]bool{}, map[string]bool{}
	for i := range entries {
		e := &entries[i]
		h := e.source.Host
		if h == nil {
			continue
		}
		for _, name := range h.Variables {
			if !slices.ContainsFunc(e.env, func(v Variable) bool { return v.Name == name }) {
				variables[name] = true
			}
		}
		if h.limits(e.user) {
			users[e.user] = true
		}
	}
	if len(variables) > 0 {
		notes = append(notes, Note{Text: "cron also gave its jobs the variables in /etc/environment and /etc/default/locale" + listed(variables) + ": add those that a job needs to its env"})
	}
	if len(users) > 0 {
		notes = append(notes, Note{Text: fmt.Sprintf("cron applied the limits in /etc/security/limits.conf%s, and sp_wrapper doesn't: to keep them, leave out user, and write command: runuser -u %s -- sh -c '…'",
			listed(users), slices.Sorted(maps.Keys(users))[0])})
	}
	return notes
}

func listed(names map[string]bool) string {
	return " (" + strings.Join(slices.Sorted(maps.Keys(names)), ", ") + ")"
}
