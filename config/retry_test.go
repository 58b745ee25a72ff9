package config

import (
	"strings"
	"testing"
)

// With daylight saving time, one week a year is an hour longer. In that week, a retry after seven days still happens
// before the next tick.
func TestRetryDelayWarningUsesTimeZone(t *testing.T) {
	for zone, wantWarning := range map[string]bool{"UTC": true, "Asia/Tokyo": true, "Europe/Zurich": false} {
		r := loadYAML("j: {schedule: '@weekly', timezone: " + zone + ", command: c, targets: a, retry: {delay: 7d}}")
		got := strings.Contains(r.String(), "never happens: the job is due again after 7d")
		if !r.OK() || got != wantWarning {
			t.Errorf("%s: warned that the retry never happens = %v, want %v\n%s", zone, got, wantWarning, r)
		}
	}
}

func TestWarningsForCombinedKeys(t *testing.T) {
	for keys, want := range map[string]string{
		"start_within: 1m, retry: {delay: 1m}":  "retries must also start within 1m",
		"start_within: 1m, retry: {delay: 59s}": "",
		"start_within: 1m, splay: 1m":           "start_within doesn't limit this delay",
		"start_within: 1m, splay: 59s":          "",
		"retry: {delay: 1h}, splay: 1h":         "",
		"stop_after_failures: 1":                "has no effect without batch_size",
		"stop_after_failures: 1, uses: db":      "",
	} {
		r := loadYAML("saltpeter_config: {resources: {db: 1}}\n" +
			"j: {schedule: '@daily', command: c, targets: a, " + keys + "}")
		if !r.OK() || len(r.Diagnostics) != min(len(want), 1) || !strings.Contains(r.String(), want) {
			t.Errorf("%s: want the warning %q, got\n%s", keys, want, r)
		}
	}
}

func TestReplaceWarnsIfNothingMayStart(t *testing.T) {
	for keys, warns := range map[string]bool{
		"start_within: 1h, uses: db":            true,
		"start_within: 5s, kill_grace: 8s":      true,
		"batch_size: 1, stop_after_failures: 1": true,
		"start_within: 1h":                      false,
		"uses: db, batch_size: 1":               false,
	} {
		r := loadYAML("saltpeter_config: {resources: {db: 1}}\n" +
			"j: {schedule: '@daily', command: c, targets: a, overlap: replace, " + keys + "}")
		if got := strings.Contains(r.String(), "without replacing them"); got != warns || !r.OK() {
			t.Errorf("%s: load failed, or the \"without replacing them\" warning is wrong: %s", keys, r)
		}
	}
}

func TestReplaceWarnsIfSplayExceedsInterval(t *testing.T) {
	for splay, warns := range map[string]bool{"2h": true, "30m": false} {
		r := loadYAML("j: {schedule: '@hourly', command: c, targets: a, overlap: replace, splay: " + splay + "}")
		if got := strings.Contains(r.String(), "never starts on some machines"); got != warns {
			t.Errorf("splay %s: want a warning only if it exceeds the interval; got %s", splay, r)
		}
	}
}
