package main

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/docs"
	"github.com/syscollective/saltpeter/internal/text/suggest"
)

// helpCommand returns the command "spctl help", which prints a command's help or a page of the manual. The manual is
// built into spctl, so it works on hosts that don't have the manual's files.
func (c *cli) helpCommand(root *cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "help [COMMAND|TOPIC|KEY]",
		Short: "Show the help of a command, or a page of the manual",
		Long: "Show the help of a command, a page of the manual, or what it says about a key. " +
			"If a command and a topic have the same name, the page is shown.\n\nTopics: " +
			strings.Join(helpTopics(), ", ") + ".",
		Example: "  spctl help start\n  spctl help quickstart\n  spctl help batch_size",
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

// helpTopics returns the topics of the manual's pages, in alphabetical order.
func helpTopics() (names []string) {
	pages, err := docs.Pages.ReadDir(".")
	if err != nil { // can't happen, because the pages are embedded
		return nil
	}
	for _, p := range pages {
		names = append(names, topicOfPage(strings.TrimSuffix(p.Name(), ".md")))
	}
	slices.Sort(names)
	return names
}

// renamedPages lists the pages whose file is named like an unrelated command. "spctl help logs" explains the command,
// so the page logs.md needs another topic. The files keep their names, because links point to them.
var renamedPages = map[string]struct{ topic, subject string }{
	"logs":   {"log-files", "the job log files on the nodes"},
	"search": {"search-servers", "Elasticsearch and OpenSearch"},
	"states": {"run-states", "the states of runs and machines"},
}

// topicOfPage returns the topic that shows a page. The page's name is that of its file, without ".md".
func topicOfPage(page string) string {
	return cmp.Or(renamedPages[page].topic, page)
}

// pageOfTopic returns the name of the page that covers a topic. The page may not exist.
func pageOfTopic(topic string) string {
	for page, renamed := range renamedPages {
		if renamed.topic == topic {
			return page
		}
	}
	return cmp.Or(movedTopics[topic], topic)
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
	renamed, isRenamed := renamedPages[topic]
	topic = pageOfTopic(topic)

	page, err := docs.Pages.ReadFile(topic + ".md")
	isPage := err == nil

	// If a page is about the command of the same name, prefer the page. The command's help is also available through
	// --help. A key's entry follows either.
	key := topic[strings.LastIndexByte(topic, '.')+1:] // as in retry.times
	entry, mentions := findKeyEntries(strings.ReplaceAll(key, "-", "_"))
	if entry == "" && key != "" && !isPage && !isCommand {
		entry = mentions
	}
	entry = renderManualPage(entry, c.textWidth(), c.useColor())
	switch {
	case isCommand && isRenamed:
		if err := command.Help(); err != nil {
			return err
		}
		c.printData("\nFor %s: spctl help %s\n", renamed.subject, renamed.topic)
	case isPage:
		c.printData("%s", renderManualPage(string(page), c.textWidth(), c.useColor()))
		if isCommand {
			c.printData("\nFor the command's flags and examples: %s --help\n", command.CommandPath())
		}
	case isCommand:
		if err := command.Help(); err != nil {
			return err
		}
	case entry == "":
		nearest := suggest.Nearest(requested, append(helpTopics(), subcommandNames(root)...))
		return usageErrorf("there is no command, topic or key %q", requested).
			WithHint("%s", didYouMean(nearest, "see: spctl help; for the keys: spctl help jobs"))
	}
	if entry != "" && (isPage || isCommand) {
		entry = "\n" + entry
	}
	c.printData("%s", entry)
	return nil
}

func renderManualPage(page string, width int, color bool) string {
	return term.RenderMarkdown(page, width, color, formatManualLink)
}

// manualPageLink matches a link to another page of the manual, such as jobs.md#retry. It captures the page's name.
var manualPageLink = regexp.MustCompile(`^([a-z-]+)\.md(#.*)?$`)

// formatManualLink formats a Markdown link for a terminal, where it can't be clicked. The result is "label (URL)" for a
// web link, "label (spctl help PAGE)" for a page of the manual, and otherwise just the label.
func formatManualLink(label, destination string) string {
	if match := manualPageLink.FindStringSubmatch(destination); match != nil {
		topic := topicOfPage(match[1])
		if label == match[1]+".md" { // a file name would mean nothing in a terminal
			return "spctl help " + topic
		}
		return label + " (spctl help " + topic + ")"
	}
	isURL := strings.Contains(destination, "://")
	if isURL && destination != label {
		return label + " (" + destination + ")"
	}
	return label
}
