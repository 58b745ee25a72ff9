package main

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/docs"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

func TestRenderManualPage(t *testing.T) {
	for name, test := range map[string]struct{ page, want string }{
		"heading": {"# Jobs\n## `after`\n", "Jobs\n====\n\n`after`\n-------\n"},
		"paragraph": {
			"A **job** runs\n`a\\*b` on \\* machines &amp; waits for all of them.",
			"A job runs `a\\*b` on * machines & waits\nfor all of them.\n",
		},
		"links": {
			"[keys](jobs.md#keys), [up](#top), [Salt](https://x.example)",
			"keys (spctl help jobs), up, Salt\n(https://x.example)\n",
		},
		"short code": {
			"It runs at six on the last day: `0 18 L * *`", "It runs at six on the last day:\n`0 18 L * *`\n",
		},
		"picture": {"<!-- marker -->\n\n![Three nodes](cluster.svg)", "[Picture: Three nodes]\n"},
		"fence":   {"```yaml\n# [a](b.md)\na:\n\n  b: 1\n```", "  # [a](b.md)\n  a:\n\n    b: 1\n"},
		"long comment": {
			"```\nspctl report    # what went wrong during the night?\n```",
			"  # what went wrong during the night?\n  spctl report\n",
		},
		"list": {
			"1. Install the package on every one of the nodes.\n2. Start\n   - now\n",
			"1. Install the package on every one of\n   the nodes.\n2. Start\n   - now\n",
		},
		"table": {
			"| key | meaning |\n|---|---|\n| `a\\|b` | the first of the keys, or else the second one |\n| c | |",
			"key    meaning\n-----  " + strings.Repeat("-", 33) +
				"\n`a|b`  the first of the keys, or else\n       the second one\nc\n",
		},
		"wide table": {
			"| key | default | meaning |\n|-|-|-|\n| a_rather_long_key | a long default | a long meaning |",
			"a_rather_long_key\n    default: a long default\n    meaning: a long meaning\n",
		},
	} {
		if got := renderManualPage(test.page, 40, false); got != test.want {
			t.Errorf("%s: got\n%s\nwant\n%s", name, got, test.want)
		}
	}
}

// Apart from code and single long words, every page of the manual fits the terminal.
func TestManualPagesFitTerminal(t *testing.T) {
	for _, topic := range helpTopics() {
		page, err := docs.Pages.ReadFile(pageOfTopic(topic) + ".md")
		if err != nil {
			t.Fatal(err)
		}
		for _, color := range []bool{false, true} {
			for line := range strings.Lines(plain.StripEscapes(renderManualPage(string(page), 80, color))) {
				content := strings.TrimSpace(line)
				isCode := line[0] == ' ' && strings.Contains(string(page), content)
				if !isCode && strings.Contains(content, " ") {
					assertFitsWidth(t, line, 80)
				}
				if strings.HasPrefix(line, "|") || strings.HasPrefix(content, "```") {
					t.Errorf("%s: unrendered Markdown: %s", topic, line)
				}
			}
		}
	}
}
