package main

import (
	"cmp"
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
		Long:    "Show the help of a command, or a page of the manual. If both have the same name, the page is shown.\n\nTopics: " + strings.Join(topics(), ", ") + ".",
		Example: "  spctl help start\n  spctl help quickstart",
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				err := root.Help()
				cmd.Printf("\nManual pages, for spctl help TOPIC: %s\n", strings.Join(topics(), ", "))
				return err
			}
			return c.showHelp(root, args)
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

// movedTopics maps topics that no longer have a page of their own to the page that covers them.
var movedTopics = map[string]string{"operations": "cluster", "members": "cluster", "backup": "recovery", "dependencies": "testing"}

// showHelp prefers a page to a command of the same name, because a command's help can also be had with --help.
func (c *cli) showHelp(root *cobra.Command, args []string) error {
	command, rest, err := root.Find(args)
	isCommand := err == nil && command != root && len(rest) == 0
	asked := strings.Join(args, "-")
	topic := strings.ToLower(strings.TrimSuffix(asked, ".md"))
	page, err := docs.Pages.ReadFile(cmp.Or(movedTopics[topic], topic) + ".md")
	switch {
	case err == nil:
		c.stdout("%s", readable(string(page), c.colored()))
		if isCommand {
			c.stdout("\nFor the command's flags and examples: %s --help\n", command.CommandPath())
		}
		return nil
	case isCommand:
		return command.Help()
	}
	nearest := suggest.Nearest(asked, append(topics(), commandNames(root)...))
	return usage("there is no command or topic %q", asked).WithHint("%s", meant(nearest, "see: spctl help"))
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
