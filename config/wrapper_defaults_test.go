package config

import (
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestApplyWrapperDefaultsAcceptsUnquotedValues(t *testing.T) {
	for setting, want := range map[string][2]string{ // the log level and the server host
		"default_wrapper_loglevel: quiet":    {"quiet", ""},
		"default_wrapper_loglevel: 10":       {"10", ""},
		"default_wrapper_loglevel: off":      {"off", ""},
		"default_wrapper_loglevel:":          {defaultLogLevel, ""},
		"default_saltpeter_server_host: 101": {defaultLogLevel, "101"},
	} {
		r := loadYAML("saltpeter_config:\n" + indent(setting))
		if !r.OK() {
			t.Fatalf("%s: load failed: %s", setting, r)
		}
		var j model.Job
		err := ApplyWrapperDefaults(&r.Settings, &j)
		if got := [2]string{j.WrapperLogLevel, j.ServerHost}; err != nil || got != want {
			t.Errorf("%s: got %q, %v; want %q", setting, got, err, want)
		}
	}
}
