package config

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter"
)

// ApplyWrapperDefaults sets the wrapper options of j to the defaults in the cluster settings s. It is meant for jobs
// that are not defined in a file, such as those of spctl exec.
func ApplyWrapperDefaults(s *saltpeter.Settings, j *saltpeter.Job) error {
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
	if strings.HasSuffix(defaults.Path, ".py") { // ignore the Python Saltpeter's wrapper
		defaults.Path = ""
	}
	j.WrapperPath = cmp.Or(defaults.Path, defaultWrapperPath)
	j.WrapperLogLevel = cmp.Or(defaults.LogLevel, defaultLogLevel)
	j.WrapperLogDir = cmp.Or(defaults.LogDir, defaultLogDir)
	j.ServerHost = defaults.Server
	return nil
}
