package main

import (
	"regexp"
	"testing"

	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/docs"
)

func TestHelpHasEntryForEachKeyInTheManual(t *testing.T) {
	found := 0
	for _, topic := range keyTopics {
		page, err := docs.Pages.ReadFile(topic + ".md")
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile("`([a-z_]+)`").FindAllStringSubmatch(string(page), -1) {
			if key := match[1]; config.IsJobKey(key) || config.IsSettingKey(key) {
				found++
				if findKeyEntries(key) == "" {
					t.Errorf("%s has no entry", key)
				}
			}
		}
	}
	if entry := findKeyEntries("replace"); found < 100 || entry != "" {
		t.Errorf("found %d keys, and for a value of overlap the entry %q", found, entry)
	}
}
