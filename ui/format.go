package ui

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// formatNumber formats n with thousands separators, such as "3,209".
func formatNumber[N int | int64 | uint64](n N) string {
	text := strconv.FormatInt(int64(n), 10)
	// Insert commas from the right, but not directly after a minus sign.
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// formatCount formats n followed by the singular or plural noun: "1 job", "3,209 runs".
func formatCount[N int | int64 | uint64](n N, singular, plural string) string {
	if n == 1 {
		return "1 " + singular
	}
	return formatNumber(n) + " " + plural
}

// formatRepeatCount formats a number of repetitions: "twice", "three times", "4 times".
func formatRepeatCount(n int) string {
	switch n {
	case 2:
		return "twice"
	case 3:
		return "three times"
	default:
		return formatNumber(n) + " times"
	}
}

// formatMachineLimit formats a job setting that is a number or a percentage of machines: "3" becomes "3 machines", and
// "5%" becomes "5% of the machines".
func formatMachineLimit(text string) string {
	switch {
	case text == "1":
		return "1 machine"
	case strings.HasSuffix(text, "%"):
		return text + " of the machines"
	default:
		return text + " machines"
	}
}

// formatSize formats a number of bytes, such as "1.3 KiB".
func formatSize[N int | int64 | uint64](n N) string {
	value, unit := float64(n), ""
	for _, next := range []string{"KiB", "MiB", "GiB"} {
		if value < 1024 {
			break
		}
		value, unit = value/1024, next
	}
	switch {
	case unit == "":
		return formatCount(int64(n), "byte", "bytes")
	case value < 10 && value != float64(int64(value)):
		return fmt.Sprintf("%.1f %s", value, unit)
	default:
		return fmt.Sprintf("%.0f %s", value, unit)
	}
}

// formatAnySize is formatSize for templates, which pass sizes as either int64 or uint64.
func formatAnySize(n any) string {
	switch n := n.(type) {
	case uint64:
		return formatSize(n)
	case int64:
		return formatSize(n)
	default:
		return ""
	}
}

// abbreviateCommand shortens a command to the first 60 characters of its first line, and marks any omission with "…".
func abbreviateCommand(command string) string {
	const maxRunes = 60
	line, otherLines, _ := strings.Cut(strings.TrimSpace(command), "\n")
	if runes := []rune(line); len(runes) > maxRunes {
		return string(runes[:maxRunes]) + " …"
	}
	if otherLines != "" {
		return line + " …"
	}
	return line
}

// formatLimits formats a command's resource limits, such as "memory 2 GiB, nofile 65,536".
func formatLimits(limits model.Limits) string {
	formatSeconds := func(seconds int64) string { return formatDuration(seconds * 1000) }
	return units.FormatLimits(limits, formatSeconds, formatNumber, formatSize)
}

// secretSource describes where a machine reads the value of a secret: a key in Salt's pillar data, or a file.
func secretSource(s model.Secret) string {
	if s.Pillar != "" {
		return "pillar " + s.Pillar
	}
	return s.File + s.EnvFile // only one of them is set
}

// joinNames lists names for use in a sentence, such as "a, b and 3 more". It shows at most limit names. total is the
// number of names in the complete list, which may be more than len(names).
func joinNames(names []string, total, limit int) string {
	shown := firstN(names, limit)
	if rest := total - len(shown); rest > 0 {
		return strings.Join(shown, ", ") + " and " + formatNumber(rest) + " more"
	}
	return units.JoinWith(shown, "and")
}

// capitalize converts the first letter of a sentence to upper case, unless the first word looks like a name or an ID.
func capitalize(text string) string {
	firstWord, _, _ := strings.Cut(text, " ")
	firstWord = strings.TrimRight(firstWord, ",:;.")
	hasOnlyLowerCase := strings.Trim(firstWord, "abcdefghijklmnopqrstuvwxyz'") == ""
	looksLikeName := firstWord == "spctl" || !hasOnlyLowerCase
	if firstWord == "" || looksLikeName {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

// firstN returns the first n items, or all of them if there are fewer.
func firstN[T any](items []T, n int) []T { return items[:min(len(items), n)] }
