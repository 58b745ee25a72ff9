package config

import (
	"maps"
	"slices"
	"sync"

	"github.com/syscollective/saltpeter"
)

// settingKeys returns the valid keys of saltpeter_config. It finds them by reading an empty section and recording which
// keys are looked up.
var settingKeys = sync.OnceValue(func() map[string]bool {
	r := settingsReader{
		newMapReader(new(problemReport), &yamlValue{yamlScalar: yamlScalar{kind: kindMap}}, configKey),
		&settingsWithJobDefaults{Settings: saltpeter.DefaultSettings()},
	}
	r.readAll()
	return r.used
})

var jobKeySet = sync.OnceValue(func() map[string]bool { return setOf(jobKeys) })

// allKnownKeys returns every predefined key that a configuration file can contain. User-chosen names are not included.
var allKnownKeys = sync.OnceValue(func() map[string]bool {
	all := setOf(slices.Concat(jobKeys, maintenanceKeys, saltAPIKeys, oidcKeys, retryKeys, channelKeys, sectionKeys))
	maps.Copy(all, settingKeys())
	return all
})

// nodeSettingsFileKeys returns the valid keys of the node settings file.
func nodeSettingsFileKeys() map[string]bool {
	known := make(map[string]bool)
	for _, o := range nodeOptions() {
		known[fileKeyForFlag(o.flag)] = true
	}
	return known
}

func setOf(items []string) map[string]bool {
	set := make(map[string]bool, len(items))
	for _, item := range items {
		set[item] = true
	}
	return set
}
