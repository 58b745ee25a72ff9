package settingsview

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// valueTable holds the value of each setting and channel as JSON. Its keys have no Kind.
type valueTable map[model.SettingChange]string

func newValueTable(settings map[string]any, channels []model.Channel) valueTable {
	table := valueTable{}
	add := func(typ, name string, value any) {
		text, _ := json.Marshal(value) // settings are always stored as JSON
		table[model.SettingChange{Type: typ, Name: name}] = string(text)
	}
	for name, value := range settings {
		if value != nil { // an empty key sets nothing
			add("setting", name, value)
		}
	}
	for _, channel := range channels {
		add("channel", channel.Name, channel)
	}
	return table
}

// maskedValueTable returns only the values that a viewer may read.
func maskedValueTable(s *model.Settings) valueTable {
	var channels []model.Channel
	for _, c := range s.Channels {
		channels = append(channels, model.Channel{Name: c.Name, Kind: c.Kind, To: []string{Destination(&c)}})
	}
	return newValueTable(Masked(s), channels)
}

// Diff returns the settings and channels that differ: first the removed ones, then the changed and the added ones.
func Diff(before, after *model.Settings) []model.SettingChange {
	return diffTables(fullValueTable(before), fullValueTable(after))
}

// fullValueTable pairs each written setting with the value that it was read as. The same text can be read differently
// after an upgrade, for example if the older version ignored the key.
func fullValueTable(s *model.Settings) valueTable {
	var parsed map[string]json.RawMessage
	text, _ := json.Marshal(s) // settings are always stored as JSON
	_ = json.Unmarshal(text, &parsed)

	values := map[string]any{}
	for name, written := range writtenValues(s) {
		if written != nil {
			values[name] = []any{written, parsed[name]}
		}
	}
	return newValueTable(values, s.Channels)
}

// DiffMasked is like [Diff], but compares only what a viewer may read, so its results can't confirm a guessed secret.
// partlyCompared names the settings and channels that may differ in their other parts.
func DiffMasked(before, after *model.Settings) (changes []model.SettingChange, partlyCompared []string) {
	oldTable, newTable := maskedValueTable(before), maskedValueTable(after)
	for key, value := range oldTable {
		hasHiddenParts := key.Type == "channel" || strings.Contains(value, Mask)
		if hasHiddenParts && newTable[key] == value {
			partlyCompared = append(partlyCompared, key.Subject())
		}
	}
	slices.Sort(partlyCompared)
	return diffTables(oldTable, newTable), partlyCompared
}

func diffTables(before, after valueTable) (changes []model.SettingChange) {
	add := func(change model.SettingChange, kind string) {
		change.Kind = kind
		changes = append(changes, change)
	}
	for key, value := range before {
		if after[key] == "" {
			add(key, "removed")
		} else if after[key] != value {
			add(key, "changed")
		}
	}
	for key := range after {
		if before[key] == "" {
			add(key, "added")
		}
	}
	slices.SortFunc(changes, func(a, b model.SettingChange) int {
		return cmp.Or(cmp.Compare(b.Kind, a.Kind), cmp.Compare(a.Subject(), b.Subject()))
	})
	return changes
}
