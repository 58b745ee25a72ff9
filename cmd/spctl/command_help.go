package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/text/flaghelp"
)

// commandGroup is a titled list of commands in a help text.
type commandGroup struct {
	title    string
	commands []*cobra.Command
}

// rootGroups lists the sections of spctl --help. Each has a title and the names of its commands, separated by spaces.
var rootGroups = []struct{ title, names string }{
	{"Find out what happened", "report why runs logs search messages machines states activity events"},
	{"Run and control jobs", "jobs tonight start exec kill maintenance resources"},
	{"Configure", "config notify import shadow"},
	{"Operate the cluster", "status doctor cluster snapshot keygen token whoami"},
}

// groupSubcommands returns the visible subcommands of cmd, grouped for its help text. The root command has several
// groups, and any other command has just one.
func groupSubcommands(cmd *cobra.Command) (groups []commandGroup) {
	ungrouped := slices.DeleteFunc(slices.Clone(cmd.Commands()), func(sub *cobra.Command) bool { return sub.Hidden })
	if cmd.HasParent() {
		return []commandGroup{{"Commands", ungrouped}}
	}

	for _, rootGroup := range rootGroups {
		group := commandGroup{title: rootGroup.title}
		for name := range strings.FieldsSeq(rootGroup.names) {
			i := slices.IndexFunc(ungrouped, func(sub *cobra.Command) bool { return sub.Name() == name })
			group.commands = append(group.commands, ungrouped[i])
			ungrouped = slices.Delete(ungrouped, i, i+1)
		}
		groups = append(groups, group)
	}
	return append(groups, commandGroup{"Other commands", ungrouped})
}

// printCommandHelp prints the help of a command, wrapped for the terminal.
func (c *cli) printCommandHelp(cmd *cobra.Command, _ []string) {
	width := c.textWidth()
	printSection := func(title, body string) {
		if body != "" {
			c.printData("\n%s\n%s", c.colorize(term.Bold, title+":"), body)
		}
	}

	c.printData("%s", c.wrapDescription(cmp.Or(cmd.Long, cmd.Short), width))
	printSection("Usage", formatUsage(cmd, width))
	for _, group := range groupSubcommands(cmd) {
		printSection(group.title, formatCommandList(group.commands, cmd.Commands(), width))
	}
	if cmd.Example != "" {
		printSection("Examples", cmd.Example+"\n")
	}
	printSection("Flags", formatFlags(cmd.LocalFlags(), width))
	printSection("Global flags", formatFlags(cmd.InheritedFlags(), width))
	if !cmd.HasParent() {
		printSection("Manual (spctl help TOPIC)", term.WrapText(strings.Join(helpTopics(), ", "), "  ", "  ", width))
	}
	if cmd.HasAvailableSubCommands() {
		c.printData("\nFor a command's flags and examples: %s COMMAND --help\n", cmd.CommandPath())
	}
}

// wrapDescription wraps a command's description to width. It doesn't wrap indented lines, which are examples or tables.
func (c *cli) wrapDescription(description string, width int) string {
	var b strings.Builder
	for line := range strings.SplitSeq(strings.TrimSpace(description), "\n") {
		switch {
		case line == "" || line[0] == ' ' || line[0] == '\t':
			b.WriteString(strings.ReplaceAll(line, "\t", "  ") + "\n")
		case c.termWidth > 0:
			b.WriteString(term.WrapLine(line, "", width) + "\n")
		default:
			b.WriteString(term.WrapText(line, "", "", width))
		}
	}
	return b.String()
}

func formatUsage(cmd *cobra.Command, width int) (usage string) {
	if cmd.Runnable() {
		usage = term.WrapText(cmd.UseLine(), "  ", "      ", width)
	}
	if cmd.HasAvailableSubCommands() {
		usage += "  " + cmd.CommandPath() + " COMMAND [flags]\n"
	}
	return usage
}

// formatCommandList formats one section of a help text, with the name and summary of each command. The siblings
// argument holds the commands of all sections, so that every section uses the same column width.
func formatCommandList(commands, siblings []*cobra.Command, width int) string {
	nameWidth := 0
	for _, sibling := range siblings {
		nameWidth = max(nameWidth, len(sibling.Name()))
	}
	var b strings.Builder
	for _, cmd := range commands {
		name := fmt.Sprintf("  %-*s  ", nameWidth, cmd.Name())
		b.WriteString(term.WrapText(cmd.Short, name, strings.Repeat(" ", len(name)), width))
	}
	return b.String()
}

// formatFlags lists flags with their descriptions, wrapped to width.
func formatFlags(flags *pflag.FlagSet, width int) string {
	// pflag can wrap too, but exceeds the width after a long word. So take its unwrapped lines and wrap them here.
	var b strings.Builder
	for line := range strings.Lines(flaghelp.Format(flags)) {
		// A line looks like "  -o, --output string   table, wide, json". The description follows the wide gap.
		_, afterName, _ := strings.Cut(line, "--")
		_, description, _ := strings.Cut(afterName, "  ")
		description = strings.TrimLeft(description, " ")
		name := strings.TrimSuffix(line, description)
		b.WriteString(term.WrapText(description, name, strings.Repeat(" ", len(name)), width))
	}
	return b.String()
}
