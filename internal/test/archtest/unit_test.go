package archtest

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// ownSettings are those of the unit that restrict no command of a job.
var ownSettings = []string{"Type", "ExecStart", "ExecReload", "Restart", "RestartSec", "TimeoutStartSec", "WatchdogSec", "TimeoutStopSec", "KillMode", "LimitNOFILE",
	"RuntimeDirectory", "StateDirectory", "StateDirectoryMode", "LogsDirectory"}

// TestDropInTakesOffAllRestrictions compares the unit with the manual's drop-in for hosts that run commands by themselves.
func TestDropInTakesOffAllRestrictions(t *testing.T) {
	unit := settingsIn(t, "../../../deploy/systemd/saltpeter.service", "")
	dropIn := settingsIn(t, "../../../docs/cluster.md", "**With `launcher: local`**")
	off := map[string]string{"UMask": "0022", "CapabilityBoundingSet": "~", "RestrictAddressFamilies": "", "SystemCallArchitectures": "", "SystemCallFilter": ""}
	for name := range unit {
		if slices.Contains(ownSettings, name) {
			continue
		}
		want, special := off[name]
		if !special {
			want = "no"
		}
		if got, ok := dropIn[name]; !ok || got != want {
			t.Errorf("the drop-in in docs/cluster.md has %s=%q (there: %v), want %q: commands inherit the unit's", name, got, ok, want)
		}
	}
	if len(unit) < 20 {
		t.Errorf("the unit has only %d settings", len(unit))
	}
}

// settingsIn reads the settings of the first [Service] after a text.
func settingsIn(t *testing.T, path, after string) map[string]string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, found := strings.Cut(string(text), after)
	_, section, there := strings.Cut(rest, "[Service]\n")
	if !found || !there {
		t.Fatalf("%s has no [Service] after %q", path, after)
	}
	if end := regexp.MustCompile("(?m)^(\\[|```)").FindStringIndex(section); end != nil {
		section = section[:end[0]]
	}
	all := map[string]string{}
	for line := range strings.Lines(section) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(name, "#") {
			all[name] = value
		}
	}
	return all
}
