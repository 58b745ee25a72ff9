package config

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
)

// settingKeys returns the valid keys of the saltpeter_config section.
var settingKeys = sync.OnceValue(func() map[string]bool {
	// Read an empty section, and see which keys the reader looks up.
	emptySection := &yamlValue{kind: kindMap}
	r := settingsReader{
		newMapReader(new(diagnosticReport), emptySection, configKey),
		&settingsWithJobDefaults{Settings: model.DefaultSettings()},
	}
	r.readAll()
	return sets.Of(r.used)
})

var jobKeySet = sync.OnceValue(func() map[string]bool { return sets.Of(jobKeys) })

// IsJobKey reports whether jobs have a key of this name.
func IsJobKey(name string) bool { return jobKeySet()[name] }

// IsSettingKey reports whether saltpeter_config has a key of this name.
func IsSettingKey(name string) bool { return settingKeys()[name] }

// allKnownKeys returns every predefined key that a configuration file can contain. User-chosen names are not included.
var allKnownKeys = sync.OnceValue(func() map[string]bool {
	all := sets.Of(slices.Concat(jobKeys, maintenanceKeys, saltAPIKeys, oidcKeys, retryKeys, channelKeys, sectionKeys))
	maps.Copy(all, settingKeys())
	return all
})

// nodeSettingsFileKeys returns the valid keys of the node settings file.
func nodeSettingsFileKeys() map[string]bool {
	known := make(map[string]bool)
	for _, o := range new(Node).options() {
		known[fileKeyForFlag(o.flag)] = true
	}
	return known
}

// canonicalKey returns the canonical spelling of a key, such as target_type for Target-Type.
func canonicalKey(name string) string {
	name = strings.ToLower(strings.Trim(replaceLookalikeChars(name), " \t'\""))
	return strings.Map(func(c rune) rune {
		if c == '-' || unicode.IsSpace(c) {
			return '_'
		}
		return c
	}, name)
}

// normalizeKeySpelling corrects variant spellings of known keys, such as Target-Type to target_type, and warns about
// each. It returns the corrected mapping, and doesn't modify m.
func (r *diagnosticReport) normalizeKeySpelling(m *yamlValue, path string, known map[string]bool) *yamlValue {
	out := m
	for i, f := range m.fields {
		if known[f.name] {
			continue
		}
		name := canonicalKey(f.name)
		if !known[name] {
			continue
		}
		if _, exists := out.field(name); exists {
			continue // the mapping has both spellings; the variant is later reported as an unknown key
		}

		if out == m { // copy the mapping before the first change
			copied := *m
			copied.fields = slices.Clone(m.fields)
			out = &copied
		}
		r.warnf(f.key.pos(), joinPath(path, name), "write "+name, "%s is read as %s", replaceUnprintable(f.name), name)
		out.fields[i].name = name
	}
	return out
}
