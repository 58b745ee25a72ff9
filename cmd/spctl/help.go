package main

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/docs"
	"github.com/syscollective/saltpeter/internal/suggest"
)

// helpCommand returns spctl help, which prints a command's help or a page of the manual. The manual is embedded because
// installed hosts don't have its files.
func (c *cli) helpCommand(root *cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "help [COMMAND|TOPIC]",
		Short: "Show the help of a command, or a page of the manual",
		Long: "Show the help of a command, or a page of the manual. If both have the same name, " +
			"the page is shown.\n\nTopics: " + strings.Join(helpTopics(), ", ") + ".",
		Example: "  spctl help start\n  spctl help quickstart",
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				err := root.Help()
				cmd.Printf("\nManual pages, for spctl help TOPIC: %s\n", strings.Join(helpTopics(), ", "))
				return err
			}
			return c.showHelp(root, args)
		},
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return append(helpTopics(), subcommandNames(root)...), cobra.ShellCompDirectiveNoFileComp
		},
	}
	return cmd
}

// helpTopics returns the names of the manual's pages.
func helpTopics() (names []string) {
	pages, err := docs.Pages.ReadDir(".")
	if err != nil { // can't happen, because the pages are embedded
		return nil
	}
	for _, p := range pages {
		names = append(names, strings.TrimSuffix(p.Name(), ".md"))
	}
	return names
}

// movedTopics maps topics that no longer have a page of their own to the page that covers them.
var movedTopics = map[string]string{
	"operations": "cluster", "members": "cluster", "backup": "recovery", "dependencies": "testing",
}

// showHelp prints the manual page or command help named by args. If both exist, it prefers the page, because the
// command's help is also available through --help.
func (c *cli) showHelp(root *cobra.Command, args []string) error {
	command, rest, err := root.Find(args)
	isCommand := err == nil && command != root && len(rest) == 0
	requested := strings.Join(args, "-")
	topic := strings.ToLower(strings.TrimSuffix(requested, ".md"))
	page, err := docs.Pages.ReadFile(cmp.Or(movedTopics[topic], topic) + ".md")
	switch {
	case err == nil:
		c.stdout("%s", renderManualPage(string(page), c.useColor()))
		if isCommand {
			c.stdout("\nFor the command's flags and examples: %s --help\n", command.CommandPath())
		}
		return nil
	case isCommand:
		return command.Help()
	}
	nearest := suggest.Nearest(requested, append(helpTopics(), subcommandNames(root)...))
	return usageErrorf("there is no command or topic %q", requested).
		WithHint("%s", didYouMean(nearest, "see: spctl help"))
}

var (
	pageLink = regexp.MustCompile(`\[([^]]+)\]\(([a-z-]+)\.md(#[^)]*)?\)`)
	codeLink = regexp.MustCompile(`\[([^]]+)\]\([^)]*\)`)
	heading  = regexp.MustCompile(`(?m)^#+ (.*)$`)
)

// renderManualPage converts a Markdown page of the manual to text for a terminal.
func renderManualPage(page string, color bool) string {
	page = pageLink.ReplaceAllStringFunc(page, func(l string) string {
		m := pageLink.FindStringSubmatch(l)
		if m[1] == m[2]+".md" || m[1] == m[2] {
			return "spctl help " + m[2]
		}
		return m[1] + " (spctl help " + m[2] + ")"
	})
	page = codeLink.ReplaceAllString(page, "$1")
	if color {
		page = heading.ReplaceAllString(page, "\x1b[1m$1\x1b[0m")
	}
	return page
}
