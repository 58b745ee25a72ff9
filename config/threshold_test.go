package config

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestJobThresholds(t *testing.T) {
	for keys, want := range map[string][2]model.Share{
		"":                              {0, 0},
		"unreachable: fail":             {0, 0},
		"unreachable: Ignore":           {model.FullShare, 0},
		"unreachable: 2%\nsuccess: 95%": {200, 9500},
		"unreachable: '0%'":             {0, 0},
		"success: 99.5%":                {0, 9950},
		"success: 100%":                 {0, 0},
	} {
		r := loadYAML(jobYAML(keys))
		if !r.OK() || len(r.Diagnostics) > 0 {
			t.Errorf("%s: unexpected problems: %s", keys, r)
			continue
		}
		if got := [2]model.Share{r.Jobs[0].MaxUnreachable, r.Jobs[0].MinSuccess}; got != want {
			t.Errorf("%s: thresholds = %v, want %v", keys, got, want)
		}
	}
	for keys, hint := range map[string]string{
		"unreachable: 2":     "the share that may be unreachable, such as 2%",
		"unreachable: maybe": "write fail, ignore",
		"unreachable: [2%]":  "write fail, ignore",
		"success: ignore":    "such as 95%",
		"success: 101%":      "such as 95%",
		"success: 0%":        "machines that are down, use unreachable: ignore",
	} {
		if r := loadYAML(jobYAML(keys)); len(r.Diagnostics) != 1 || r.OK() || !strings.Contains(r.String(), hint) {
			t.Errorf("%s: want one error with the hint %q, got: %s", keys, hint, r)
		}
	}
}

func TestJobThresholdsInheritClusterDefaults(t *testing.T) {
	config := "saltpeter_config: {unreachable: ignore, success: 90%}\n"
	for keys, want := range map[string][2]model.Share{
		"":                                 {model.FullShare, 9000},
		"unreachable: fail\nsuccess: 100%": {0, 0},
		"unreachable: 5%":                  {500, 9000},
	} {
		r := loadYAML(config + jobYAML(keys))
		if got := [2]model.Share{r.Jobs[0].MaxUnreachable, r.Jobs[0].MinSuccess}; !r.OK() || got != want {
			t.Errorf("%s: thresholds = %v, want %v; %s", keys, got, want, r)
		}
	}
}
