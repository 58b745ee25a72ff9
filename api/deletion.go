package api

import (
	"strings"

	"github.com/syscollective/saltpeter/internal/text/units"
)

// Deletion estimates how many past runs, and how much of their output, would be deleted to meet the limits on stored
// history.
type Deletion struct {
	Runs        int   `json:"runs"`
	OutputBytes int64 `json:"output"`
}

// String returns a text such as "about 12 runs and 30 MiB of output".
func (d Deletion) String() string {
	var parts []string
	if d.Runs > 0 {
		parts = append(parts, units.FormatCount(d.Runs, "run"))
	}
	if d.OutputBytes > 0 {
		parts = append(parts, units.FormatRoundedSize(d.OutputBytes)+" of output")
	}
	if len(parts) == 0 {
		return "nothing"
	}
	return "about " + strings.Join(parts, " and ")
}
