package main

import (
	"strings"

	"github.com/syscollective/saltpeter/docs"
)

// keyTopics are the pages whose tables describe the job keys and the settings.
var keyTopics = []string{"jobs", "configuration"}

// findKeyEntries returns the manual's entries for a job key or a setting as Markdown, or "" if there is none.
func findKeyEntries(key string) string {
	var entries []string
	for _, topic := range keyTopics {
		page, _ := docs.Pages.ReadFile(topic + ".md") // the pages are embedded
		hasDefaults := false
		for line := range strings.Lines(string(page)) {
			hasDefaults = strings.HasPrefix(line, "|") && (hasDefaults || strings.Contains(line, " | default |"))
			if hasDefaults && strings.HasPrefix(line, "| `"+key+"` |") {
				entries = append(entries, formatKeyEntry(topic, strings.Split(line, "|")[1:]))
			}
		}
	}
	return strings.Join(entries, "\n")
}

// formatKeyEntry turns the cells of a table's row into paragraphs. They are the key, its default and its meaning.
func formatKeyEntry(topic string, cells []string) string {
	title := map[string]string{"jobs": "Job key", "configuration": "Setting"}[topic]
	meaning := strings.ReplaceAll(strings.TrimSpace(cells[2]), "](#", "]("+topic+".md#")
	fallback, isSetting := strings.CutSuffix(strings.TrimSpace(cells[1]), "†")
	if isSetting {
		fallback = joinNonEmpty(", or ", fallback, "the cluster's setting")
	}
	if fallback != "" {
		fallback = "Default: " + fallback
	}
	return joinNonEmpty("\n\n", "## "+title+cells[0], meaning, fallback, "See ["+topic+".md]("+topic+".md).") + "\n"
}
