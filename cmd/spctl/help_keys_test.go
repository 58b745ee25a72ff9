package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/docs"
)

func TestHelpHasEntryForEachKeyInTheManual(t *testing.T) {
	found := 0
	for _, topic := range []string{"jobs", "configuration"} {
		page, err := docs.Pages.ReadFile(topic + ".md")
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile("`([a-z_]+)`").FindAllStringSubmatch(string(page), -1) {
			if key := match[1]; config.IsJobKey(key) || config.IsSettingKey(key) {
				found++
				if entry, _ := findKeyEntries(key); entry == "" {
					t.Errorf("%s has no entry", key)
				}
			}
		}
	}
	if entry, _ := findKeyEntries("replace"); found < 100 || entry != "" {
		t.Errorf("found %d keys, and for a value of overlap the entry %q", found, entry)
	}
}

func TestHelpKnowsOtherKeys(t *testing.T) {
	for _, tc := range []struct{ key, want string }{
		{"smtp", "Channel key"},
		{"user", "Channel key"},
		{"webhook_file", "A URL to which"},
		{"tls", "STARTTLS"},
		{"data_dir", "/var/lib/saltpeter"},
		{"websocket_port", "Node option"},
		{"if", "needs a reboot"},
		{"reboot.timeout", "How long the boot"},
		{"times", "times: 2"},
		{"retry.delay", "the job runs again"},
		{"lost", "To retry lost machines"},
		{"nofile", "ulimit"},
		{"env_file", "NAME=value"},
		{"client_id", "issuer:"},
		{"name_claim", "email"},
		{"eauth", "remote masters"},
		{"saltpeter_maintenance", "global: false"},
		{"global", "covers everything"},
	} {
		t.Run(tc.key, func(t *testing.T) {
			code, out, errs := runSpctl(t.Context(), nil, "", nil, "help", tc.key)

			if code != 0 || !strings.Contains(strings.Join(strings.Fields(out), " "), tc.want) {
				t.Errorf("exit %d, want 0 and %q:\n%s%s", code, tc.want, out, errs)
			}
		})
	}
}
