package archtest

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// nonRestrictingSettings are the settings of the systemd unit that don't restrict the commands of jobs.
var nonRestrictingSettings = []string{
	"Type", "ExecStart", "ExecReload", "Restart", "RestartSec", "TimeoutStartSec", "WatchdogSec", "TimeoutStopSec",
	"KillMode", "LimitNOFILE", "RuntimeDirectory", "StateDirectory", "StateDirectoryMode", "LogsDirectory",
	"LogsDirectoryMode",
}

// The manual has a systemd drop-in for hosts that run commands locally. It must turn off every restriction in the unit,
// because the commands inherit them.
func TestDropInRemovesAllRestrictions(t *testing.T) {
	unit := readServiceSettings(t, "../../../deploy/systemd/saltpeter.service", "")
	dropIn := readServiceSettings(t, "../../../docs/local.md", "**With `launcher: local`**")
	unrestrictedValues := map[string]string{
		"UMask":                   "0022",
		"CapabilityBoundingSet":   "~",
		"RestrictAddressFamilies": "",
		"SystemCallArchitectures": "",
		"SystemCallFilter":        "",
	}
	for name := range unit {
		if slices.Contains(nonRestrictingSettings, name) {
			continue
		}
		want, special := unrestrictedValues[name]
		if !special {
			want = "no"
		}
		if got, ok := dropIn[name]; !ok || got != want {
			t.Errorf("drop-in in docs/local.md: %s=%q (set: %v), want %q, as commands inherit it",
				name, got, ok, want)
		}
	}
	if len(unit) < 20 {
		t.Errorf("the unit has %d settings, want at least 20", len(unit))
	}
}

// readServiceSettings returns the settings of the first [Service] section that follows marker in the file.
func readServiceSettings(t *testing.T, path, marker string) map[string]string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, found := strings.Cut(string(text), marker)
	_, section, hasSection := strings.Cut(rest, "[Service]\n")
	if !found || !hasSection {
		t.Fatalf("%s has no [Service] after %q", path, marker)
	}
	if end := regexp.MustCompile("(?m)^(\\[|```)").FindStringIndex(section); end != nil {
		section = section[:end[0]]
	}
	settings := map[string]string{}
	for line := range strings.Lines(section) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(name, "#") {
			settings[name] = value
		}
	}
	return settings
}
