package main

import (
	"regexp"
	"strings"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/docs"
)

// keyPages lists the pages that describe the keys of the configuration files. If a page has tables of keys, header is
// a part of their first line, and title says what those keys are.
var keyPages = []struct{ topic, header, title string }{
	{"jobs", " | default |", "Job key"},
	{"configuration", " | default |", "Setting"},
	{"channels", "| key |", "Channel key"},
	{"rollouts", "| key under", "Reboot key"},
	{"security", "| optional key", "OpenID Connect key"},
	{topic: "retries"},
	{topic: "stopping"},
}

// manualBlockPattern matches an example, a table or a paragraph of the manual.
var manualBlockPattern = regexp.MustCompile("(?m)^```(?s:.*?)^```$|(?:^\\|.*\n)+|^.+")

// findKeyEntries returns the manual's entries for a key, and the other passages that show it, both as Markdown.
func findKeyEntries(key string) (entries, mentions string) {
	name := strings.ReplaceAll(regexp.QuoteMeta(strings.ToValidUTF8(key, "?")), "_", "[_-]")
	ownRow := regexp.MustCompile("^\\| (`-.`, )?`(--)?" + name + "` \\|") // a node's keys are listed as flags
	mention := regexp.MustCompile("`" + name + "[`:]|(\n *|{|, )" + name + ":")
	for _, page := range keyPages {
		text, _ := docs.Pages.ReadFile(page.topic + ".md") // the pages are embedded
		blocks := manualBlockPattern.FindAllString(strings.ReplaceAll(string(text), "](#", "]("+page.topic+".md#"), -1)
		link := "\n\nSee [" + page.topic + ".md](" + page.topic + ".md).\n\n"
		var passages []string
		for _, block := range blocks {
			if block[0] != '|' && mention.MatchString(block) {
				passages = append(passages, block)
			}
			if page.header == "" || block[0] != '|' || !strings.Contains(block, page.header) {
				continue
			}
			for row := range strings.Lines(block) {
				if !strings.Contains(page.header, "default") {
					row = strings.Replace(row, " | ", " | | ", 1)
				}
				if ownRow.MatchString(row) {
					entries += formatKeyEntry(page.title, row) + link
				} else if mention.MatchString(row) {
					passages = append(passages, formatKeyEntry(page.title, row))
				}
			}
		}
		if len(passages) > 0 {
			mentions += strings.Join(passages, "\n\n") + link
		}
	}
	return strings.TrimSuffix(entries, "\n"), strings.TrimSuffix(mentions, "\n")
}

// formatKeyEntry turns a table's row into paragraphs. Its cells are the key, its default and its meaning.
func formatKeyEntry(title, row string) string {
	cells := strings.Split(row, "|")[1:]
	if strings.HasPrefix(row, "| `-") {
		title = "Node option"
	}
	fallback, isSetting := strings.CutSuffix(strings.TrimSpace(cells[1]), "†")
	if isSetting {
		fallback = term.JoinNonEmpty(", or ", fallback, "the cluster's setting")
	}
	if fallback != "" {
		fallback = "Default: " + fallback
	}
	return term.JoinNonEmpty("\n\n", "## "+title+cells[0], strings.TrimSpace(cells[2]), fallback)
}
