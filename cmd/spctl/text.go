package main

import (
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func isTerminal(f *os.File) bool {
	_, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	return err == nil
}

// terminalWidth returns the width of the terminal f in columns, or 0 if f is not a terminal.
func terminalWidth(f *os.File) int {
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0
	}
	return int(size.Col)
}

// useColor reports whether output should be colored.
func (c *cli) useColor() bool {
	switch {
	case c.color == "always":
		return true
	case c.color == "never" || c.getenv("NO_COLOR") != "":
		return false
	case c.getenv("CLICOLOR_FORCE") != "" && c.getenv("CLICOLOR_FORCE") != "0":
		return true
	}
	return c.stdoutTTY && c.getenv("TERM") != "dumb"
}

func (c *cli) colorize(color, s string) string {
	if !c.useColor() {
		return s
	}
	return term.Colorize(color, s)
}

// shellQuote returns name as a single printable shell word, quoted if necessary.
func shellQuote(name string) string { return plain.ShellQuote(term.Printable(name)) }

// commandHint returns the command line "spctl COMMAND NAME OPTIONS", quoted for the shell and safe to print.
func commandHint(command, name string, options ...string) string {
	return term.Printable(plain.SpctlCommand(command, name, options...))
}

// formatDuration formats d compactly, such as 0.4s, 42s, 15m02s, 3h05m or 2d4h.
func formatDuration(d time.Duration) string {
	if d >= 10*time.Second {
		d = d.Round(time.Second)
	}
	switch {
	case d < 0:
		return "0.0s" // caused by clock differences between machines
	case d < 10*time.Second:
		return fmt.Sprintf("%.1fs", d.Seconds())
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm%02ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh%02dm", int(d.Hours()), int(d.Minutes())%60)
	default:
		return fmt.Sprintf("%dd%dh", int(d.Hours())/24, int(d.Hours())%24)
	}
}

// formatRoughDuration formats d in a single unit, such as 42s, 15m, 3h or 2d.
func formatRoughDuration(d time.Duration) string {
	return units.FormatOneUnit(d.Round(time.Second), "", "m")
}

// relativeTime formats t relative to now, such as "5m ago". It returns "-" if t is 0.
func (c *cli) relativeTime(t api.Time) string {
	if t == 0 {
		return "-"
	}
	d := c.now().Sub(t.Time())
	if d < 0 {
		return "in " + units.FormatRoundedDuration(max(-d, time.Second))
	}
	return formatRoughDuration(d) + " ago"
}

// formatElapsed formats the time from start to end, or until now if end is 0. It returns "-" if start is 0.
func (c *cli) formatElapsed(start, end api.Time) string {
	switch {
	case start == 0:
		return "-"
	case end == 0:
		return formatDuration(c.now().Sub(start.Time()))
	default:
		return formatDuration(end.Time().Sub(start.Time()))
	}
}

func formatSize(n uint64) string { return units.FormatRoundedSize(n) }

// maxNamesListed is the maximum number of names in a comma-separated list.
const maxNamesListed = 8

// joinFirstNames joins up to maxNamesListed names with commas, and adds "and others" if there are more.
func joinFirstNames(names []string) string {
	text := strings.Join(names[:min(len(names), maxNamesListed)], ", ")
	if len(names) > maxNamesListed {
		text += " and others"
	}
	return text
}

// joinNamesTruncated joins up to maxNamesListed names and counts the rest, as in "a, b and 3 more". names may itself be
// incomplete, so total gives the full count.
func joinNamesTruncated(names []string, total int) string {
	return units.JoinNames(names, total, maxNamesListed)
}

// joinNamesUnlessWide joins up to limit names and counts the rest. With -o wide, it joins all.
func (c *cli) joinNamesUnlessWide(names []string, limit int) string {
	if c.format == formatWide {
		limit = len(names)
	}
	return units.JoinNames(names, len(names), limit)
}

// Prose is wrapped at the terminal's width, within these limits. defaultTextWidth applies if there is no terminal.
const (
	minTextWidth     = 40
	defaultTextWidth = 80
	maxTextWidth     = 100
)

// textWidth returns the width at which prose is wrapped.
func (c *cli) textWidth() int {
	if c.termWidth == 0 {
		return defaultTextWidth
	}
	return min(max(c.termWidth, minTextWidth), maxTextWidth)
}

// joinOrStack appends details to a heading, or puts them below it if the terminal is too narrow for both.
func (c *cli) joinOrStack(heading, details string) string {
	if c.termWidth == 0 || term.Width(heading+details) <= c.termWidth {
		return heading + details
	}
	return term.WrapMessage(strings.TrimRight(heading, " "), c.termWidth) + "\n" + "    " + details
}
