package config

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestSizeErrorsNameTheLargeKey(t *testing.T) {
	var resources, dates, addresses []string
	for i := range 10_000 {
		resources = append(resources, fmt.Sprintf("resource%d: 1", i))
		dates = append(dates, time.Date(2030, 1, 2*i, 0, 0, 0, 0, time.UTC).Format(time.DateOnly))
		addresses = append(addresses, fmt.Sprintf("operator%d@example.org", i))
	}
	list := func(items []string) string { return strings.Join(items, ", ") }
	for want, text := range map[string]string{
		"saltpeter_config.resources: the settings are too large": "saltpeter_config:\n  launcher: local\n" +
			"  resources: {" + list(resources) + "}",
		"saltpeter_notify: the settings are too large": "saltpeter_config: {launcher: local}\n" +
			"saltpeter_notify: {ops: {email: [" + list(addresses) + "]}}",
		"its largest key is except": "k: {schedule: '@daily', targets: m, command: c, except: [" + list(dates) + "]}",
	} {
		if r := loadYAML(text + "\n" + jobYAML("")); r.OK() || !strings.Contains(r.Diagnostics[0].String(), want) {
			t.Errorf("got %.300s\nwant %s", r, want)
		}
	}
}
