package ui

import (
	"encoding/json"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model/settingsview"
	"github.com/syscollective/saltpeter/internal/text/jsonyaml"
)

// formatJobYAML converts a job's definition from JSON to the YAML form that the configuration files use. If the JSON is
// invalid, it is not converted.
func formatJobYAML(name, definition string) string {
	definition = string(settingsview.MaskHeartbeatURL([]byte(definition), api.MaskURL))

	key, _ := json.Marshal(name)
	text, err := jsonyaml.Convert([]byte("{" + string(key) + ":" + definition + "}"))
	if err != nil {
		return definition
	}
	return text
}
