package config

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter"
)

// ApplyWrapperDefaults sets a job's wrapper options to the cluster's defaults. The wrapper is the program that runs
// commands on machines. Use this function for jobs that are not defined in a file, such as one-off commands from "spctl
// exec".
func ApplyWrapperDefaults(s *saltpeter.Settings, j *saltpeter.Job) error {
	// Settings has no fields for these defaults, so read them from s.Written, which holds the settings as JSON.
	var defaults struct {
		Path     string `json:"default_wrapper_path"`
		LogLevel string `json:"default_wrapper_loglevel"`
		LogDir   string `json:"default_wrapper_logdir"`
		Server   string `json:"default_saltpeter_server_host"`
	}
	if len(s.Written) > 0 {
		if err := json.Unmarshal(s.Written, &defaults); err != nil {
			return fmt.Errorf("read the settings of wrappers: %w", err)
		}
	}

	if strings.HasSuffix(defaults.Path, ".py") { // the old Python wrapper doesn't work with this version
		defaults.Path = ""
	}
	j.WrapperPath = cmp.Or(defaults.Path, defaultWrapperPath)
	j.WrapperLogLevel = cmp.Or(defaults.LogLevel, defaultLogLevel)
	j.WrapperLogDir = cmp.Or(defaults.LogDir, defaultLogDir)
	j.ServerHost = defaults.Server
	return nil
}
