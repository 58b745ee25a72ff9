package main

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/docs"
	"github.com/syscollective/saltpeter/internal/suggest"
)

// helpCommand returns the command "spctl help", which prints a command's help or a page of the manual. The manual is
// built into spctl, so it works on hosts that don't have the manual's files.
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
				return root.Help()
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

// showHelp prints the manual page or command help that the user asked for in args.
func (c *cli) showHelp(root *cobra.Command, args []string) error {
	command, rest, err := root.Find(args)
	isCommand := err == nil && command != root && len(rest) == 0

	requested := strings.Join(args, "-")
	topic := strings.ToLower(strings.TrimSuffix(requested, ".md"))
	topic = cmp.Or(movedTopics[topic], topic)

	page, err := docs.Pages.ReadFile(topic + ".md")
	isPage := err == nil

	// If a page and a command have the same name, prefer the page. The command's help is also available through --help.
	switch {
	case isPage:
		c.printData("%s", renderManualPage(string(page), c.textWidth(), c.useColor()))
		if isCommand {
			c.printData("\nFor the command's flags and examples: %s --help\n", command.CommandPath())
		}
		return nil
	case isCommand:
		return command.Help()
	}

	nearest := suggest.Nearest(requested, append(helpTopics(), subcommandNames(root)...))
	return usageErrorf("there is no command or topic %q", requested).
		WithHint("%s", didYouMean(nearest, "see: spctl help"))
}
