package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// Findings is a list of health check results.
type Findings []api.Check

// Add appends a finding. level is its severity, check is the name of the check, and hint suggests a fix. node is empty
// unless the finding is about a single node. format and args produce the finding's text.
func (f *Findings) Add(level, check, node, hint, format string, args ...any) {
	*f = append(*f, api.Check{Level: level, Check: check, Node: node, Hint: hint, Text: fmt.Sprintf(format, args...)})
}

// AddMachine appends a finding about the machine with the given ID. The other arguments are those of [Findings.Add].
func (f *Findings) AddMachine(level, check, id, hint, format string, args ...any) {
	f.Add(level, check, "", hint, format, args...)
	(*f)[len(*f)-1].Machine = id
}

// MasterAlertPrefix precedes a master's name in the name of its alert.
const MasterAlertPrefix = "Salt master "

// AddMasters appends a finding for each Salt master that has a problem.
func (f *Findings) AddMasters(masters []api.SaltMaster) {
	for i := range masters {
		m := &masters[i]
		if m.Problem == "" {
			continue
		}

		// It is a failure if none of the master's minions respond. Other problems are only warnings, because another
		// master may work.
		level := api.LevelWarn
		if m.Silent {
			level = api.LevelFail
		}
		f.Add(level, "salt", "", "see: spctl doctor", "%s", m.Problem)
		if m.Silent && f.hasAlert(model.AlertSalt) {
			f.raise(model.AlertSalt, "", "")
		} else {
			f.raise(model.AlertHealth, MasterAlertPrefix+m.Name, m.Problem)
		}
	}
}

// Health returns the findings and the overall verdict, which is healthy if no check failed. It sorts the findings in
// place, the most severe first.
func (f Findings) Health() api.Health {
	rank := map[string]int{api.LevelFail: 0, api.LevelWarn: 1, api.LevelOK: 2}
	slices.SortStableFunc(f, func(x, y api.Check) int { return cmp.Compare(rank[x.Level], rank[y.Level]) })
	anyFailed := len(f) > 0 && f[0].Level == api.LevelFail
	return api.Health{Checks: f, Healthy: !anyFailed}
}

// OneLine formats a multi-line error, such as the joined errors of several masters, as a single line.
func OneLine(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }
