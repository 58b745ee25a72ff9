package main

import (
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/docs"
	"github.com/syscollective/saltpeter/internal/suggest"
)

// helpCommand shows the help of a command, or a page of the manual: an installed host has no files of it.
func (c *cli) helpCommand(root *cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "help [COMMAND|TOPIC]",
		Short:   "Show the help of a command, or a page of the manual",
		Long:    "Show the help of a command, or a page of the manual.\n\nTopics: " + strings.Join(topics(), ", ") + ".",
		Example: "  spctl help start\n  spctl help quickstart",
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				err := root.Help()
				cmd.Printf("\nManual pages, for spctl help TOPIC: %s\n", strings.Join(topics(), ", "))
				return err
			}
			if found, rest, err := root.Find(args); err == nil && found != root && len(rest) == 0 {
				return found.Help()
			}
			return c.showPage(strings.Join(args, "-"), append(topics(), commandNames(root)...))
		},
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return append(topics(), commandNames(root)...), cobra.ShellCompDirectiveNoFileComp
		},
	}
	return cmd
}

// topics lists the pages of the manual.
func topics() (names []string) {
	pages, err := docs.Pages.ReadDir(".")
	if err != nil { // it is part of the program
		return nil
	}
	for _, p := range pages {
		names = append(names, strings.TrimSuffix(p.Name(), ".md"))
	}
	return names
}

func (c *cli) showPage(topic string, known []string) error {
	text, err := docs.Pages.ReadFile(strings.ToLower(strings.TrimSuffix(topic, ".md")) + ".md")
	if err != nil {
		return usage("there is no command or topic %q", topic).WithHint("%s", meant(suggest.Nearest(topic, known), "see: spctl help"))
	}
	c.stdout("%s", readable(string(text), c.colored()))
	return nil
}

var (
	pageLink = regexp.MustCompile(`\[([^]]+)\]\(([a-z-]+)\.md(#[^)]*)?\)`)
	codeLink = regexp.MustCompile(`\[([^]]+)\]\([^)]*\)`)
	heading  = regexp.MustCompile(`(?m)^#+ (.*)$`)
)

// readable makes text for a terminal of a page.
func readable(page string, colour bool) string {
	page = pageLink.ReplaceAllStringFunc(page, func(l string) string {
		m := pageLink.FindStringSubmatch(l)
		if m[1] == m[2]+".md" || m[1] == m[2] {
			return "spctl help " + m[2]
		}
		return m[1] + " (spctl help " + m[2] + ")"
	})
	page = codeLink.ReplaceAllString(page, "$1")
	if colour {
		page = heading.ReplaceAllString(page, "\x1b[1m$1\x1b[0m")
	}
	return page
}
