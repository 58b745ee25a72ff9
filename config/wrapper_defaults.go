package config

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// ApplyWrapperDefaults sets a job's wrapper options to the cluster's defaults. The wrapper is the program that runs
// commands on machines. Use this function for jobs that are not defined in a file, such as one-off commands from "spctl
// exec".
func ApplyWrapperDefaults(s *model.Settings, j *model.Job) error {
	// Settings has no fields for these defaults, so read them from s.Written, which holds the settings as JSON.
	var defaults struct {
		Path     scalarText `json:"default_wrapper_path"`
		LogLevel scalarText `json:"default_wrapper_loglevel"`
		LogDir   scalarText `json:"default_wrapper_logdir"`
		Server   scalarText `json:"default_saltpeter_server_host"`
	}
	if len(s.AsWritten) > 0 {
		if err := json.Unmarshal(s.AsWritten, &defaults); err != nil {
			return fmt.Errorf("read the settings of wrappers: %w", err)
		}
	}

	if defaults.LogLevel == "false" { // YAML reads an unquoted "off" as false
		defaults.LogLevel = "off"
	}
	if strings.HasSuffix(string(defaults.Path), ".py") { // the old Python wrapper doesn't work with this version
		defaults.Path = ""
	}
	j.WrapperPath = cmp.Or(string(defaults.Path), defaultWrapperPath)
	j.WrapperLogLevel = cmp.Or(string(defaults.LogLevel), defaultLogLevel)
	j.WrapperLogDir = cmp.Or(string(defaults.LogDir), defaultLogDir)
	j.ServerHost = string(defaults.Server)
	return nil
}

// scalarText is a JSON string, number or boolean, as text. The loader accepts all three for a string setting.
type scalarText string

// UnmarshalJSON implements json.Unmarshaler.
func (t *scalarText) UnmarshalJSON(data []byte) error {
	if data[0] == '"' || string(data) == "null" {
		return json.Unmarshal(data, (*string)(t))
	}
	*t = scalarText(data)
	return nil
}
