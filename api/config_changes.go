package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// ConfigChanges lists how a set of configuration files differs from the active configuration.
type ConfigChanges struct {
	// Added, Changed and Removed list job names.
	Added       []string `json:"added"`
	Changed     []string `json:"changed"`
	Removed     []string `json:"removed"`
	Settings    bool     `json:"settings"`    // true if saltpeter_config differs
	Maintenance bool     `json:"maintenance"` // true if saltpeter_maintenance differs
	// SettingChanges names the settings and channels that differ. It is set only in previews and pushes.
	SettingChanges []model.SettingChange `json:"setting_changes,omitempty"`
	// LeftOut is the number of jobs omitted from the lists to keep the response small.
	LeftOut int `json:"left_out,omitempty"`
	// Deletes is set if the files lower the limits on stored history. It estimates how much history will be deleted.
	// The deletion happens after the time set by history_delay.
	Deletes Deletion `json:"deletes,omitzero"`
}

// Empty reports whether the files are equivalent to the active configuration, so that nothing would change.
func (c *ConfigChanges) Empty() bool {
	return len(c.Added)+len(c.Changed)+len(c.Removed) == 0 && !c.Settings && !c.Maintenance
}

// maxJobsNamed limits how many job names [ConfigChanges.String] lists for each kind of change.
const maxJobsNamed = 5

// String returns a summary for users, such as "add a, b; change c, saltpeter_config; remove d".
func (c *ConfigChanges) String() string {
	changed := truncateJobList(c.Changed)
	if c.Settings {
		changed = append(changed, "saltpeter_config")
	}
	if c.Maintenance {
		changed = append(changed, "saltpeter_maintenance")
	}

	var parts []string
	addPart := func(verb string, names []string) {
		if len(names) > 0 {
			parts = append(parts, verb+" "+strings.Join(names, ", "))
		}
	}
	addPart("add", truncateJobList(c.Added))
	addPart("change", changed)
	addPart("remove", truncateJobList(c.Removed))
	if c.LeftOut > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", c.LeftOut))
	}

	if len(parts) == 0 {
		return "change nothing"
	}
	return strings.Join(parts, "; ")
}

// truncateJobList returns a copy of the first maxJobsNamed names. An entry such as "3 more" replaces the rest.
func truncateJobList(names []string) []string {
	if len(names) <= maxJobsNamed {
		return slices.Clone(names)
	}
	shown := slices.Clone(names[:maxJobsNamed])
	return append(shown, fmt.Sprintf("%d more", len(names)-maxJobsNamed))
}
